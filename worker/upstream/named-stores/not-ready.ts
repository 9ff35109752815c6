/** Refusals for a store that is not ready, in the form that the caller's protocol understands. */
import type { RpcError } from "../../../shared/api/errors.ts";
import type { Bytes } from "../../../shared/base/bytes.ts";
import { linkFailure } from "../../../shared/peer/link/link-calls.ts";
import { CLOSE_NORMAL } from "../../../shared/wire/close-codes.ts";
import { encodeReplyFrame, joinFrames } from "../../../shared/wire/link-codec.ts";
import { problemResponse } from "../../http/problem.ts";

/** `route` is undefined for the link, where a `bye` keeps the error's status and outcome. */
export function refusalResponse(route: string | undefined, error: RpcError): Response {
  if (route !== undefined) return problemResponse(error);
  const headers = { "content-type": "application/cbor" };
  return new Response(new Uint8Array(byeBatch(error)), { headers });
}

/** Ends a link with this error. */
export function refuseSocket(socket: LinkSocket, error: RpcError): void {
  if (socket.readyState !== OPEN) return;
  socket.send(byeBatch(error));
  socket.close(CLOSE_NORMAL, "");
}

export interface LinkSocket {
  readonly readyState: number;
  send(data: Bytes): void;
  close(code: number, reason: string): void;
}

const OPEN = 1;

/** A `bye` also ends the writes of its batch. */
function byeBatch(error: RpcError): Bytes {
  return joinFrames([encodeReplyFrame({ kind: "bye", failure: linkFailure(error, true) })]);
}
