/**
 * Entries in steps leave the same rows and results as in one, whoever waits and whenever it restarts.
 *
 * @module-tag slow
 */
import { expect, test } from "vitest";
import { TABLES } from "../../../../shared/backend/backend.ts";
import { MemoryBackend } from "../../../../shared/backend/memory-backend.ts";
import { hexOf, utf8 } from "../../../../shared/base/bytes.ts";
import { Prng } from "../../../../shared/base/prng.ts";
import { Lessor } from "../../../../shared/lease/lessor.ts";
import { createStore } from "../../../../shared/mvcc/mvcc-store.ts";
import { StateMachine } from "../../../../shared/peer/state/state-machine.ts";
import type { ApplyResult, StateParts } from "../../../../shared/peer/state/state-machine.ts";
import { encodeCommand } from "../../../../shared/wire/command-codec.ts";
import type { Command, Op } from "../../../../shared/wire/command.ts";
import { QUOTAS } from "../../../../shared/wire/quota-keys.ts";
import { compare, deleteOp, putOp, rangeOp, txnOp } from "../driven-cluster.ts";
import { whenWhole } from "../../../../shared/peer/whole-state.ts";

const KEYS = Array.from({ length: 12 }, (_, at) => `k${at.toString(16)}`);
const LEASES = [1n, 2n, 3n];

class Member {
  readonly backend = new MemoryBackend();
  readonly #parts: Partial<StateParts>;
  state: StateMachine;

  constructor(parts: Partial<StateParts>) {
    this.#parts = parts;
    this.state = this.#open();
  }

  restart(): void {
    this.state = this.#open();
  }

