/**
 * The calls of the WAN benchmark, each with its check. A client next to the members prepares the
 * values, revisions and leases that they need.
 */
import { utf8 } from "../../../shared/base/bytes.ts";
import { EtcdClient } from "../../support/clients/etcd-client.ts";
import { GrpcChannel } from "../../support/clients/rpc-channel.ts";
import { LEVELS } from "./wan-protocols.ts";
import type { Protocol, Level } from "./wan-protocols.ts";

export const OPERATIONS = [
  ...LEVELS.map((level) => `get, ${level}` as const),
  "put",
  "compare-and-set",
  "keepalive",
  "watch event",
] as const;
export type Operation = (typeof OPERATIONS)[number];

/** These run sequentially: each one ends the read lease, which must be granted again first. */
export const LEASED_PUT = "put under a read lease";

/** Makes the call with this number. Rejects if the response is wrong. */
export type Call = (number: number) => Promise<void>;

export const VALUE = "v".repeat(256);
/** This key is not written during reads, because every write ends a read lease. */
export const READ_KEY = "wan/read";
/** Longer than any run. */
const TTL_SECONDS = 1200n;
const EVENT_MILLISECONDS_MAX = 30_000;

/** A client next to the members. */
export class Near {
  readonly #client: EtcdClient;

  constructor(address: string) {
    this.#client = new EtcdClient(new GrpcChannel(address));
  }

  /** Returns the put's revision. */
  async put(key: string, bytes = VALUE.length): Promise<number> {
    const value = bytes === VALUE.length ? VALUE : "v".repeat(bytes);
    const { header } = await this.#client.put({ key: utf8(key), value: utf8(value) });
    return Number(header?.revision);
  }

  async grant(): Promise<bigint> {
    return (await this.#client.leaseGrant({ TTL: TTL_SECONDS })).ID;
  }

  close(): void {
    this.#client.close();
  }
}

function check(right: boolean, what: string): void {
  if (!right) throw new Error(`a wrong answer to a ${what}`);
}

const all = <Thing>(count: number, make: (number: number) => Promise<Thing>): Promise<Thing[]> =>
  Promise.all(Array.from({ length: count }, (_, number) => make(number)));

/**
 * Prepares `count` calls of an operation under the key prefix `name`. Returns undefined if the
 * protocol lacks the operation.
 */
export async function prepareCalls(
  { protocol, near }: { readonly protocol: Protocol; readonly near: Near },
  operation: Operation,
  { name, count }: { readonly name: string; readonly count: number },
): Promise<Call | undefined> {
  const keyOf = (number: number): string => `wan/${name}/${number}`;
  switch (operation) {
    case "put":
      return (number) => protocol.put(keyOf(number), VALUE);
    case "compare-and-set": {
      const revisions = await all(count, (number) => near.put(keyOf(number)));
      return async (number) => {
        const swapped = await protocol.swap(keyOf(number), revisions[number] ?? 0, VALUE);
        check(swapped, operation);
      };
    }
    case "keepalive": {
      const leases = await all(count, () => near.grant());
      return async (number) => check((await protocol.renew(leases[number] ?? 0n)) > 0, operation);
    }
    case "watch event": {
      const heard = keyWaiter(await protocol.watch(`wan/${name}/`));
      return async (number) => {
        const event = heard(keyOf(number));
        await near.put(keyOf(number));
        await event;
      };
    }
    default: {
      const level = operation.slice("get, ".length) as Level;
      if (!protocol.levels.includes(level)) return undefined;
      // After this read, the protocol's session and its replica know the key.
      await protocol.get(READ_KEY, "linearizable");
      return async () => check((await protocol.get(READ_KEY, level)) === VALUE, operation);
    }
  }
}

/** Waits for a given key among the watch's events. */
function keyWaiter(keys: AsyncIterable<string>): (key: string) => Promise<void> {
  const waiting = new Map<string, () => void>();
  const read = async (): Promise<void> => {
    for await (const key of keys) waiting.get(key)?.();
  };
  // The loop ends when the client closes. A missing event fails its own call.
  read().catch(() => undefined);
  return (key) =>
    new Promise((resolve, reject) => {
      const late = (): void => reject(new Error(`no event of ${key} came`));
      const timer = setTimeout(late, EVENT_MILLISECONDS_MAX);
      waiting.set(key, () => {
        clearTimeout(timer);
        waiting.delete(key);
        resolve();
      });
    });
}
