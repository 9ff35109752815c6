/**
 * The reads of one run of `atomically`, all at one revision. Reads that start together share a
 * request, and none is sent twice. A retry starts with what the failed commit has read, or else
 * fetches the previous run's reads with its first.
 */
import type { Bytes } from "../../../base/bytes.ts";
import * as LIMITS from "../../../base/link-limits.ts";
import type { BasicStore, Listing } from "../data/basic-store.ts";
import type { CallOptions } from "../../../transport/caller.ts";
import type { GetOperation } from "../data/operations.ts";
import { ONE_RESPONSE, fitting } from "../../../transport/shrink-page.ts";
import type { RunHost } from "./run-host.ts";
import { OVERHEAD_BYTES, REREAD_BYTES_MAX } from "./stm-tuning.ts";

export type Found = Pick<Listing<Bytes>, "entries" | "more" | "count">;

interface Waiting {
  readonly name: string;
  readonly operation: GetOperation;
  readonly resolve: (found: Found) => void;
  readonly reject: (error: unknown) => void;
}

export class Snapshot {
  /** The revision of the first request, which all later ones use. */
  revision: number | undefined;
  readonly #root: BasicStore<Bytes>;
  readonly #call: CallOptions;
  readonly #host: RunHost;
  /** The results, also those in flight, by the name of their read. */
  readonly #found = new Map<string, Promise<Found>>();
  /** The reads whose results the run has got. */
  readonly #used = new Map<string, GetOperation>();
  /** Those that a commit can repeat cheaply, and their size. It would count the rest of a range. */
  readonly #cheap = new Map<string, GetOperation>();
  #cheapBytes = 0;
  /** The previous run's reads, which this one will probably repeat. */
  #expected: (readonly [string, GetOperation])[] = [];
  /** The reads in flight, and then those of the next request. */
  readonly #waiting: Waiting[] = [];

  constructor(root: BasicStore<Bytes>, call: CallOptions, host: RunHost) {
    this.#root = root;
    this.#call = call;
    this.#host = host;
  }

  /** Reads a key or a page. Equal names mean equal operations. */
  async read(name: string, operation: GetOperation): Promise<Found> {
    for (const read of this.#expected.splice(0)) this.#fetch(...read).catch(() => undefined);
    const { meter } = this.#host;
    const pending = isRange(operation) ? "page" : "key";
    meter?.chargeRead(name.length);
    meter?.begin(pending);
    let found: Found;
    try {
      found = await this.#fetch(name, operation);
    } finally {
      meter?.end(pending);
    }
    this.#used.set(name, operation);
    if (!found.more && !operation.options.countOnly && !this.#cheap.has(name)) {
      this.#cheap.set(name, operation);
      this.#cheapBytes += found.entries.reduce(
        (sum, { keyBytes, bytes }) => sum + keyBytes.length + bytes.length + OVERHEAD_BYTES,
        OVERHEAD_BYTES,
      );
    }
    return found;
  }

  /** The reads that a commit repeats if it fails; none if they are large. */
  get rereads(): GetOperation[] {
    return this.#cheapBytes > REREAD_BYTES_MAX ? [] : [...this.#cheap.values()];
  }

  /** Returns the snapshot of a retry. `conflict` has the results of `rereads`, if they are fresh. */
  next(conflict?: { readonly revision: number; readonly results: readonly Found[] }): Snapshot {
    const next = new Snapshot(this.#root, this.#call, this.#host);
    next.#expected = [...this.#used];
    for (const [position, name] of [...this.#cheap.keys()].entries()) {
      const found = conflict?.results[position];
      if (found === undefined) break;
      next.#found.set(name, Promise.resolve(found));
      next.revision = conflict?.revision;
    }
    return next;
  }

  #fetch(name: string, operation: GetOperation): Promise<Found> {
    let found = this.#found.get(name);
    if (found === undefined) {
      found = new Promise((resolve, reject) => {
        this.#waiting.push({ name, operation, resolve, reject });
        if (this.#waiting.length === 1) void this.#sendAll();
      });
      this.#found.set(name, found);
    }
    return found;
  }

  async #sendAll(): Promise<void> {
    const waiting = this.#waiting;
    do {
      // The reads that start in this tick join the request.
      await Promise.resolve();
      let count = Math.min(waiting.length, LIMITS.clientTxnOps);
      try {
        const results = await fitting(count, (fewer) => this.#send((count = fewer)));
        for (const found of results) waiting.shift()?.resolve(found);
      } catch (error) {
        for (const { name, reject } of waiting.splice(0, count)) {
          this.#found.delete(name);
          reject(error);
        }
      }
    } while (waiting.length > 0);
  }

  async #send(count: number): Promise<readonly Found[]> {
    const reads = this.#waiting.slice(0, count).map(({ operation }): GetOperation => ({
      ...operation,
      options: { ...operation.options, revision: this.revision },
      // A single key has no count to skip, and keeps a member's fast path.
      skipsCount: isRange(operation),
    }));
    const [{ selector, options, skipsCount }] = reads as [GetOperation];
    const bound = options.limit ? ONE_RESPONSE : undefined;
    // A member serves a lone range faster than a transaction.
    const response = await (count === 1
      ? this.#root.list(selector, { ...options, ...this.#call, ...bound, skipsCount })
      : this.#root.txn({ do: reads }, this.#call));
    this.revision ??= response.revision;
    return "results" in response ? response.results : [response];
  }
}

function isRange({ selector }: GetOperation): boolean {
  return "from" in Object(selector);
}
