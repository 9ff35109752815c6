/** What one member's hash costs, when it is computed, and that a compaction in its middle doesn't change it. */
import { setImmediate } from "node:timers/promises";
import { expect, test, vi } from "vitest";
import { MemoryBackend } from "../../../../../shared/backend/memory-backend.ts";
import { utf8 } from "../../../../../shared/base/bytes.ts";
import { UNBOUNDED } from "../../../../../shared/mvcc/key-walk.ts";
import { createStore } from "../../../../../shared/mvcc/mvcc-store.ts";
import { DEFAULT_UPKEEP } from "../../../../../shared/peer/peer.ts";
import type { ServiceContext } from "../../../../../shared/peer/service/context.ts";
import { ReadScheduler } from "../../../../../shared/peer/service/kv/read-scheduler.ts";
import { Corruption } from "../../../../../shared/peer/service/maintenance/corruption.ts";
import { HashComparison } from "../../../../../shared/peer/service/maintenance/hash-comparison.ts";
import { StoppablePauses } from "../../../../../shared/peer/service/maintenance/stoppable-pauses.ts";
import { RevisionTrail } from "../../../../../shared/peer/state/revision-trail.ts";

const STRIDE = 16_384;

/** A member on which each scan takes ten seconds. */
function slowMember(ids = [1n, 2n], { revisions = 2000, sleeps = false } = {}) {
  const backend = new MemoryBackend();
  const store = createStore(backend);
  backend.apply(1, (writer) => {
    for (let at = 0; at < revisions; at += 1) {
      const txn = store.begin(writer);
      txn.put(utf8("key"), utf8(String(at)), 0n);
      txn.end();
    }
  });
  let now = 0;
  const scan = backend.scan.bind(backend);
  vi.spyOn(backend, "scan").mockImplementation((table, options, visit) => {
    now += 10_000;
    scan(table, options, visit);
  });
  const host = {
    sleep: sleeps ? {} : undefined,
    now: () => now,
    defer: (step: () => void) => queueMicrotask(step),
    schedule: vi.fn((_milliseconds: number, _callback: () => void) => () => {}),
    transport: {
      call: vi.fn(async (_to: string, _call: { kind: string }) => ({ kind: "hashKv" })),
    },
  };
  const state = {
    backend,
    store,
    appliedIndex: 1,
    replacements: 0,
    trail: new RevisionTrail(store, 1),
    members: { members: ids.map((id) => ({ id })) },
  };
  const context = { config: { memberId: 1n }, host, state, turns: new ReadScheduler(host) };
  return { backend, store, host, state, context: context as unknown as ServiceContext };
}

function comparisonOf(context: ServiceContext): HashComparison {
  return new HashComparison(context, new StoppablePauses(context.host));
}

test("where a hash takes long, the others get more time for theirs", async () => {
  const { host, context } = slowMember();
  await comparisonOf(context).compare({ revision: 0, patienceMilliseconds: 30_000 });
  expect(host.transport.call).toHaveBeenCalledWith("2", expect.anything(), 4 * host.now());
});

test.for([1, 2])(
  "the check of one of %i members pauses a hundred times as long as it has worked",
  async (count) => {
    const { host, context } = slowMember([1n, 2n].slice(0, count));
    new Corruption(context, DEFAULT_UPKEEP).start();
    host.schedule.mock.lastCall?.[1]();
    await expect.poll(() => host.schedule.mock.calls).toHaveLength(2);
    expect(host.now()).toBeGreaterThan(0);
    expect(host.schedule.mock.lastCall?.[0]).toBeGreaterThanOrEqual(100 * host.now());
  },
);

test("a hash pins the rows only when a compaction would remove them", async () => {
  const { backend, store, context } = slowMember();
  const pin = vi.spyOn(backend, "pin");
  const comparison = comparisonOf(context);
  const undisturbed = await comparison.respond(0);
  expect(pin).not.toHaveBeenCalled();
  const disturbed = comparison.respond(0);
  backend.apply(2, (writer) => store.compact(store.revision, writer));
  comparison.applied();
  backend.apply(2, (writer) => store.compaction()?.step(writer, UNBOUNDED));
  expect(await disturbed).toEqual(undisturbed);
});

test("a routine hash is computed once, and again after a snapshot has replaced the state", async () => {
  const { host, state, context } = slowMember([1n, 2n], { revisions: STRIDE, sleeps: true });
  const comparison = comparisonOf(context);
  const hash = await comparison.respond(STRIDE);
  const once = host.now();
  expect(await comparison.respond(STRIDE)).toEqual(hash);
  expect(host.now()).toBe(once);
  state.replacements += 1;
  expect(await comparison.respond(STRIDE)).toEqual(hash);
  expect(host.now()).toBe(2 * once);
});

test("a member that never sleeps takes no request for a routine one, so it keeps no hash", async () => {
  const { host, context } = slowMember([1n, 2n], { revisions: STRIDE });
  const comparison = comparisonOf(context);
  await comparison.respond(STRIDE);
  const once = host.now();
  await comparison.respond(STRIDE);
  expect(host.now()).toBe(2 * once);
});

test.for([
  { sleeps: true, reads: true },
  { sleeps: false, reads: false },
])(
  "a member that is told that it is outvoted checks only if it may sleep: $sleeps",
  async ({ sleeps, reads }) => {
    const { host, context } = slowMember([1n, 2n], { sleeps });
    await new Corruption(context, DEFAULT_UPKEEP).respond({ kind: "outvoted" });
    expect(host.now() > 0).toBe(reads);
  },
);

test.for([
  { isRoutine: true, expected: 1 },
  { isRoutine: false, expected: 4 },
])("with isRoutine $isRoutine, it awaits $expected hashes at once", async (each) => {
  const { host, context } = slowMember([1n, 2n, 3n, 4n, 5n], { sleeps: true });
  const open: number[] = [];
  let count = 0;
  host.transport.call.mockImplementation(async (_to, { kind }) => {
    if (kind !== "hashKv") return { kind };
    open.push((count += 1));
    await setImmediate();
    count -= 1;
    return { kind };
  });
  const question = { revision: 1000, patienceMilliseconds: 30_000, isRoutine: each.isRoutine };
  await comparisonOf(context).compare(question);
  expect(open).toHaveLength(4);
  expect(Math.max(...open)).toBe(each.expected);
});
