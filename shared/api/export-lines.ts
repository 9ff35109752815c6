/**
 * The format that `quorate export` and the console write, one JSON object per line:
 *
 *     {"key":"config/color","value":"blue"}
 *     {"lease":"694d81417acd4754","ttl":60}
 *     {"key":"workers/1","value":{"base64":"/wA="},"lease":"694d81417acd4754"}
 *
 * Bytes that are valid UTF-8 are written as text, others as base64. A lease precedes its first key,
 * and its `ttl` is the seconds that it has left. `import-formats.ts` reads the format.
 */
import { encodeBase64 } from "../base/base64.ts";
import { strictText } from "../base/bytes.ts";
import type { Bytes } from "../base/bytes.ts";

export interface ExportedKey {
  readonly key: Bytes;
  readonly value: Bytes;
  /** 0n means no lease. */
  readonly lease: bigint;
}

export interface ExportedLease {
  readonly lease: bigint;
  readonly ttlSeconds: bigint;
}

function jsonOfBytes(bytes: Bytes): string | { readonly base64: string } {
  return strictText(bytes) ?? { base64: encodeBase64(bytes) };
}

/** Formats a lease's id as etcdctl does. */
export function leaseText(id: bigint): string {
  return BigInt.asUintN(64, id).toString(16).padStart(16, "0");
}

/** Returns the line without a line break. */
export function writeLine(line: ExportedKey | ExportedLease): string {
  if ("ttlSeconds" in line) {
    return JSON.stringify({ lease: leaseText(line.lease), ttl: Number(line.ttlSeconds) });
  }
  const { key, value, lease } = line;
  const text = JSON.stringify({
    key: jsonOfBytes(key),
    value: jsonOfBytes(value),
    ...(lease !== 0n && { lease: leaseText(lease) }),
  });
  // JSON doesn't escape these, but some programs, such as Node's readline, end a line there.
  return text.replaceAll("\u2028", String.raw`\u2028`).replaceAll("\u2029", String.raw`\u2029`);
}

/** A lease's remaining and granted seconds. The first is negative if it has expired. */
export type TimeToLive = (lease: bigint) => Promise<readonly [left: bigint, granted: bigint]>;

/** Turns the keys of one export into its lines. */
export class ExportLines {
  /** The keys that were written. */
  count = 0;
  /** The keys that were left out, because their leases have expired since they were read. */
  expired = 0;
  readonly #timeToLive: TimeToLive;
  /** Whether each lease that was seen so far is alive. */
  readonly #leases = new Map([[0n, true]]);

  constructor(timeToLive: TimeToLive) {
    this.#timeToLive = timeToLive;
  }

  /** Returns the lines of the next keys, each with its line break. */
  async of(keys: readonly ExportedKey[]): Promise<string> {
    let text = "";
    for (const key of keys) {
      const { lease } = key;
      if (!this.#leases.has(lease)) {
        const [left, granted] = await this.#timeToLive(lease);
        this.#leases.set(lease, left >= 0n);
        // The server rounds down, and an imported key must not expire early.
        const ttlSeconds = left < granted ? left + 1n : left;
        if (left >= 0n) text += `${writeLine({ lease, ttlSeconds })}\n`;
      }
      if (this.#leases.get(lease) === true) {
        text += `${writeLine(key)}\n`;
        this.count += 1;
      } else this.expired += 1;
    }
    return text;
  }
}
