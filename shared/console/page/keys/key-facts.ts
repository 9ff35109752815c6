/** The reads behind lists of keys: names, counts, and what a row shows beside its name. */
import { keyReaderOf } from "../../../app-health/key-reader.ts";
import type { ReadKeys } from "../../../app-health/key-reader.ts";
import { bytesOf, selectorOf } from "../key-name.ts";
import type { KeyName } from "../key-name.ts";
import type { ConsoleSession } from "../session/session.ts";
import { preview } from "../values/value-form.ts";

export function keyReader(session: ConsoleSession, signal?: AbortSignal): ReadKeys {
  return (...range) =>
    session.read((how) => keyReaderOf(session.store, { ...how, signal })(...range));
}

export interface KeyFacts {
  readonly modRevision: number;
  readonly size: number;
  readonly preview: string;
  readonly lease: bigint;
  /** Milliseconds since 1970; undefined without a lease, or if the user may not read it. */
  readonly expiresAt: number | undefined;
}

/**
 * Returns undefined if the key doesn't exist. A value that hasn't changed since `last` isn't
 * downloaded again, and only its preview is kept.
 */
export async function readKeyFacts(
  session: ConsoleSession,
  name: KeyName,
  last: KeyFacts | undefined,
): Promise<KeyFacts | undefined> {
  const modified = { from: (last?.modRevision ?? 0) + 1 };
  const { entries, count } = await session.read((how) =>
    session.store.list(bytesOf(name), { ...how, limit: 1, modified }),
  );
  const [entry] = entries;
  const facts = entry && {
    modRevision: entry.modRevision,
    size: entry.bytes.length,
    preview: preview(entry.bytes),
    lease: entry.lease,
  };
  const known = facts ?? last;
  if (count === 0 || known === undefined) return undefined;
  return { ...known, expiresAt: await session.expiry(known.lease) };
}

export function countKeys(session: ConsoleSession, prefix: KeyName): Promise<number> {
  return session.read((how) => session.store.count(selectorOf(prefix), how));
}

/** Limits the calls in flight, so that a screen of large values doesn't delay the user's own calls. */
export class CallQueue {
  readonly #waiting: (() => void)[] = [];
  #free: number;

  constructor(callsMax: number) {
    this.#free = callsMax;
  }

  /** Rejects without calling `body` if the signal aborts before its turn. */
  async run<Value>(body: () => Promise<Value>, signal: AbortSignal): Promise<Value> {
    if (this.#free > 0) this.#free -= 1;
    else await new Promise<void>((resolve) => this.#waiting.push(resolve));
    try {
      signal.throwIfAborted();
      return await body();
    } finally {
      const next = this.#waiting.shift();
      if (next === undefined) this.#free += 1;
      else next();
    }
  }
}
