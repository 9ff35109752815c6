/** The port of a live function's run. It keeps all reads at one revision, and records their ranges. */
import { RpcError } from "../../api/errors.ts";
import { assert } from "../../base/assert.ts";
import { EMPTY, keyAfter } from "../../base/bytes.ts";
import type { KeyRange, RangeResult } from "../../base/key-value.ts";
import * as LIMITS from "../../base/link-limits.ts";
import type { Op, RangeOp } from "../../wire/command.ts";
import type { LinkRequest, LinkResponse, LinkResponseOf } from "../../wire/link.ts";
import { KeySpace } from "../../sdk/client/data/keys.ts";
import { rangeOp } from "../../sdk/client/data/operations.ts";
import { isResponseTooLarge } from "../../transport/shrink-page.ts";
import { bytes } from "../../sdk/client/data/values.ts";
import { rangeResultsIn } from "../call.ts";
import type { RunPort } from "../call.ts";
import { bytesOfRanges } from "./read-set.ts";

const ANY_KEY: KeyRange = { key: /* @__PURE__ */ new Uint8Array(1), rangeEnd: EMPTY };

export class LivePort implements RunPort {
  readonly timeoutMilliseconds: number | undefined;
  readonly #port: RunPort;
  /** The revision of all reads. If it begins as 0, the first response sets it. */
  #revision: number;
  readonly #reads: KeyRange[] = [];
  /** The last read, if its result was too large. The run fails by that until these ranges change. */
  #refused: readonly KeyRange[] = [];
  /** Why the member can't read at that revision. */
  #revisionError: RpcError | undefined;

  constructor(port: RunPort, revision: number) {
    this.timeoutMilliseconds = port.timeoutMilliseconds;
    this.#port = port;
    this.#revision = revision;
  }

  /** The memory of the ranges that it has recorded. */
  get bytes(): number {
    return bytesOfRanges(this.#reads);
  }

  async call(request: LinkRequest, timeoutMilliseconds: number): Promise<LinkResponse> {
    if (request.method === "leaseTimeToLive") {
      // The TTL that a lease was granted never changes, so it is the same at the run's revision.
      const ttl = await this.#port.call(request, timeoutMilliseconds);
      return { ...ttl, header: { ...ttl.header, revision: this.#revision } };
    }
    assert(request.method === "range" || request.method === "txn", "a live run only reads");
    const given = request.method === "range" ? [request.op] : request.op.success;
    const ops = given.map((op) => this.#pinned(op));
    const pinned: LinkRequest =
      request.method === "range"
        ? { ...request, op: this.#pinned(request.op) }
        : { ...request, op: { ...request.op, success: ops } };
    const response = await this.#send(pinned, timeoutMilliseconds).catch(async (error: unknown) => {
      if (isResponseTooLarge(error)) await this.#noteRefused(ops, timeoutMilliseconds);
      throw error;
    });
    this.#refused = [];
    if (this.#revision === 0) this.#revision = response.header.revision;
    const results = rangeResultsIn(response);
    for (const [position, op] of ops.entries()) {
      const result = results[position];
      assert(result !== undefined, "each read has a result");
      this.#reads.push(partSeen(op, result));
    }
    return { ...response, header: { ...response.header, revision: this.#revision } };
  }

  /** Returns the response of the call that uses this port, with its revision and at least one read. */
  async withReads(call: Promise<LinkResponseOf<"run">>): Promise<LinkResponseOf<"run">> {
    try {
      const response = await call;
      const reads = [...this.#reads, ...this.#refused];
      // A function that reads nothing still needs a revision, and a watch that reports progress.
      if (reads.length === 0) {
        await this.#fixRevision(this.timeoutMilliseconds ?? LIMITS.clientTimeoutMilliseconds);
        reads.push(ANY_KEY);
      }
      return { ...response, header: { ...response.header, revision: this.#revision }, reads };
    } catch (error) {
      throw this.#revisionError ?? error;
    }
  }

  /** A refusal has no revision, so the read's repetition gets one from a smaller read. */
  async #noteRefused(ops: readonly RangeOp[], timeoutMilliseconds: number): Promise<void> {
    this.#refused = ops.map(({ key, rangeEnd }) => ({ key, rangeEnd }));
    if (this.#revision === 0) await this.#fixRevision(timeoutMilliseconds);
  }

  /** Takes the store's revision, or checks that the member still has the requested one. */
  async #fixRevision(timeoutMilliseconds: number): Promise<void> {
    const any = rangeOp({ space: new KeySpace(), codec: bytes }, ANY_KEY.key, { countOnly: true });
    const request = { method: "range", op: this.#pinned(any), serializable: false } as const;
    const { header } = await this.#send(request, timeoutMilliseconds);
    if (this.#revision === 0) this.#revision = header.revision;
  }

  #pinned(op: Op): RangeOp {
    assert(op.kind === "range", "a live run only reads");
    return { ...op, revision: this.#revision };
  }

  async #send(request: LinkRequest, timeoutMilliseconds: number): Promise<LinkResponse> {
    try {
      return await this.#port.call(request, timeoutMilliseconds);
    } catch (error) {
      if (!isRevisionError(error)) throw error;
      this.#revisionError = error;
      // An outage ends the call. With the error itself it would run again, or make that its outcome.
      throw new RpcError("unavailable", error.message, { code: "watchInterrupted" });
    }
  }
}

/** Whether a member has compacted the requested revision, or has not yet applied it. */
export function isRevisionError(
  error: unknown,
): error is RpcError & { readonly code: "compacted" | "futureRev" } {
  return error instanceof RpcError && (error.code === "compacted" || error.code === "futureRev");
}

/**
 * A page doesn't depend on the keys after its last one. A transaction's `list` reads one key beyond its
 * limit, so neither does that list's `more`.
 */
function partSeen(op: RangeOp, { kvs, more }: RangeResult): KeyRange {
  const { key, rangeEnd } = op;
  const last = kvs.at(-1)?.key;
  if (!more || last === undefined || op.skipsCount !== true) return { key, rangeEnd };
  // A decoded key is a view of its whole message, which it would keep in memory.
  if (op.sortOrder === "descend") return { key: Uint8Array.from(last), rangeEnd };
  return { key, rangeEnd: keyAfter(last) };
}
