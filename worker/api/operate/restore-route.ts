/** POST /quorate/restore at the edge: forwards each step of a restore to the voter that coordinates it. */
import { RpcError, rpcError } from "../../../shared/api/errors.ts";
import { messageOf } from "../../../shared/base/message-of.ts";
import { PIECE_BYTES_MAX, RESTORE_PATH } from "../../../shared/peer/backup/restore-protocol.ts";
import type { Exchange } from "../exchange.ts";
import { readBody } from "../../http/body.ts";
import { HttpError } from "../../http/problem.ts";
import { passOn } from "../../upstream/peer-request.ts";
import { coordinatorOf } from "../../objects/restore/restore-calls.ts";

export async function serveRestore({ request, config, grant }: Exchange): Promise<Response> {
  if (grant?.admin !== true) throw rpcError("permissionDenied");
  if (request.method !== "POST") {
    throw new HttpError(405, `${RESTORE_PATH} accepts only POST`, { allow: "POST" });
  }
  const body = new Uint8Array(await readBody(request, PIECE_BYTES_MAX));
  if (config.voters === undefined) {
    const remedy = 'restore each member with "quorate snapshot restore FILE --data-dir=..."';
    throw new HttpError(409, `this edge has no serverless store: ${remedy}`);
  }
  const { search, searchParams } = new URL(request.url);
  // Any voter may begin a restore, and then coordinates it.
  const voter =
    searchParams.get("step") === "begin"
      ? config.members.current
      : config.voters.objects.member(coordinatorOf(searchParams.get("session")));
  try {
    return passOn(await voter.fetch(RESTORE_PATH + search, { method: "POST", body }));
  } catch (cause) {
    throw new RpcError("unavailable", `the voter doesn't respond: ${messageOf(cause)}`, {
      code: "unreachable",
      cause,
    });
  }
}
