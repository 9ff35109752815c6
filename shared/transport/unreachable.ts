/** The error of a call that reaches no endpoint, and its text. */
import { RpcError, type Outcome } from "../api/errors.ts";

/** A developer's own store has such a URL. That of a service binding has no port. */
const LOCAL_URL = /\/\/localhost:\d/;

/** Wrangler responds so for a binding to a Worker that isn't running. Its older releases use the second text. */
const MISSING_WORKER = /Worker "[^"]+" not found|find a local dev session/;

export function unreachableError(
  text: string,
  details?: { readonly outcome?: Outcome; readonly cause?: unknown },
): RpcError {
  return new RpcError("unavailable", text, { code: "unreachable", ...details });
}

/** Each reason names an endpoint, and says why it has failed. */
export function unreachableText(reasons: readonly string[]): string {
  return withLocalAdvice(`no endpoint can be reached: ${reasons.join("; ")}`);
}

/** Adds how to start the store, if an error's text shows that it is a developer's own. */
export function withLocalAdvice(text: string): string {
  if (!LOCAL_URL.test(text) && !MISSING_WORKER.test(text)) return text;
  return `${text.replace(/\.$/, "")}. Is the local store running? \`npm run store:dev\` starts one that is beside your app`;
}

/** Returns one of those reasons. Some errors' messages begin with their endpoint already. */
export function reasonAt(endpoint: string, { message }: Error): string {
  return message.startsWith(`${endpoint} `) ? message : `${endpoint}: ${message}`;
}
