/**
 * Ordinary uses of the client's API, as steps that a caller repeats. They run on Node and in a Worker, with the
 * client of either commit, so this file imports only its types. Each step checks its result.
 */
import type * as client from "../../../shared/sdk/client/index.ts";

export type Client = typeof client;
type Store = client.Store<string>;

const KEYS = 100;
const VALUE = "v".repeat(100);

export interface Caller {
  readonly client: Client;
  readonly store: Store;
  /** Distinguishes it from the callers that run at the same time. */
  readonly number: number;
  readonly milliseconds: number;
}

/** Returns the app's functions, or undefined for a commit that has none. */
export function functionsFor({ defineFunctions }: Partial<Client>) {
  return defineFunctions?.({
    async copy(tx, from: string, to: string) {
      const value = (await tx.get(from)) ?? "";
      tx.put(to, value);
      return value;
    },
  });
}

/** Writes the keys that the uses read. */
export async function prepare(store: Store): Promise<void> {
  for (let number = 0; number < KEYS; number += 1) await store.put(`read/${number}`, VALUE);
}

/** A transaction that is cheap to read and to refuse, and costly to apply. */
export function compareAll(store: Store, { key, put }: Client): Promise<unknown> {
  return store.txn({ if: [key({ prefix: "k/" }).version.greaterThan(0)], do: [put("t", "v")] });
}

function check(isRight: boolean, use: string): void {
  if (!isRight) throw new Error(`a ${use} has returned a wrong result`);
}

/** Awaits one step after another until the time is over, and returns their number. */
async function repeat(caller: Caller, step: (key: number) => Promise<unknown>): Promise<number> {
  const end = Date.now() + caller.milliseconds;
  let steps = 0;
  do {
    await step((caller.number + steps) % KEYS);
    steps += 1;
  } while (Date.now() < end);
  return steps;
}

export const USES = {
  get: (caller: Caller): Promise<number> =>
    repeat(caller, async (key) => {
      const entry = await caller.store.get(`read/${key}`);
      check(entry?.value === VALUE, "get");
    }),

  put(caller: Caller): Promise<number> {
    let last = 0;
    return repeat(caller, async (key) => {
      const { revision } = await caller.store.put(`written/${key}`, VALUE);
      check(revision > last, "put");
      last = revision;
    });
  },

  list: (caller: Caller): Promise<number> =>
    repeat(caller, async () => {
      const { entries } = await caller.store.list({ prefix: "read/" });
      check(entries.length === KEYS, "listing");
    }),

  lock: (caller: Caller): Promise<number> =>
    repeat(caller, async () => {
      await using lock = await new caller.client.Mutex(caller.store, "lock").lock();
      check(!lock.signal.aborted, "lock");
    }),

  function(caller: Caller): Promise<number> {
    type Functions = NonNullable<ReturnType<typeof functionsFor>>;
    const functions = caller.client.functionsOf<Functions>(caller.store);
    return repeat(caller, async (key) => {
      check((await functions.copy(`read/${key}`, `written/${key}`)) === VALUE, "function");
    });
  },

  /** A step is a put and the arrival of its event. */
  async watch(caller: Caller): Promise<number> {
    const watch = caller.store.watch({ prefix: "watched/" });
    try {
      await watch.ready;
      const events = watch[Symbol.asyncIterator]();
      return await repeat(caller, async (key) => {
        await caller.store.put(`watched/${key}`, VALUE);
        const event = await events.next();
        check(event.done !== true && event.value.key === `watched/${key}`, "watch");
      });
    } finally {
      watch.close();
    }
  },
};

export type Use = keyof typeof USES;
