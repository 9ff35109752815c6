/** The deduplication table: retried writes apply once, across evictions, restarts and snapshots. */
import { describe, expect, test } from "vitest";
import { MemoryBackend } from "../../../../shared/backend/memory-backend.ts";
import { hexOf, textOf, utf8 } from "../../../../shared/base/bytes.ts";
import { LIMITS } from "../../../../shared/base/limits.ts";
import { Prng } from "../../../../shared/base/prng.ts";
import { Lessor } from "../../../../shared/lease/lessor.ts";
import { createStore } from "../../../../shared/mvcc/mvcc-store.ts";
import { decodeChunk, encodeRows } from "../../../../shared/peer/state/snapshot-format.ts";
import { StateMachine } from "../../../../shared/peer/state/state-machine.ts";
import type { ApplyResult } from "../../../../shared/peer/state/state-machine.ts";
import type { DedupTableBounds } from "../../../../shared/peer/state/dedup-table.ts";
import { encodeCommand } from "../../../../shared/wire/command-codec.ts";
import type { Command, WriteIdentity } from "../../../../shared/wire/command.ts";
import { stampedId } from "../../../../shared/wire/stamped-id.ts";
import { SINCE } from "../../../../shared/wire/versions.ts";
import { compare, deleteOp, putOp, rangeOp, txnOp } from "../driven-cluster.ts";

const ROOMY: DedupTableBounds = { rowsMax: 100, bytesMax: 1_000_000 };
const NARROW: DedupTableBounds = { rowsMax: 2, bytesMax: 1_000_000 };

function open(backend = new MemoryBackend(), writeBounds = ROOMY): StateMachine {
  const store = createStore(backend);
  return new StateMachine({ backend, store, lessor: new Lessor(backend, 0), writeBounds });
}

const identity = (client: string, sequence: number, floor = 0): WriteIdentity => ({
  client: utf8(client),
  sequence,
  floor,
});

function apply(state: StateMachine, command: Command, id?: WriteIdentity): ApplyResult {
  const data = encodeCommand({ request: undefined, identity: id, command });
  const index = state.appliedIndex + 1;
  const entry = { term: 1, index, kind: "normal" as const, data };
  return state.apply([entry], [command], 0)[0] as ApplyResult;
}

const versionOf = (state: StateMachine, key: string): number =>
  state.store.get(utf8(key))?.version ?? 0;

const FORGOTTEN = { kind: "refused", code: "writeForgotten" };

describe("a write that arrives again", () => {
  test("applies once and has the first outcome, revision and result", () => {
    const state = open();
    apply(state, putOp("a", "0"));
    const first = apply(state, putOp("a", "1", { previousKv: true }), identity("c", 1));
    apply(state, putOp("a", "2"));
    const again = apply(state, putOp("a", "1", { previousKv: true }), identity("c", 1));
    expect(again).toEqual(first);
    expect(again).toMatchObject({ revision: 3, result: { previous: { value: utf8("0") } } });
    expect(versionOf(state, "a")).toBe(3);
  });

  test("negative control: without its idempotency key it applies twice", () => {
    const state = open();
    apply(state, putOp("a", "1"));
    apply(state, putOp("a", "1"));
    expect(versionOf(state, "a")).toBe(2);
  });

  test.each<[string, Command]>([
    ["a delete", deleteOp("k")],
    [
      "a transaction",
      txnOp(
        [compare("k", "version", "equal", 1n)],
        [putOp("k", "2"), rangeOp("k"), txnOp([], [deleteOp("x")])],
        [rangeOp("k")],
      ),
    ],
    ["a grant", { kind: "leaseGrant", id: 7n, ttlSeconds: 60 }],
    ["a refused put", putOp("k", "2", { lease: 99n })],
    ["a compaction", { kind: "compact", revision: 2 }],
  ])("%s answers the same, and changes nothing", (_, command) => {
    const state = open();
    apply(state, putOp("k", "1"));
    const first = apply(state, command, identity("c", 1));
    const { revision } = state.store;
    expect(apply(state, command, identity("c", 1))).toEqual(first);
    expect(state.store.revision).toBe(revision);
  });

  test("of an earlier sequence than its client's newest is never applied", () => {
    const state = open();
    apply(state, putOp("a", "1"), identity("c", 2));
    expect(apply(state, putOp("a", "late"), identity("c", 1))).toEqual(FORGOTTEN);
    expect(versionOf(state, "a")).toBe(1);
  });

  test("whose outcome was too large to keep is unknown, and not applied again", () => {
    const state = open();
    apply(state, putOp("a", "x".repeat(LIMITS.dedupOutcomeBytesMax)));
    const put = putOp("a", "1", { previousKv: true });
    expect(apply(state, put, identity("c", 1)).kind).toBe("applied");
    expect(apply(state, put, identity("c", 1))).toEqual({ ...FORGOTTEN, appliedAt: 3 });
    expect(versionOf(state, "a")).toBe(2);
  });
});

