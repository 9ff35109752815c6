/** A serverless store on the strict platform, which can be given a past, and whose calls are billed. */
import { randomBytes, randomInt } from "node:crypto";
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { WORKER_NAME } from "../../../node-runner/cli/dev/edge.ts";
import {
  JobQueue,
  Mutex,
  connect,
  functionsOf,
  json,
  put,
} from "../../../shared/sdk/client/index.ts";
import type { PutOptions, Store } from "../../../shared/sdk/client/index.ts";
import { QUOTAS } from "../../../shared/wire/quota-keys.ts";
import { PATIENT, type StrictEdge, startServerless, untilHealthy } from "../../edge/edge.ts";
import { localBucket } from "../../support/backup/commands.ts";
import type { Note, bank } from "../../support/bank-functions.ts";
import { makeTempDir, removeTempDir } from "../../support/processes/temp-dir.ts";
import type { Bill } from "../../worker/platform/rules.ts";

const VALUE = "v".repeat(100);
const PUTS_PER_TXN = 2000;
/** Each write that is in flight beside others has a client id of its own. */
const CLIENTS_PER_CONNECTION = 250;
/** A store whose bill stands still for this long is asleep: an awake one ticks more often. */
const QUIET_MILLISECONDS = 400;
const POLLS_MAX = 2000;

const DAY_SECONDS = 86_400;
/** This is longer than the time before a deadline for which a store stays awake. */
const TTL_SECONDS = 12;
/** A queue that had work is checked once more after 15 seconds. */
const RECHECK_SECONDS = 17;

/** Cloudflare's list prices of December 2026, in dollars for a million. An awake object counts as 128 MB. */
export const PRICES: Bill = {
  calls: 0.15,
  rowsRead: 0.001,
  rowsWritten: 1,
  awakeMilliseconds: (12.5 * 0.128) / 1000,
  r2ClassA: 4.5,
  r2ClassB: 0.36,
};

export function dollarsPerMillion(bill: Bill): number {
  const items = Object.keys(PRICES) as (keyof Bill)[];
  return items.reduce((sum, item) => sum + bill[item] * PRICES[item], 0);
}

const randomName = (): string => randomBytes(8).toString("hex");
const liveKey = (at: number): string => `live/${String(at).padStart(8, "0")}`;

interface Call {
  /** `keys` is the number of live keys. */
  run(store: Store<string>, keys: number): Promise<unknown>;
  /** How many calls in a row give a mean that includes some writebacks of a small store. */
  readonly times: number;
  /** For how long afterwards the call still causes work. */
  readonly lastsSeconds?: number;
}

/** The common calls, on the keys of `MeteredStore.age`. */
export const CALLS = {
  get: { run: (store, keys) => store.get(liveKey(randomInt(keys))), times: 100 },
  "page of 10 keys": { run: (store) => store.list({ prefix: "live/" }, { limit: 10 }), times: 20 },
  "listing among expired keys": { run: (store) => store.list({ prefix: "expired/" }), times: 20 },
  "overwrite among 20 keys": {
    run: (store) => store.put(`hot/${randomInt(20)}`, VALUE),
    times: 2000,
  },
  "overwrite at random": {
    run: (store, keys) => store.put(liveKey(randomInt(keys)), VALUE),
    times: 4000,
  },
  "put with a TTL, and its expiry": {
    run: (store) => store.put(`tenants/0/${randomName()}`, VALUE, { ttl: TTL_SECONDS }),
    times: 1000,
    lastsSeconds: TTL_SECONDS + 1,
  },
  "function with two puts": {
    run: (store) => functionsOf<typeof bank>(store).transfer(randomName(), "bank", 0),
    times: 1000,
  },
  "lock and release": {
    run: async (store) => (await new Mutex(store, "lock").lock()).release(),
    times: 400,
  },
  "job with one write": {
    run: (store) => new JobQueue(store.as(json()), "notes").add({ id: "note" }),
    times: 300,
    lastsSeconds: RECHECK_SECONDS,
  },
} satisfies Record<string, Call>;

export type CallName = keyof typeof CALLS;

export class MeteredStore implements AsyncDisposable {
  readonly edge: StrictEdge;
  /** Sends one request for each call, as `openStore` and the HTTP API do. */
  readonly store: Store<string>;
  readonly #voters: number;
  readonly #dataDir: string;
  #liveKeys = 1;

  private constructor(edge: StrictEdge, voters: number, dataDir: string) {
    this.edge = edge;
    this.store = connect({
      edge: edge.url,
      transport: "post",
      timeoutMilliseconds: 60_000,
    });
    this.#voters = voters;
    this.#dataDir = dataDir;
  }

  static async start({ voters = 1, hasBackup = false } = {}): Promise<MeteredStore> {
    const dataDir = makeTempDir("metered");
    const variables = {
      ...PATIENT,
      QUORATE_VOTERS: String(voters),
      QUORATE_MAX_TXN_OPS: String(PUTS_PER_TXN),
    };
    const options = hasBackup ? { r2Buckets: { QUORATE_BACKUP: localBucket("backups") } } : {};
    const entry = join(import.meta.dirname, "..", "..", "worker", "apps", "functions-app.ts");
    const edge = await startServerless(dataDir, variables, { ...options, entry });
    await untilHealthy(edge);
    return new MeteredStore(edge, voters, dataDir);
  }

