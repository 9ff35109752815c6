/** Limits of bytes and keys per prefix, on top of their special keys (`quota-keys.ts`). */
import { EMPTY, concatBytes, ownBytes, textOf, utf8 } from "../../../base/bytes.ts";
import type { Bytes } from "../../../base/bytes.ts";
import { pause } from "../../../base/time/timers.ts";
import { QUOTAS, USAGE, encodeQuota } from "../../../wire/quota-keys.ts";
import type { QuotaLimits, QuotaUsage } from "../../../wire/quota-keys.ts";
import { bytesFrom, checkOptions, refuse } from "../../../api/arguments.ts";
import { pickCallOptions } from "../../../transport/caller.ts";
import type { CallOptions } from "../../../transport/caller.ts";
import { KeySpace } from "../data/keys.ts";
import type { Key } from "../data/keys.ts";
import { boundedWait } from "../../../transport/signals.ts";
import type { AnyStore } from "../coordination/session.ts";
import { Store } from "../store/store.ts";
import { bytes } from "../data/values.ts";

/** A quota with its usage. `bytes` and `keys` are absent while its existing keys are being counted. */
export interface Quota extends QuotaLimits, Partial<QuotaUsage> {
  /** The prefix within the store's namespace, decoded as UTF-8. */
  readonly prefix: string;
  /** The same as bytes. */
  readonly prefixBytes: Bytes;
}

const POLL_MILLISECONDS = 50;

/** The quotas within a store's namespace. Who may read a prefix may read its quota. */
export class Quotas {
  readonly #root: Store<Bytes>;
  readonly #namespace: Bytes;

  constructor(store: AnyStore) {
    const { scope, defaults } = store.as(bytes);
    this.#root = new Store(scope.core, { space: new KeySpace(), codec: bytes }, defaults);
    this.#namespace = scope.prefix;
  }

  /**
   * Sets the limits of a prefix, and resolves once they are enforced. Without limits, it only
   * measures the prefix. It needs permission to write all keys.
   *
   * @example
   * ```ts
   * const quotas = new Quotas(store);
   * await quotas.set("tenants/acme/", { bytesMax: 10_000_000, keysMax: 5000 });
   * ```
   * @throws {RpcError} `tooManyQuotas`, or `notCapable` during an upgrade.
   */
  async set(prefix: Key, options: QuotaLimits & CallOptions): Promise<void> {
    const { bytesMax, keysMax, ...rest } = options;
    checkOptions(rest, []);
    for (const [name, value] of Object.entries({ bytesMax, keysMax })) {
      const isValid = value === undefined || (Number.isSafeInteger(value) && value >= 0);
      if (!isValid) refuse(name, "a whole number from 0 on", value);
    }
    await boundedWait(pickCallOptions(options), async (signal) => {
      const call = { signal, traceparent: options.traceparent };
      // Members that can't enforce a quota refuse this read, before anything is stored.
      await this.get(prefix, call);
      await this.#root.put(this.#key(QUOTAS, prefix), encodeQuota({ bytesMax, keysMax }), call);
      for (;;) {
        const quota = await this.get(prefix, call);
        if (quota === undefined || quota.keys !== undefined) return;
        await pause(POLL_MILLISECONDS, signal);
      }
    });
  }

  /**
   * Returns the quota of exactly this prefix, if it has one. It reads no keys, however many there are.
   *
   * @example
   * ```ts
   * const used = (await quotas.get("tenants/acme/"))?.bytes;
   * ```
   */
  async get(prefix: Key, options: CallOptions = {}): Promise<Quota | undefined> {
    const key = this.#key(USAGE, prefix);
    const entry = await this.#root.get(key, options);
    return entry && this.#decode(key, entry.value);
  }

  /** Lists the quotas in the order of their prefixes. */
  async list(options: CallOptions = {}): Promise<Quota[]> {
    const all = { ...options, limit: 0 };
    const { entries } = await this.#root.list({ prefix: this.#key(USAGE, EMPTY) }, all);
    return entries.map(({ keyBytes, value }) => this.#decode(keyBytes, value));
  }

  /** Removes a quota and keeps the keys. Returns whether it existed. */
  async delete(prefix: Key, options: CallOptions = {}): Promise<boolean> {
    return (await this.#root.delete(this.#key(QUOTAS, prefix), options)).deleted > 0;
  }

  #key(start: string, prefix: Key): Bytes {
    return concatBytes(utf8(start), this.#namespace, bytesFrom(prefix, "a prefix"));
  }

  #decode(key: Bytes, value: Bytes): Quota {
    const prefixBytes = ownBytes(key.subarray(USAGE.length + this.#namespace.length));
    return { prefix: textOf(prefixBytes), prefixBytes, ...(JSON.parse(textOf(value)) as object) };
  }
}
