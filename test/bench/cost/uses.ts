/** The uses that the cost gate counts, and their form for the TypeScript client. Each checks its result. */
import assert from "node:assert/strict";
import { confirmHeld, type Store } from "../../../shared/sdk/client/index.ts";
import { KEY_BYTES, VALUE_BYTES } from "../load/messages.ts";

export const VALUE = "v".repeat(VALUE_BYTES);
export const LISTED_PREFIX = "listed/";
export const LISTED_KEYS = 100;
export const READ_KEY = keyOf(LISTED_PREFIX, 50);
/** With this many watches, the events outweigh the put that causes them. */
export const WATCHES = 20;
export const TTL_SECONDS = 3600;

export type UseCall = () => Promise<void>;

export interface Use {
  readonly name: string;
  /** The number of counted calls. */
  readonly calls: number;
  /** Prepares the use, and returns the function that makes one call. */
  prepare(): UseCall | Promise<UseCall>;
}

/** Enough calls that periodic work, such as a tick, is a small part of each count. */
const CALLS = { get: 300, put: 300, listing: 30, renewal: 300, connect: 50, watch: 100 };
/** These calls precede the counted ones, so that V8 has compiled the code and filled its inline caches. */
export const WARM_UP_CALLS = 30;

export function use(name: keyof typeof CALLS, prepare: Use["prepare"]): Use {
  return { name, calls: CALLS[name], prepare };
}

export function keyOf(prefix: string, number: number): string {
  return prefix + String(number).padStart(KEY_BYTES - prefix.length, "0");
}

/** Writes the keys that gets and listings read. */
export async function fill(store: Store<string>): Promise<void> {
  const keys = Array.from({ length: LISTED_KEYS }, (_, number) => keyOf(LISTED_PREFIX, number));
  await store.putMany(keys.map((key) => [key, VALUE]));
}

export async function get(store: Store<string>): Promise<void> {
  assert.equal((await store.get(READ_KEY))?.value, VALUE);
}

let puts = 0;

export function newKey(): string {
  puts += 1;
  return keyOf("put/", puts);
}

export async function put(store: Store<string>): Promise<void> {
  assert((await store.put(newKey(), VALUE)).revision > 0);
}

export async function list(store: Store<string>): Promise<void> {
  assert.equal((await store.list({ prefix: LISTED_PREFIX })).entries.length, LISTED_KEYS);
}

/** `open` returns a new client, with a connection of its own. */
export function clientUses(store: Store<string>, open: () => Store<string>): Use[] {
  return [
    use("get", () => () => get(store)),
    use("put", () => () => put(store)),
    use("listing", () => () => list(store)),
    use("renewal", async () => {
      const lease = await store.lease(TTL_SECONDS);
      return () => confirmHeld(lease);
    }),
    use("connect", () => async () => {
      const client = open();
      await get(client);
      client.close();
    }),
    use("watch", async () => {
      const key = newKey();
      const watches = Array.from({ length: WATCHES }, () => store.watch(key));
      await Promise.all(watches.map(({ ready }) => ready));
      const streams = watches.map((watch) => watch[Symbol.asyncIterator]());
      return async () => {
        const { revision } = await store.put(key, VALUE);
        for (const stream of streams) assert.equal((await stream.next()).value?.revision, revision);
      };
    }),
  ];
}