  /**
   * Gives the store `count` each of live keys, past locks, past jobs, expired keys and past clients,
   * and a hundredth as many prefix quotas and keys whose TTL is still running. Locks and jobs are
   * written and deleted in bulk, under the keys that the recipes use.
   */
  async age(count: number, progress: (step: string) => void = () => undefined): Promise<void> {
    const padded = (at: number, digits: number): string => String(at).padStart(digits, "0");
    const job = (at: number): string => `${padded(Date.now() * 1000 + at, 16)}-${randomName()}-0`;
    progress("live keys");
    await this.#load(count, liveKey, VALUE);
    this.#liveKeys = count;
    const note = JSON.stringify({ id: "past" } satisfies Note);
    // Ready jobs come last, because they start the store's worker, which runs some of them.
    for (const [prefix, name, value] of [
      ["lock/", randomName, ""],
      ["notes/held/", (at: number) => `${randomName()}/${job(at)}`, note],
      ["notes/workers/", randomName, ""],
      ["notes/alive/", randomName, ""],
      ["notes/ready/", job, note],
    ] as const) {
      progress(`past keys below ${prefix}`);
      await this.#load(count, (at) => prefix + name(at), value);
      await this.store.delete({ prefix });
    }
    await until(async () => (await this.store.count({ prefix: "notes/" })) === 0);
    progress("expired keys");
    await this.#load(count, () => `expired/${randomName()}`, "", { ttl: 1 });
    await until(async () => (await this.store.count({ prefix: "expired/" })) === 0);
    await this.store.put("expired/not yet", VALUE);
    progress("quotas and running TTLs");
    const few = Math.ceil(count / 100);
    await this.#load(few, (at) => `${QUOTAS}tenants/${at}/`, "{}");
    await this.#load(few, () => `sessions/${randomName()}`, VALUE, { ttl: DAY_SECONDS });
    progress("past clients");
    for (let done = 0; done < count; done += CLIENTS_PER_CONNECTION) {
      const client = connect({ edge: this.edge.url, timeoutMilliseconds: 60_000 });
      const length = Math.min(CLIENTS_PER_CONNECTION, count - done);
      await Promise.all(Array.from({ length }, () => client.delete("missing")));
      client.close();
    }
    await until(async () => {
      await this.edge.platform.clear();
      await this.store.get("missing");
      const { attempts } = await this.edge.platform.report();
      return !Object.keys(attempts).some((name) => name.startsWith("relay:"));
    });
  }

  /**
   * Returns the mean bill of calls in a row, without the duration, which depends on their rate.
   * `compacts` removes the store's past first, and bills the compaction of what the calls overwrote.
   */
  async awake(name: CallName, { compacts = false } = {}): Promise<Bill> {
    const call: Call = CALLS[name];
    if (compacts) await this.#compact();
    // A large store's writebacks are up to five times as far apart.
    const times = call.times * Math.min(Math.ceil(this.#liveKeys / 20_000), 5);
    const bill = await this.#billed(times, async () => {
      for (let done = 0; done < times; done += 1) await call.run(this.store, this.#liveKeys);
      await sleep(1000 * (call.lastsSeconds ?? 0));
      if (compacts) await this.#compact();
    });
    return { ...bill, awakeMilliseconds: 0 };
  }

  /** Returns the mean bill of a call that finds the store evicted, up to its next sleep. */
  woken(name: CallName, times: number): Promise<Bill> {
    const call: Call = CALLS[name];
    return this.#billed(times, async () => {
      for (let done = 0; done < times; done += 1) {
        await untilAsleep(this.edge);
        await this.#evict();
        await call.run(this.store, this.#liveKeys);
        await sleep(1000 * (call.lastsSeconds ?? 0));
      }
    });
  }

  async [Symbol.asyncDispose](): Promise<void> {
    this.store.close();
    await this.edge.stop();
    removeTempDir(this.#dataDir);
  }

  async #load(count: number, keyAt: (at: number) => string, value: string, options?: PutOptions) {
    // Sorted keys load much faster.
    const keys = Array.from({ length: count }, (_, at) => keyAt(at)).toSorted();
    for (let first = 0; first < count; first += PUTS_PER_TXN) {
      const puts = keys.slice(first, first + PUTS_PER_TXN).map((key) => put(key, value, options));
      await this.store.txn({ do: puts });
    }
  }

  async #compact(): Promise<void> {
    const { revision } = await this.store.put("last", "");
    // The first compaction of an aged store deletes a million rows.
    await this.store.compact(revision, { physical: true, timeoutMilliseconds: 600_000 });
  }

  async #billed(times: number, run: () => Promise<void>): Promise<Bill> {
    await untilAsleep(this.edge);
    await this.edge.platform.clear();
    await run();
    const bill = await untilAsleep(this.edge);
    for (const item of Object.keys(bill) as (keyof Bill)[]) bill[item] /= times;
    return bill;
  }

  async #evict(): Promise<void> {
    for (let number = 0; number < this.#voters; number += 1) {
      const how = { name: `quorate/${number}`, webSockets: "hibernate" } as const;
      const evicted = this.edge.runtime.unsafeEvictDurableObject(WORKER_NAME, "PeerObject", how);
      await evicted.catch((error: unknown) => {
        // After ten idle seconds, workerd has evicted it.
        if (!String(error).includes("not currently running")) throw error;
      });
    }
  }
}

/** Returns the bill, once it stands still. */
export async function untilAsleep(edge: StrictEdge): Promise<Bill> {
  let bill: Bill | undefined;
  await until(async () => {
    const before = JSON.stringify(bill);
    ({ bill } = await edge.platform.report());
    return JSON.stringify(bill) === before;
  });
  return bill as Bill;
}

async function until(isDone: () => Promise<boolean>): Promise<void> {
  for (let polls = 0; !(await isDone()); polls += 1) {
    if (polls === POLLS_MAX) throw new Error("the store doesn't come to rest");
    await sleep(QUIET_MILLISECONDS);
  }
}