describe("bounds", () => {
  test("the worked example of the file's header", () => {
    const state = open(new MemoryBackend(), NARROW);
    for (let index = 1; index <= 4; index += 1) apply(state, putOp("other", "v"));
    const kinds = [
      apply(state, putOp("a", "1"), identity("a", 1, 4)),
      apply(state, putOp("a", "1"), identity("a", 1, 4)),
      apply(state, putOp("b", "1"), identity("b", 1, 6)),
      apply(state, putOp("c", "1"), identity("c", 1, 6)),
      apply(state, putOp("a", "1"), identity("a", 1, 4)),
    ].map(({ kind }) => kind);
    expect(kinds).toEqual(["applied", "applied", "applied", "applied", "refused"]);
    expect([state.writes.floor, state.writes.rowCount, versionOf(state, "a")]).toEqual([5, 2, 1]);
    expect(apply(state, putOp("a", "2"), identity("a", 2, 9)).kind).toBe("applied");
  });

  test("a client that goes on writing keeps one row, which is the youngest", () => {
    const state = open(new MemoryBackend(), NARROW);
    for (let sequence = 1; sequence <= 5; sequence += 1) {
      apply(state, putOp("a", "v"), identity("busy", sequence));
    }
    apply(state, putOp("b", "v"), identity("other", 1));
    expect([state.writes.rowCount, state.writes.floor]).toEqual([2, 0]);
  });

  test("bytes count outcomes too, and stay below their bound", () => {
    const state = open(new MemoryBackend(), { rowsMax: 1000, bytesMax: 10_000 });
    apply(state, putOp("a", "x".repeat(1000)));
    for (let client = 0; client < 50; client += 1) {
      const put = putOp("a", "x".repeat(1000), { previousKv: true });
      apply(state, put, identity(`client ${client}`, 1, state.appliedIndex));
      expect(state.writes.byteCount).toBeLessThanOrEqual(10_000);
    }
    expect(state.writes.rowCount).toBeGreaterThan(4);
    expect(state.writes.rowCount).toBeLessThan(11);
  });
});

