/** Chooses a project's local store for a command that names no target, if no member answers. */
import { connect } from "node:net";
import type { ParsedArgs } from "../command.ts";
import { environmentName } from "../input/arguments.ts";
import type { LocalStore } from "../project/local-store.ts";
import { TARGET_FLAGS } from "./target.ts";

/** Each of these shows that the user has a certain cluster in mind. */
const CHOOSING_FLAGS = [...TARGET_FLAGS, "user", "auth-jwt-token", "cacert", "cert"];

/** Windows takes two seconds to report a refused connection. */
const PROBE_MILLISECONDS = 3000;

/** Returns the store of the project around `folder`, unless the command is meant for another. */
export async function impliedStore(
  parsed: ParsedArgs,
  folder: string,
): Promise<LocalStore | undefined> {
  if (!parsed.command.isClient || CHOOSING_FLAGS.some((flag) => parsed.has(flag))) return undefined;
  const { findLocalStore } = await import("../project/local-store.ts");
  return findLocalStore(folder);
}

/** Returns the variables that name the local store, and what to tell the user, if the command is to use it. */
export async function localTarget(
  parsed: ParsedArgs,
  folder: string,
): Promise<{ variables: Record<string, string | undefined>; notice: string } | undefined> {
  const { url, secret } = (await impliedStore(parsed, folder)) ?? {};
  if (url === undefined || !URL.canParse(url)) return undefined;
  const member = parsed.text("endpoints");
  if (!(await isRefused(`http://${member}`)) || (await isRefused(url))) return undefined;
  return {
    variables: { [environmentName("edge")]: url, [environmentName("token")]: secret },
    notice: `No member answers at ${member}, so this uses the project's local store at ${url}.\n`,
  };
}

/** A server that is only slow doesn't count as absent. */
function isRefused(url: string): Promise<boolean> {
  const { hostname, port } = new URL(url);
  const socket = connect({ host: hostname, port: Number(port || 80), timeout: PROBE_MILLISECONDS });
  return new Promise<boolean>((resolve) => {
    socket.once("connect", () => resolve(false));
    socket.once("timeout", () => resolve(false));
    socket.once("error", () => resolve(true));
  }).finally(() => socket.destroy());
}

/** Says how to reach a local store that the command couldn't use. */
export function localAdvice({ url, script }: LocalStore): string {
  return url === undefined
    ? "This project's store is in its Worker. Commands need its HTTP API: serve that with createApp, and pass its URL with --edge.\n"
    : `This project's store doesn't answer at ${url}: start it with \`npm run ${script}\`, or pass its URL with --edge.\n`;
}
