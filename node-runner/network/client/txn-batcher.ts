/**
 * Sends a list of operations in as few transactions as the server accepts. Servers don't publish
 * their `--max-txn-ops` and `--max-request-bytes`, so a refused transaction is halved, and its size
 * is remembered.
 */
import { RpcError } from "../../../shared/api/errors.ts";
import type { ClusterClient, Link } from "./cluster-client.ts";
import type { Operation, ReplyOf } from "./messages.ts";

type Responses = ReplyOf<"txn">["responses"];

/** A larger transaction isn't even tried: etcd's advice for `--max-request-bytes` ends here. */
const BYTES_MAX = 10 * 1024 * 1024;

export class TxnBatcher {
  readonly #txn: Link["txn"];
  #opsMax: number;
  #bytesMax = BYTES_MAX;

  constructor(client: ClusterClient | Link, opsMax: number) {
    this.#txn = (request) => ("txn" in client ? client.txn(request) : client.call("txn", request));
    this.#opsMax = opsMax;
  }

  /** Returns a response for each operation. Only a single operation may exceed `bytesMax`. */
  async run(ops: readonly Operation[], bytesMax = BYTES_MAX): Promise<Responses> {
    if (ops.length === 0) return [];
    const bytes = ops.reduce((sum, op) => sum + bytesOf(op), 0);
    const fits = ops.length <= this.#opsMax && bytes <= Math.min(bytesMax, this.#bytesMax);
    if (fits || ops.length === 1) {
      try {
        return (await this.#txn({ success: ops })).responses;
      } catch (error) {
        if (!(error instanceof RpcError) || ops.length === 1) throw error;
        if (error.code === "tooManyOps") this.#opsMax = ops.length - 1;
        else if (isTooLarge(error)) this.#bytesMax = bytes - 1;
        else throw error;
      }
    }
    const half = Math.ceil(ops.length / 2);
    const first = await this.run(ops.slice(0, half), bytesMax);
    return [...first, ...(await this.run(ops.slice(half), bytesMax))];
  }
}

/** gRPC and HTTP refuse a message before etcd's own check sees it, in words of their own. */
export function isTooLarge({ status, code }: RpcError): boolean {
  if (code === "requestTooLarge") return true;
  const isFull = code === "noSpace" || code === "quotaExceeded";
  return status === "resourceExhausted" && !isFull;
}

function bytesOf({ request_put, request_range, request_delete_range }: Operation): number {
  const { key } = request_put ?? request_range ?? request_delete_range ?? {};
  return (key?.length ?? 0) + (request_put?.value?.length ?? 0);
}
