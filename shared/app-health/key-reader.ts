/** Reads the names of keys, without their values and without counting the rest of the range. */
import { RpcError } from "../api/errors.ts";
import type { Bytes } from "../base/bytes.ts";
import { bytesOf, nameOf } from "../base/key-name.ts";
import type { KeyName } from "../base/key-name.ts";
import type { ReadOptions } from "../sdk/client/data/basic-store.ts";
import type { Store } from "../sdk/client/store/store.ts";

/** Reads the first `limit` keys of a half-open range. */
export type ReadKeys = (
  from: KeyName,
  to: KeyName | undefined,
  limit: number,
) => Promise<{ readonly names: readonly KeyName[]; readonly more: boolean }>;

const ONLY_NAMES = { limitBytes: 2 ** 20, keysOnly: true, skipsCount: true };

export function keyReaderOf(store: Store<Bytes>, options: ReadOptions = {}): ReadKeys {
  return async (from, to, limit) => {
    const range =
      from === "" && to === undefined
        ? ({ all: true } as const)
        : { from: bytesOf(from), ...(to === undefined ? {} : { to: bytesOf(to) }) };
    const { entries, more } = await store.list(range, { ...options, ...ONLY_NAMES, limit });
    return { names: entries.map(({ keyBytes }) => nameOf(keyBytes)), more };
  };
}

/** Returns undefined if the caller lacks the permission for the call. */
export async function ifAllowed<Value>(call: Promise<Value>): Promise<Value | undefined> {
  try {
    return await call;
  } catch (error) {
    if (error instanceof RpcError && error.status === "permissionDenied") return undefined;
    throw error;
  }
}
