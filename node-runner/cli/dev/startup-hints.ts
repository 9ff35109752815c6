/** The hints that `npm start` and `quorate dev` print once everything runs. */
import { NPM_START } from "./options.ts";
import type { MemberPorts, StartOptions } from "./options.ts";

export function clientUrl(member: MemberPorts): string {
  return `http://127.0.0.1:${member.clientPort}`;
}

/** `isGuarded` means that the edge requires a token. */
export function introduction(options: StartOptions, isGuarded: boolean): string {
  const { members, edgePort, launcher } = options;
  const edge = `http://127.0.0.1:${edgePort}`;
  const [member] = members;
  const url = member === undefined ? edge : clientUrl(member);
  const lines = ["", `Console: ${edgePort === undefined ? url : edge}/console`, "", "Try:"];
  if (edgePort !== undefined) {
    lines.push(
      `  curl -X PUT --data hello '${edge}/kv?key=greeting'`,
      `  curl '${edge}/kv?key=greeting'`,
    );
  }
  if (isGuarded) {
    lines.push(
      "    The edge requires its QUORATE_SECRET (see .dev.vars) or a token: curl -H 'Authorization: Bearer SECRET' ...",
    );
  }
  if (options.grpcPort !== undefined) {
    lines.push(`  etcdctl --endpoints=127.0.0.1:${options.grpcPort} get greeting`);
  }
  if (member !== undefined) {
    const endpoints = members.map(({ clientPort }) => `127.0.0.1:${clientPort}`).join(",");
    lines.push(
      `  etcdctl --endpoints=${endpoints} put greeting hello`,
      `  npx quorate get greeting --endpoints=127.0.0.1:${member.clientPort}`,
    );
    if (launcher === NPM_START) lines.push(`  node examples/first-steps.ts ${url}`);
  }
  if (launcher === NPM_START) lines.push("  npm test");
  return `${lines.join("\n")}\n`;
}
