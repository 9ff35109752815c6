/** The text of the error with which a call ends if no endpoint answers. */

/** A developer's own store has such a URL. That of a service binding has no port. */
const LOCAL_URL = /\/\/localhost:\d/;

/** Each reason names an endpoint, and says why it has failed. */
export function unreachableText(reasons: readonly string[]): string {
  const text = `no endpoint can be reached: ${reasons.join("; ")}`;
  if (!LOCAL_URL.test(text)) return text;
  return `${text}. Is the local store running? \`npm run store:dev\` starts one that is beside your app`;
}

/** Returns one of those reasons. Some errors' messages begin with their endpoint already. */
export function reasonAt(endpoint: string, { message }: Error): string {
  return message.startsWith(`${endpoint} `) ? message : `${endpoint}: ${message}`;
}
