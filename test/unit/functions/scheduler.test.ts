/** The order and the limits of the scheduler of function runs. */
import * as fc from "fast-check";
import { expect, test } from "vitest";
import { RUNS_BYTES_MAX, RUN_BYTES_MAX, Scheduler } from "../../../shared/functions/scheduler.ts";
import type { CallToAdmit, Ticket } from "../../../shared/functions/scheduler.ts";

const KIB = 1024;
const MIB = 1024 * KIB;

function admit(scheduler: Scheduler, call: Partial<CallToAdmit> = {}): Ticket {
  const usual = { caller: "ada", isLive: false, argumentBytes: 2, timeoutMilliseconds: 10_000 };
  return scheduler.admit({ ...usual, arrivedAt: 1000, ...call });
}

function start(scheduler: Scheduler, bytes: number, call: Partial<CallToAdmit> = {}): Ticket {
  const ticket = admit(scheduler, call);
  void scheduler.reserve(ticket, bytes);
  return ticket;
}

const isRunning = ({ standing }: Ticket): boolean => standing.kind === "running";

/** Ends the running run again and again, and returns the names in the order in which they have run. */
function order(scheduler: Scheduler, tickets: Record<string, Ticket>): string[] {
  return Object.keys(tickets).map(() => {
    const running = Object.entries(tickets).filter(([, ticket]) => isRunning(ticket));
    expect(running).toHaveLength(1);
    const [name, ticket] = running[0] as [string, Ticket];
    scheduler.leave(ticket);
    return name;
  });
}

test("callers take turns with their oldest runs, and live runs come last", () => {
  const scheduler = new Scheduler();
  const large = (call: Partial<CallToAdmit>) => start(scheduler, RUN_BYTES_MAX, call);
  const first = large({ caller: "first" });
  const restarted = admit(scheduler);
  const waiting = {
    viewer: large({ caller: "viewer", isLive: true }),
    ada2: large({}),
    ada3: large({}),
    bob: large({ caller: "bob" }),
  };
  void scheduler.reserve(restarted, RUN_BYTES_MAX);
  expect(order(scheduler, { first, restarted, ...waiting })).toEqual([
    "first",
    "restarted",
    "bob",
    "ada2",
    "ada3",
    "viewer",
  ]);
});

test("smaller runs don't overtake a large one that waits, but small ones have their own pool", () => {
  const scheduler = new Scheduler();
  const medium = start(scheduler, 2 * MIB, { caller: "bob" });
  const large = start(scheduler, RUN_BYTES_MAX);
  const later = start(scheduler, 2 * MIB, { caller: "cy" });
  const small = start(scheduler, 20 * KIB, { caller: "cy" });
  expect([large, later, small].map(isRunning)).toEqual([false, false, true]);
  expect(scheduler.resize(small, 2 * MIB)).toBe(false);
  scheduler.borrow(small, MIB);
  expect(small.bytes).toBe(20 * KIB);
  scheduler.leave(medium);
  expect([large, later].map(isRunning)).toEqual([true, false]);
});

test.for([
  ["calls", { argumentBytes: 2 }, 1600, /share 2000 calls/],
  ["arguments", { argumentBytes: MIB }, 6, /share 8388608 bytes of arguments/],
  ["live runs", { isLive: true }, 800, /share 2000 calls/],
] as const)("one caller's %s leave room for another's", ([, call, count, limit]) => {
  const scheduler = new Scheduler();
  for (let admitted = 0; admitted < count; admitted += 1) admit(scheduler, call);
  expect(() => admit(scheduler, call)).toThrow(limit);
  expect(isRunning(start(scheduler, 20 * KIB, { ...call, caller: "bob" }))).toBe(true);
});

test.for([20 * KIB, 3 * MIB])("one caller's runs of %i bytes leave room for another's", (bytes) => {
  const scheduler = new Scheduler();
  const greedy = Array.from({ length: 1000 }, () => start(scheduler, bytes));
  expect(greedy.every(isRunning)).toBe(false);
  for (const ticket of greedy) scheduler.resize(ticket, 1.1 * bytes);
  expect(isRunning(start(scheduler, bytes, { caller: "bob" }))).toBe(true);
});

test("what the calls of an ended request hold is free again after their timeout", async () => {
  const scheduler = new Scheduler();
  const lost = start(scheduler, RUN_BYTES_MAX);
  start(scheduler, RUN_BYTES_MAX);
  const next = admit(scheduler, { arrivedAt: 9000 });
  const started = scheduler.reserve(next, 2 * MIB);
  scheduler.forgetExpired(11_000);
  expect(isRunning(next)).toBe(false);
  scheduler.forgetExpired(11_500);
  await started;
  // A request that was only slow must not release its memory a second time.
  expect(scheduler.resize(lost, KIB)).toBe(false);
  scheduler.leave(lost);
  expect(scheduler.reservedBytes).toBe(2 * MIB);
});

test("no sequence of runs exceeds the budget, and all get their turn", async () => {
  const bytes = fc.nat(100).map((step) => Math.floor(RUN_BYTES_MAX ** (1 - step / 200)));
  const step = fc.record({
    kind: fc.constantFrom("start", "start", "resize", "borrow", "restart", "leave"),
    caller: fc.constantFrom("ada", "bob", "cy"),
    isLive: fc.boolean(),
    pick: fc.nat(),
    bytes,
  });
  const property = fc.property(fc.array(step, { maxLength: 200, size: "max" }), (steps) => {
    const scheduler = new Scheduler();
    const tickets = new Set<Ticket>();
    const leave = (ticket: Ticket): void => {
      tickets.delete(ticket);
      scheduler.leave(ticket);
    };
    for (const { kind, pick, bytes, ...call } of steps) {
      const ticket = [...tickets][pick % tickets.size];
      if (kind === "start" || ticket === undefined) tickets.add(start(scheduler, bytes, call));
      else if (kind === "resize") scheduler.resize(ticket, bytes);
      else if (kind === "borrow") scheduler.borrow(ticket, bytes);
      else if (kind === "leave") leave(ticket);
      else {
        scheduler.release(ticket);
        void scheduler.reserve(ticket, bytes);
      }
      const held = [...tickets].filter(isRunning).reduce((sum, each) => sum + each.bytes, 0);
      expect(scheduler.reservedBytes).toBe(held);
      expect(held).toBeLessThanOrEqual(RUNS_BYTES_MAX);
    }
    for (let left = tickets.size; left > 0; left -= 1) {
      const running = [...tickets].find(isRunning);
      expect(running).toBeDefined();
      leave(running as Ticket);
    }
    expect(scheduler.reservedBytes).toBe(0);
  });
  await fc.assert(property, { numRuns: 50 });
});
