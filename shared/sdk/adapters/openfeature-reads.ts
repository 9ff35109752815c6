/**
 * Reads feature flags with bounded staleness, so that most evaluations make no call. The last known
 * flags are kept in the client's cache, where they outlast a provider that lives for one request.
 */
import { toBinaryString } from "../../base/bytes.ts";
import { messageOf } from "../../base/message-of.ts";
import { OVERHEAD_BYTES } from "../client/store/cache/slots.ts";
import type { Slot } from "../client/store/cache/slots.ts";
import type { Entry, Store } from "../client/index.ts";
import { isUnserved } from "../../transport/signals.ts";

/** The default time that an evaluation waits for newer flags before it uses the last known ones. */
const REFRESH_MILLISECONDS = 1000;

export type Flags = ReadonlyMap<string, Entry<string>>;

export interface FlagsRead {
  /** Undefined if they were never read. */
  readonly flags?: Flags | undefined;
  /** Why the flags may be older than their bound. */
  readonly fault?: string | undefined;
  readonly isOutage?: boolean;
}

interface Known extends FlagsRead {
  /** The store and the revision of the flags. */
  readonly version?: string;
  /** When the last read failed, or a retry began. */
  readonly triedAt?: number;
}

export class FlagReads {
  readonly #store: Store<string>;
  readonly #maxAgeMilliseconds: number;
  /** The last known flags, for when the client has no cache, or that has evicted them. */
  #own: Known = {};

  /** `store` is the namespace of the flags. */
  constructor(store: Store<string>, maxAgeMilliseconds: number) {
    this.#store = store;
    this.#maxAgeMilliseconds = maxAgeMilliseconds;
  }

  /** Never rejects. During an outage, only one evaluation in each `maxAgeMilliseconds` waits for the store. */
  async current(): Promise<FlagsRead> {
    const known = this.#known;
    if (known.flags !== undefined && known.triedAt !== undefined) {
      if (Math.abs(Date.now() - known.triedAt) < this.#maxAgeMilliseconds) return known;
      if (!this.#isOver) this.#keep({ ...known, triedAt: Date.now() });
    }
    const { timeoutMilliseconds = known.flags && REFRESH_MILLISECONDS } = this.#store.defaults;
    const consistency = { maxAgeMilliseconds: this.#maxAgeMilliseconds };
    try {
      const read = { consistency, timeoutMilliseconds };
      const listing = await this.#store.list({ all: true }, read);
      const version = `${this.#store.connection.storeId} ${listing.revision}`;
      const latest = this.#known;
      // A client without a cache may read another tenant's store each time, whose revision can be equal.
      const isUnchanged = this.#store.scope.core.cache !== undefined && version === latest.version;
      if (isUnchanged && latest.fault === undefined) return latest;
      return this.#keep({
        flags: new Map(listing.entries.map((entry) => [entry.key, entry])),
        version,
      });
    } catch (error) {
      const fault = { fault: messageOf(error), isOutage: isUnserved(error) };
      // One request's cancellation says nothing about the store, and must not stop the reads of the others.
      if (this.#isOver) return { ...this.#known, ...fault, isOutage: true };
      return this.#keep({ ...this.#known, ...fault, triedAt: Date.now() });
    }
  }

  get #isOver(): boolean {
    return (
      this.#store.scope.client.closed === true || this.#store.defaults.signal?.aborted === true
    );
  }

  /** Another provider may have read newer flags, which must outlast an eviction too. */
  get #known(): Known {
    this.#own = this.#slot?.value ?? this.#own;
    return this.#own;
  }

  get #slot(): Slot<Known> | undefined {
    const { core, prefix } = this.#store.scope;
    return core.cache?.memo(`flags ${toBinaryString(prefix)}`);
  }

  #keep(known: Known): Known {
    let bytes = 0;
    for (const [key, entry] of known.flags ?? []) {
      bytes += OVERHEAD_BYTES + 2 * key.length + 3 * entry.bytes.length;
    }
    this.#own = known;
    this.#slot?.store(known, bytes);
    return known;
  }
}
