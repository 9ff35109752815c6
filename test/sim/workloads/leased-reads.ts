/**
 * Checks that reads served by replicas under read leases are linearizable, with concurrent writes,
 * crashes, pauses, partitions and clock drift.
 */
import { setTimeout as sleep } from "node:timers/promises";
import { MemoryBackend } from "../../../shared/backend/memory-backend.ts";
import { EMPTY, prefixEnd, utf8 } from "../../../shared/base/bytes.ts";
import { endpointsAt } from "../../../shared/transport/endpoints.ts";
import { LinkCaller } from "../../../shared/transport/link-caller.ts";
import { WriteLanes } from "../../../shared/transport/write-lanes.ts";
import { wholeRange } from "../../../shared/mvcc/types.ts";
import { OWN_CALL } from "../../../shared/peer/services.ts";
import type { RangeResponse } from "../../../shared/peer/services.ts";
import { REPLICA_TIMING } from "../../../shared/replica/replica-host.ts";
import { ReplicaCore } from "../../../shared/replica/replica.ts";
import type { Own, Scenario } from "../../../shared/sdk/testing/index.ts";
import { runScenario } from "../../../shared/sdk/testing/simulation/run-scenario.ts";
import { virtualGlobals } from "../../../shared/sdk/testing/simulation/virtual-globals.ts";
import { READ_LEASES } from "../../../shared/wire/read-lease.ts";
import { objectMachine, processMachine, troubledCaller } from "../world/bad-machine.ts";
import type { Machine, Trouble } from "../world/bad-machine.ts";
import type { SimulationResult } from "../simulation.ts";

const PREFIX = utf8("flags/");
const KEY = "flags/a";

export interface Seen {
  reads: number;
  byLease: number;
  writes: number;
}

/**
 * Incarnations of a replica over one storage. Old ones may keep running, but only the latest may
 * answer.
 */
class Replicas {
  readonly #own: Own;
  readonly #machine: Machine;
  readonly #trouble: Trouble;
  readonly #backend = new MemoryBackend();
  readonly #running = new Set<ReplicaCore>();

  constructor(own: Own, machine: Machine, trouble: Trouble) {
    this.#own = own;
    this.#machine = machine;
    this.#trouble = trouble;
    this.start();
  }

  start(): void {
    const own = this.#own;
    const lanes = new WriteLanes((count) => own.platform.randomBytes(count));
    const replica: ReplicaCore = new ReplicaCore({
      key: PREFIX,
      rangeEnd: prefixEnd(PREFIX) ?? EMPTY,
      backend: this.#backend,
      host: {
        ...this.#machine,
        random: Math.random,
        defer: (run) => void setImmediate(run),
        report: () => undefined,
      },
      timing: REPLICA_TIMING,
      incarnation: BigInt(Math.floor(Math.random() * 2 ** 52)),
      readLeases: true,
      openSource: (onWelcome) => {
        const link = new LinkCaller({
          endpoints: endpointsAt(own.endpoints, own.platform),
          lanes,
          platform: own.platform,
          role: "edge",
          token: "",
          timeoutMilliseconds: 5000,
          onWelcome,
        });
        return troubledCaller(link, this.#trouble, () => this.#strikeBriefly());
      },
      fatal: () => this.#running.delete(replica),
    });
    this.#running.add(replica);
    replica.start();
  }

  /** A lease can't tolerate an unobserved clock jump, so the clock is read before and after. */
  strikeClock(): void {
    this.#lookAtClock();
    this.#machine.strike();
    this.#lookAtClock();
  }

  /** A grant takes milliseconds, so random faults would almost never hit one. */
  #strikeBriefly(): void {
    if (this.#trouble.isSilent || Math.random() >= 0.2) return;
    this.#machine.heal();
    if (this.#machine.isClockLate?.() === true) return;
    this.strikeClock();
    this.#machine.heal();
  }

  #lookAtClock(): void {
    // oxlint-disable-next-line typescript/no-meaningless-void-operator -- the getter reads the clock
    for (const replica of this.#running) void replica.hasReadLease;
  }

  /** Undefined if the read was rejected. */
  async read(): Promise<RangeResponse | undefined> {
    const running = [...this.#running];
    const replica = running[Math.floor(Math.random() * running.length)] as ReplicaCore;
    const call = { ...OWN_CALL, timeoutMilliseconds: READ_MILLISECONDS };
    const read = replica.services.kv.range(wholeRange(utf8(KEY), EMPTY), LINEARIZABLE, call);
    return read.catch(() => undefined);
  }
}

const LINEARIZABLE = { serializable: false } as const;
const READ_MILLISECONDS = 500;
/** The minimum per run. */
export const WRITES = 6;

/** Replicas on separate machines that read continuously, and a writer that injects the faults. */
export function readLeases(
  seen: Seen,
  machines: Readonly<Record<string, () => Machine>> = {
    "a Durable Object": objectMachine,
    "a process": processMachine,
  },
): Scenario {
  return async ({ store, start, heal }) => {
    /** The key's highest revision that anyone has seen. Every later read must return at least that. */
    let known = (await store.put(KEY, "0")).revision;
    const learn = (revision: number): void => {
      known = Math.max(known, revision);
    };
    const trouble: Trouble = { lateness: 0, isSilent: false, clockFaults: 0 };
    for (const [name, machineOf] of Object.entries(machines)) {
      start(name, async (own) => {
        const machine = machineOf();
        const replicas = new Replicas(own, machine, trouble);
        let { clockFaults } = trouble;
        for (;;) {
          await sleep(100 * Math.random());
          if (clockFaults !== trouble.clockFaults && machine.isClockLate?.() !== true) {
            ({ clockFaults } = trouble);
            replicas.strikeClock();
          } else if (!trouble.isSilent) {
            machine.heal();
          }
          const least = known;
          const answer = await replicas.read();
          if (answer === undefined) continue;
          const found = answer.kvs[0]?.modRevision ?? 0;
          if (found < least) throw new Error(`revision ${found} was read after ${least} was known`);
          learn(found);
          seen.reads += 1;
          if (answer.byLease === true) seen.byLease += 1;
          // A replica that lost its lease backs off for longer each time; a new one doesn't.
          if (answer.byLease !== true && Math.random() < 0.02) replicas.start();
        }
      });
    }
    const { done } = start("writer", async (own) => {
      for (let n = 0; n < WRITES; n += 1) {
        Object.assign(trouble, { lateness: 0, isSilent: false });
        await sleep(2000 + 4000 * Math.random());
        if (n % 3 > 0) {
          trouble.lateness = 4000 * Math.random();
          await sleep(1500 * Math.random());
          trouble.isSilent = true;
          if (Math.random() < 0.5) trouble.clockFaults += 1;
          // Deleting read leases takes effect only after their holders have released them.
          if (Math.random() < 0.3) await own.store.delete({ prefix: READ_LEASES });
        }
        learn((await own.store.put(KEY, `${n}`)).revision);
        seen.writes += 1;
        await sleep(1500);
      }
    });
    await done;
    Object.assign(trouble, { lateness: 0, isSilent: false });
    await heal();
  };
}

/** One run, for the pool. */
export async function runLeasedReads(
  seed: number,
  print?: (line: string) => void,
): Promise<SimulationResult> {
  const seen = { reads: 0, byLease: 0, writes: 0 };
  const release = virtualGlobals();
  try {
    const { failure, trace, ended } = await runScenario(readLeases(seen), { seed }, { print });
    return { seed, failure, trace, ended, strikes: [], figures: { ...seen } };
  } finally {
    release();
  }
}