describe("shares", () => {
  /** A share holds 16 small rows. */
  const BOUNDS: DedupTableBounds = { rowsMax: 64, bytesMax: 64 * 512 };
  const [FLOODER, MODEST] = [1, 2];
  const from = (tenant: number, client: string, floor = 0): WriteIdentity => ({
    ...identity(client, 1, floor),
    tenant,
  });
  /** Like a Durable Object's backend, it lets the table work without loading its rows. */
  class MeasuredBackend extends MemoryBackend {
    #hint: Uint8Array | undefined;
    readonly hint = { read: () => this.#hint, write: (hint: Uint8Array) => (this.#hint = hint) };
    sizeOf() {
      const size = { rows: 0, bytes: 0 };
      this.scan("dedup", {}, (key, value) => {
        size.rows += 1;
        size.bytes += key.length + value.length;
        return true;
      });
      return size;
    }
  }
  function start(backend = new MemoryBackend(), version: number = SINCE.shares): StateMachine {
    const state = open(backend, BOUNDS);
    apply(state, { kind: "clusterVersion", version: String(version) });
    return state;
  }
  function flood(state: StateMachine, value = "v"): void {
    for (let client = 0; client < 200; client += 1) {
      const put = putOp("flood", value, { previousKv: true });
      apply(state, put, from(FLOODER, `flood ${client}`, state.appliedIndex));
    }
  }

  test.each([1, 3000])("a flood with outcomes of %d bytes evicts only its own rows", (bytes) => {
    const backend = new MemoryBackend();
    const before = start(backend);
    const first = apply(before, putOp("k", "v"), from(MODEST, "applied"));
    flood(before, "x".repeat(bytes));
    const state = open(backend, BOUNDS);
    expect(state.writes.rowCount).toBeLessThanOrEqual(17);
    expect(state.writes.byteCount).toBeLessThan(BOUNDS.bytesMax / 4 + 100);
    expect(apply(state, putOp("k", "v"), from(MODEST, "applied"))).toEqual(first);
    expect(apply(state, putOp("k", "v"), from(MODEST, "delayed")).kind).toBe("applied");
    const pooled = { ...from(FLOODER, "pooled"), isPooled: true };
    expect(apply(state, putOp("k", "v"), pooled).kind).toBe("applied");
    // The second is the same write, retried through an edge that names no tenant.
    for (const retry of [from(FLOODER, "flood 0"), identity("flood 0", 1)]) {
      expect(apply(state, putOp("flood", "again"), retry)).toEqual(FORGOTTEN);
    }
  });

  test("a write from before a change of roles may have been in any share", () => {
    const state = start();
    flood(state);
    apply(state, { kind: "auth", change: { kind: "userAdd", user: "u", passwordHash: undefined } });
    expect(apply(state, putOp("flood", "again"), from(MODEST, "flood 0"))).toEqual(FORGOTTEN);
  });

  test("a trim for the space quota takes the flood's rows first", () => {
    const state = start();
    const first = apply(state, putOp("k", "v"), from(MODEST, "applied"));
    flood(state, "x".repeat(300));
    apply(state, { kind: "dedupTrim", bytesMax: 1000 });
    expect(state.writes.byteCount).toBeLessThanOrEqual(1000);
    expect(apply(state, putOp("k", "v"), from(MODEST, "applied"))).toEqual(first);
  });

  test.each([
    { seed: 1, version: SINCE.shares },
    { seed: 2, version: SINCE.storedDedupBytes },
  ])("no write applies twice, and a lazy member agrees (%j)", ({ seed, version }) => {
    const prng = new Prng(seed);
    const [eager, lazy] = [new MemoryBackend(), new MeasuredBackend()];
    const state = start(eager, version);
    let other = start(lazy, version);
    const sent: WriteIdentity[] = [];
    for (let step = 0; step < 800; step += 1) {
      if (prng.below(5) === 0) other = open(lazy, BOUNDS);
      const old = sent[Math.max(0, sent.length - 1 - prng.below(100))];
      const choice = old === undefined ? 3 : prng.below(8);
      const tenant = 1 + prng.below(2) * prng.below(30);
      let id = from(tenant, `client ${step}`, state.appliedIndex);
      if (old !== undefined && choice === 0) id = old;
      else if (old !== undefined && choice === 1) {
        id = { client: old.client, sequence: old.sequence, floor: old.floor };
      } else {
        if (old !== undefined && choice === 2) id = { ...id, client: old.client, sequence: step };
        sent.push(id);
      }
      const key = `${textOf(id.client)} ${id.sequence}`;
      const padding = putOp("padding", "x".repeat(prng.below(1100)), { previousKv: true });
      const write = txnOp([], [putOp(key, "v"), padding]);
      expect(apply(other, write, id)).toEqual(apply(state, write, id));
      expect(versionOf(state, key)).toBeLessThanOrEqual(1);
    }
    const rows = (backend: MemoryBackend, table: "meta" | "dedup"): string[] => {
      const found: string[] = [];
      backend.scan(table, {}, (key, value) => found.push(`${textOf(key)} ${hexOf(value)}`) > 0);
      return found;
    };
    for (const table of ["meta", "dedup"] as const) {
      expect(rows(lazy, table)).toEqual(rows(eager, table));
    }
    const accounts = (): string[] => rows(eager, "meta").filter((row) => /^peer.share\//.test(row));
    expect(accounts()).not.toEqual([]);
    for (let client = 0; client < BOUNDS.rowsMax; client += 1) {
      apply(state, putOp("k", "v"), identity(`last ${client}`, 1, state.appliedIndex));
    }
    expect(accounts()).toEqual([]);
  });
});

describe("a restart and a snapshot keep it whole", () => {
  /** The rows of a state, as a snapshot carries them, in a store of their own. */
  function copyOf(backend: MemoryBackend): MemoryBackend {
    const view = backend.pin();
    const copy = new MemoryBackend();
    for (const bytes of encodeRows(view)) {
      const chunk = decodeChunk(bytes);
      if (chunk.kind !== "rows") throw new Error("rows alone were encoded");
      copy.apply(view.index, (to) => {
        for (const [key, value] of chunk.rows) to.put(chunk.table, key, value);
      });
    }
    view.release();
    return copy;
  }

  test.each([1, 2, 3, 4, 5])("a model of all writes agrees after every step (seed %d)", (seed) => {
    const prng = new Prng(seed);
    let backend = new MemoryBackend();
    let state = open(backend, NARROW);
    const sent: { id: WriteIdentity; applied: number; outcome?: ApplyResult }[] = [];
    const next = new Map<string, number>();
    for (let step = 0; step < 400; step += 1) {
      const choice = prng.below(10);
      if (choice === 0) {
        if (prng.below(2) === 0) backend = copyOf(backend);
        state = open(backend, NARROW);
        continue;
      }
      const old = sent[sent.length - 1 - prng.below(Math.max(1, Math.min(sent.length, 6)))];
      let write = choice < 5 ? old : undefined;
      if (write === undefined) {
        const client = `client ${prng.below(4)}`;
        const sequence = (next.get(client) ?? 0) + 1;
        next.set(client, sequence);
        const behind = prng.below(3);
        const floor = Math.max(0, state.appliedIndex - behind);
        write = { id: identity(client, sequence, floor), applied: 0 };
        sent.push(write);
      }
      const { revision } = state.store;
      const outcome = apply(state, putOp("key", `${step}`), write.id);
      const applied = state.store.revision > revision;
      if (applied) {
        write.applied += 1;
        write.outcome = outcome;
      } else if (outcome.kind === "applied") {
        expect(outcome).toEqual(write.outcome);
      }
      expect(write.applied).toBeLessThanOrEqual(1);
      expect(outcome.kind === "refused" ? outcome : undefined).toEqual(
        outcome.kind === "refused" ? FORGOTTEN : undefined,
      );
      expect(state.writes.rowCount).toBeLessThanOrEqual(2);
    }
    const count = sent.filter((write) => write.applied === 1).length;
    expect(versionOf(state, "key")).toBe(count);
    expect(count).toBeGreaterThan(50);
  });

  test("rows and floor come back as they were", () => {
    const backend = new MemoryBackend();
    const state = open(backend, NARROW);
    for (const client of ["a", "b", "c"]) apply(state, putOp("k", client), identity(client, 1));
    for (const again of [open(backend, NARROW), open(copyOf(backend), NARROW)]) {
      expect([again.writes.floor, again.writes.rowCount]).toEqual([1, 2]);
      expect(again.writes.byteCount).toBe(state.writes.byteCount);
      expect(apply(again, putOp("k", "c"), identity("c", 1)).kind).toBe("applied");
      expect(versionOf(again, "k")).toBe(3);
      expect(again.writes.recall(identity("a", 1))).toEqual({ kind: "forgotten" });
    }
  });
});

describe("a write with a stamp", () => {
  const stamped = (stamp: number, number: number): WriteIdentity => ({
    client: stampedId(stamp, utf8(String(number).padStart(12))),
    sequence: 1,
    floor: 0,
  });
  const raise = (state: StateMachine, version: number): ApplyResult =>
    apply(state, { kind: "clusterVersion", version: String(version) });

  test.each([undefined, 7])(
    "applies at most once with any clock and floor (tenant %s)",
    (tenant) => {
      const prng = new Prng(1);
      const backend = new MemoryBackend();
      const bounds = { ...ROOMY, rowsMax: 8 };
      raise(open(backend, bounds), SINCE.stamps);
      const stamps = Array.from({ length: 100 }, () => prng.below(10 ** prng.between(2, 9)));
      for (let step = 0; step < 600; step += 1) {
        const state = open(backend, bounds);
        const number = prng.below(stamps.length);
        const floor = prng.pick([0, state.appliedIndex]);
        const id = { ...stamped(stamps[number] as number, number), floor };
        apply(state, putOp(`k${number}`, ""), tenant === undefined ? id : { ...id, tenant });
      }
      const state = open(backend, bounds);
      expect(Math.max(...stamps.map((_, number) => versionOf(state, `k${number}`)))).toBe(1);
    },
  );

  test("is not refused because stamps from the future were evicted", () => {
    const state = open(undefined, NARROW);
    raise(state, SINCE.stamps);
    for (let now = 0; now < 100; now += 1) {
      apply(state, putOp("a", ""), stamped(now + 3_600_000, now));
      apply(state, putOp("a", ""), stamped(now, now));
    }
    expect(versionOf(state, "a")).toBe(200);
  });

  test.each([
    [2, true],
    [3, false],
  ])("after %i writes at version 8, a table of two rows takes it: %s", (writes, tracksStamps) => {
    const state = open(undefined, NARROW);
    raise(state, SINCE.stamps - 1);
    for (let number = 0; number < 10; number += 1) {
      if (number === writes) raise(state, SINCE.stamps);
      apply(state, putOp("a", ""), identity(`c${number}`, 1, state.appliedIndex));
      expect(state.writes.tracksStamps).toBe(number >= writes && tracksStamps);
    }
  });
});
