/**
 * Keeps the addresses of listed members from callers who are no administrators. The error of an outage names each
 * member's URL and the runtime's reason, which may contain an IP address. So the whole text is replaced.
 */
import { RpcError } from "../../../shared/api/errors.ts";
import { hidePasswords } from "../../../shared/base/hide-passwords.ts";
import { ResponseError } from "../../../shared/transport/unary-call.ts";
import type { Grant } from "../../auth/grant.ts";
import type { ListedMembers } from "./listed-members.ts";

const TEXT =
  "the edge can't use its members: an administrator finds the reason in its log, or at /healthz";

/** Returns the error as the holder of `grant` may see it. Only the message differs. */
export function visibleError<Thrown>(
  error: Thrown,
  listed: ListedMembers | undefined,
  grant: Grant | undefined,
): Thrown | RpcError {
  // One of etcd's users has every right at the edge, because it is the members who authorize it.
  const isAdmin = grant?.admin === true && grant.signIn?.kind !== "user";
  if (listed === undefined || isAdmin || !(error instanceof RpcError)) return error;
  const { status, code, outcome } = error;
  // The message of any other error may quote the caller, who could then test guesses of a URL.
  if (
    status !== "unavailable" &&
    status !== "deadlineExceeded" &&
    !(error instanceof ResponseError)
  )
    return error;
  const message = hidePasswords(error.message);
  const namesMember = listed.members.some(({ name }) => message.includes(hidePasswords(name)));
  return namesMember ? new RpcError(status, TEXT, { code, outcome, cause: error }) : error;
}
