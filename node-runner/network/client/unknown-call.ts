/** Recognizes the error of a server that lacks one of Quorate's own calls, such as etcd or an older release. */
import { RpcError } from "../../../shared/api/errors.ts";

/** gRPC reports an unknown service as unimplemented, and the JSON gateway an unknown path as not found. */
export function isUnknownCall(error: unknown): error is RpcError {
  if (!(error instanceof RpcError)) return false;
  return (
    error.status === "unimplemented" ||
    (error.status === "notFound" && error.message === "Not Found")
  );
}
