/** Says what to do about a failed request. The advice fits the target: members, or an edge. */
import type { RpcError } from "../../../shared/api/errors.ts";
import { LIMITS } from "../../../shared/base/limits.ts";
import { NoEndpointError } from "../../network/client/connection.ts";
import type { ParsedArgs } from "../command.ts";
import { impliedStore, localAdvice } from "./local-target.ts";
import { targetFlagOf } from "./target.ts";

/** Returns whole lines, or "" if the error says it all. */
export async function adviceFor(error: RpcError, parsed: ParsedArgs): Promise<string> {
  const { code, message, status, outcome } = error;
  if (outcome === "unknown") return "The change may have been made: check before you repeat it.\n";
  if (code === "unhealthy") {
    const seconds = LIMITS.memberHealthMilliseconds / 1000;
    return `A member counts once it has been connected for ${seconds} s: try again then. \`quorate doctor\` shows which one is missing.\n`;
  }
  // A wrong secret has the codes of a wrong etcd token, so only the texts tell them apart.
  const isByMember = message.includes("this member requires its QUORATE_SECRET");
  // The errors of an edge's own access control have no prefix.
  const isByEdge = status === "unauthenticated" && !message.startsWith("etcdserver:");
  if (isByMember || isByEdge) {
    const flags = parsed.command.name === "make-mirror" ? "--token or --dest-token" : "--token";
    const whose = isByMember ? "members'" : "edge's";
    return `Pass the ${whose} secret (QUORATE_SECRET) with ${flags}.\n`;
  }
  if (!(error instanceof NoEndpointError) || targetFlagOf(parsed) === "edge") return "";
  if (error.isRefused) {
    const store = await impliedStore(parsed, ".");
    if (store !== undefined) return localAdvice(store);
    return "Does a member run there? `quorate` starts one on port 2379; --endpoints=HOST:PORT names another.\n";
  }
  return error.mayBeOtherProtocol ? "If that is an edge, name it with --edge.\n" : "";
}
