/** Converts the link's errors into those of etcd's API, whose clients compare the texts. */
import { RpcError, errorText, isTableCode, rpcError } from "../../../shared/api/errors.ts";
import { LimitError } from "../../../shared/api/limit-error.ts";
import { messageOf } from "../../../shared/base/message-of.ts";
import type { Credentials } from "../../../shared/peer/services.ts";

/** To the proxy's clients this is an outage: none of them can mend it by signing in again. */
export class TokenRefusedError extends RpcError {
  constructor({ message, outcome }: RpcError) {
    super("unavailable", `the edge refuses the proxy's token: ${message}`, { outcome });
  }
}

/** `user` has the credentials of the link that failed. */
export function etcdErrorOf(error: unknown, user: Credentials | undefined): RpcError {
  if (!(error instanceof RpcError)) {
    return new RpcError("internal", messageOf(error), { cause: error, outcome: "unknown" });
  }
  const { status, code, message, outcome } = error;
  // The caller's own deadline is always later than the link's.
  if (status === "deadlineExceeded") return rpcError("timeout", { outcome });
  if (status === "unauthenticated") {
    // A member and the edge refuse a hello with the same code, but only the member in etcd's words.
    if (message !== errorText("invalidAuthToken")) return new TokenRefusedError(error);
    return rpcError(user === undefined ? "userEmpty" : "invalidAuthToken");
  }
  // The edge refuses a hello like this if the token is for another store.
  if (status === "permissionDenied" && code !== "permissionDenied")
    return new TokenRefusedError(error);
  if (!isTableCode(code)) return error;
  // etcd has no such error, so its text may keep the advice.
  if (code === "responseTooLarge") return error;
  const beforeDetail = `${errorText(code)}: `;
  if (!message.startsWith(beforeDetail)) return rpcError(code, { outcome });
  return new LimitError(code, message.slice(beforeDetail.length));
}