  #open(): StateMachine {
    const { backend } = this;
    const lessor = new Lessor(backend, 0);
    return new StateMachine({ ...this.#parts, backend, store: createStore(backend), lessor });
  }

  /** Applies the next entry, and calls `between` after each step but the last. */
  apply(
    command: Command,
    { hasIdentity = false, isAwaited = true, between = (): void => undefined } = {},
  ): ApplyResult {
    const index = this.state.appliedIndex + 1;
    const identity = hasIdentity ? { client: utf8(`c${index}`), sequence: 1, floor: 0 } : undefined;
    const data = encodeCommand({ request: undefined, identity, command });
    const entry = { kind: "normal", term: 1, index, data } as const;
    for (let steps = 0; steps < 10_000; steps += 1) {
      const [result] = this.state.apply([entry], [command], 0, { isAwaited: () => isAwaited });
      if (result !== undefined) return result;
      between();
    }
    throw new Error("the entry makes no progress");
  }

  rows(): string[] {
    const rows: string[] = [];
    for (const table of TABLES) {
      this.backend.scan(
        table,
        {},
        (key, value) => rows.push(`${table} ${hexOf(key)} ${hexOf(value)}`) > 0,
      );
    }
    return rows;
  }

  /** What readers see. */
  visible(): unknown {
    const { store } = this.state;
    const count = store.range(rangeOp("k", "l", { countOnly: true }));
    const states = KEYS.map((key) => store.stateOf(utf8(key))?.modRevision);
    return [
      store.revision,
      count,
      states,
      KEYS.map((key) => store.get(utf8(key))),
      store.range(rangeOp("k", "l")),
    ];
  }
}

/** Each key is put at most once, as the API demands. */
function inventOps(prng: Prng, keys: string[], depth: number): Op[] {
  return Array.from({ length: prng.between(1, 5) }, (): Op => {
    const dice = prng.below(10);
    const [from, to] = [prng.pick(KEYS), prng.pick([...KEYS, "l", "l"])];
    const key = dice < 5 ? keys.splice(prng.below(keys.length + 1), 1)[0] : undefined;
    if (key !== undefined) {
      const value = "v".repeat(prng.pick([1, 1, 500, 1500]));
      return putOp(key, value, { lease: prng.pick([0n, ...LEASES]), previousKv: prng.chance(0.3) });
    }
    if (dice === 5) return deleteOp(from, prng.pick(["", to]), prng.chance(0.5));
    if (dice === 6 && depth > 0) return inventTxn(prng, keys, depth - 1);
    return rangeOp(from, to, {
      limit: prng.pick([0, 0, 1, 3]),
      keysOnly: prng.chance(0.2),
      countOnly: prng.chance(0.2),
      sortTarget: prng.pick(["key", "key", "mod", "value"]),
      sortOrder: prng.pick(["none", "ascend", "descend"]),
    });
  });
}

function inventTxn(prng: Prng, keys: string[], depth: number): Op & { kind: "txn" } {
  const point = compare(prng.pick(KEYS), "version", "less", BigInt(prng.below(5)));
  const compares = [prng.chance(0.5) ? point : { ...point, rangeEnd: utf8("l") }];
  return txnOp(compares, inventOps(prng, keys, depth), inventOps(prng, keys, depth));
}

function invent(prng: Prng): Command {
  const dice = prng.below(20);
  if (dice < 5) return { kind: "leaseGrant", id: prng.pick(LEASES), ttlSeconds: 60 };
  if (dice === 5) return { kind: "leaseRevoke", ids: [prng.pick(LEASES)], term: undefined };
  if (dice === 6) return { kind: "leaseRevoke", ids: LEASES, term: 1 };
  if (dice === 7) return deleteOp(prng.pick(KEYS), "l", prng.chance(0.5));
  return inventTxn(prng, [...KEYS], 2);
}

test.each([1, 2, 3])("random entries, seed %i", (seed) => {
  const prng = new Prng(seed);
  const whole = new Member({ stepRows: Infinity });
  const stepped = new Member({ stepRows: 1 + (seed % 3) });
  for (const member of [whole, stepped]) {
    member.apply({ kind: "clusterVersion", version: "6" });
    member.apply(putOp(`${QUOTAS}k`, JSON.stringify({ bytesMax: 7000 })));
    member.apply({ kind: "quotaCount", prefix: utf8("k"), createRevision: 2, bytes: 0, keys: 0 });
  }
  let restarts = 0;
  for (let count = 0; count < 120; count += 1) {
    const command = invent(prng);
    const [hasIdentity, isAwaited] = [prng.chance(0.6), prng.chance(0.5)];
    const before = whole.visible();
    const expected = whole.apply(command, { hasIdentity });
    const restartsBefore = restarts;
    const between = (): void => {
      if (stepped.state.unfinishedEntry !== undefined && prng.chance(0.25)) {
        stepped.restart();
        restarts += 1;
      }
      // Each lease of an expiry has a revision of its own.
      const isOneRevision = command.kind !== "leaseRevoke" || command.ids.length === 1;
      if (isOneRevision && prng.chance(0.3)) expect(stepped.visible()).toEqual(before);
    };
    const result = stepped.apply(command, { hasIdentity, isAwaited, between });
    if (isAwaited && restarts === restartsBefore) expect(result).toEqual(expected);
    expect(stepped.rows().join()).toBe(whole.rows().join());
  }
  expect(stepped.visible()).toEqual(whole.visible());
  expect(stepped.state.quotas.at(utf8("k"))?.keys).toBe(stepped.state.store.keysAlive - 1);
  expect(restarts).toBeGreaterThan(5);
});

function filled(parts: Partial<StateParts>): Member {
  const member = new Member(parts);
  for (const key of KEYS) member.apply(putOp(key, "v".repeat(1000)));
  return member;
}

test("a member at which nobody waits reads no results", () => {
  const member = filled({});
  const before = member.state.rowsWorked;
  const reads = Array.from({ length: 100 }, () => rangeOp("k", "l"));
  const result = member.apply(txnOp([], [...reads, putOp("a", "")]), { isAwaited: false });
  expect(result).toMatchObject({ kind: "applied", result: undefined });
  expect(member.state.rowsWorked - before).toBeLessThan(3);
});

test("a retry gets a small result although a sort has passed over large values", () => {
  const rows = [1, Infinity].map((stepRows) => {
    const member = new Member({ stepRows });
    member.apply(putOp("k0", "v".repeat(5000)));
    member.apply(putOp("k1", "a"));
    const smallest = rangeOp("k", "l", { sortTarget: "value", sortOrder: "ascend", limit: 1 });
    member.apply(txnOp([], [smallest, putOp("a", "")]), { hasIdentity: true, isAwaited: false });
    return member.rows().filter((row) => row.startsWith("dedup"));
  });
  expect(rows[0]).toEqual(rows[1]);
  expect(rows[0]?.[0]).toContain(hexOf(utf8("k1")));
});

test("a write whose results exceed the largest response is applied without them", () => {
  const member = filled({ responseMax: { keys: 100, bytes: 10_000 } });
  expect(member.apply(deleteOp("k", "l", true))).toMatchObject({ isResultDropped: true });
  expect(member.state.store.keysAlive).toBe(0);
});

test("whole tables are read only between entries, even if large ones follow each other", async () => {
  const member = filled({ stepRows: 2 });
  let seen: number | Promise<number> | undefined;
  const between = (): void => {
    seen ??= whenWhole(member.state, () => member.state.store.keysAlive);
  };
  member.apply(deleteOp("k", "k6"), { between });
  member.apply(deleteOp("k", "l"));
  expect(await seen).toBe(6);
});

test("a store with an unfinished entry has a lease row that earlier versions refuse", () => {
  const member = filled({ stepRows: 2 });
  const unknown = (): number => member.rows().filter((row) => row.startsWith("lease ff")).length;
  member.apply(deleteOp("k", "l"), { between: () => expect(unknown()).toBe(1) });
  expect(unknown()).toBe(0);
});
