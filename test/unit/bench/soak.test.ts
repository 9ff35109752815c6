/** The verdicts of a soak run on made-up records, and the checks that each of its clients makes. */
import { describe, expect, onTestFinished, test, vi } from "vitest";
import { openResident } from "../../bench/soak/load/resident.ts";
import type { Session, SessionOptions } from "../../bench/soak/load/session.ts";
import { readOptions } from "../../bench/soak/options.ts";
import { plotOf } from "../../bench/soak/plot.ts";
import type { Gauges, Sample, Timed } from "../../bench/soak/record.ts";
import { GAUGES, MIB, verdictsOf } from "../../bench/soak/verdicts.ts";

const FLAT: Gauges = {
  heapBytes: 100 * MIB,
  residentBytes: 100 * MIB,
  storageBytes: 100 * MIB,
  descriptors: 100,
  cpuSeconds: 0,
};

/** Returns the record of an hour, with a sample each minute. The calm half begins at minute 30. */
function hourWith(change: (minute: number) => Partial<Sample>): Timed[] {
  const { size } = readOptions(["--soak=edge", "--clients=10"]);
  const samples = Array.from({ length: 60 }, (_, minute): Timed => ({
    type: "sample",
    seconds: minute * 60,
    processes: { m1: FLAT },
    connected: 10,
    calls: 1000,
    failures: {},
    p50Milliseconds: 2,
    p99Milliseconds: 20,
    ...change(minute),
  }));
  return [
    { type: "start", seconds: 0, kind: "edge", size, machine: "" },
    ...samples.slice(0, 30),
    { type: "calm", seconds: 1800 },
    ...samples.slice(30),
    { type: "audit", seconds: 3600 },
    { type: "end", seconds: 3700 },
  ];
}

function hourOf(field: keyof Gauges, valueAt: (minute: number) => number): Timed[] {
  return hourWith((minute) => ({ processes: { m1: { ...FLAT, [field]: valueAt(minute) } } }));
}

function failuresOf(record: readonly Timed[]): string[] {
  return verdictsOf(record).flatMap(({ name, isOk }) => (isOk ? [] : name));
}

describe("growth", () => {
  test.each(GAUGES)("a steady rise of $field fails", ({ field, title, unit }) => {
    expect(failuresOf(hourOf(field, (minute) => (100 + 4 * minute) * unit))).toEqual([
      `m1, ${title}`,
    ]);
  });

  test.each([
    { field: "heapBytes", other: (minute: number) => 200 - minute, failures: 0 },
    { field: "heapBytes", other: () => 200, failures: 1 },
    { field: "storageBytes", other: () => 200, failures: 0 },
    { field: "storageBytes", other: () => 100, failures: 1 },
  ])(
    "a member's $field fails only with the cluster's ($failures)",
    ({ field, other, failures }) => {
      const member = (mebibytes: number) => ({ ...FLAT, [field]: mebibytes * MIB });
      const record = hourWith((minute) => ({
        processes: { m1: member(100 + minute), m2: member(other(minute)) },
      }));
      expect(failuresOf(record)).toHaveLength(failures);
    },
  );

  test("a leak of 12 MiB an hour fails beneath much larger spikes", () => {
    const record = hourOf("heapBytes", (minute) => (100 + minute / 5 + (minute % 2) * 50) * MIB);
    expect(failuresOf(record)).toEqual(["m1, heap after GC, MiB"]);
  });

  test.each<[string, (minute: number) => number]>([
    ["a sawtooth", (minute) => 20 * (minute % 5)],
    ["a single step", (minute) => (minute < 45 ? 0 : 50)],
    ["a cache that fills up", (minute) => 3 * Math.min(minute, 44)],
  ])("%s passes", (_name, added) => {
    expect(failuresOf(hourOf("heapBytes", (minute) => (100 + added(minute)) * MIB))).toEqual([]);
  });
});

describe("a flat run", () => {
  test("fails if a process doesn't come back", () => {
    expect(failuresOf(hourWith((minute) => (minute > 20 ? { processes: {} } : {})))).toEqual([
      "m1",
    ]);
  });

  test("fails if its clients don't stay connected", () => {
    expect(failuresOf(hourWith((minute) => ({ connected: minute < 40 ? 10 : 5 })))).toEqual([
      "connected",
    ]);
  });

  test("may fail calls only during the faults", () => {
    const failingAt = (when: number): Timed[] =>
      hourWith((minute) => (minute === when ? { failures: { unavailable: 100 } } : {}));
    expect(failuresOf(failingAt(10))).toEqual([]);
    expect(failuresOf(failingAt(50))).toEqual(["calls without faults"]);
    expect(failuresOf(hourWith(() => ({ calls: 0 })))).toEqual(["calls without faults"]);
  });

  test("fails on a recorded violation, and if it was cut short", () => {
    const record = hourWith(() => ({}));
    const violation: Timed = {
      type: "verdict",
      seconds: 1,
      name: "clients",
      isOk: false,
      text: "",
    };
    expect(failuresOf([violation, ...record])).toEqual(["clients"]);
    expect(failuresOf(record.slice(0, -1))).toEqual(["record"]);
  });

  test("is plotted without the samples that it lacks", () => {
    const plot = plotOf([
      hourWith((minute) => (minute === 9 ? { processes: {}, p99Milliseconds: undefined } : {})),
    ]);
    expect(plot).toContain("<polyline");
    expect(plot).not.toMatch(/NaN|Infinity/);
  });
});

describe("a client", () => {
  async function opened() {
    const violations: string[] = [];
    const session = {
      putOwnKey: () => Promise.resolve(),
      leave: () => Promise.resolve(),
    } as Session;
    const open = vi.fn((_options: SessionOptions) => Promise.resolve(session));
    const resident = await openResident({ open }, "", (text) => violations.push(text));
    return { resident, violations, store: open.mock.calls[0]?.[0] as SessionOptions };
  }

  test.each([1, 3])("reports version %i after version 1", async (version) => {
    const { store, violations } = await opened();
    store.onVersion(1);
    expect(violations).toEqual([]);
    store.onVersion(version);
    expect(violations).toEqual(["a watch skipped or repeated an event"]);
  });

  test("reports an event that never comes", async () => {
    vi.useFakeTimers();
    onTestFinished(() => void vi.useRealTimers());
    const { resident, violations } = await opened();
    await Promise.all([resident.echo(), vi.runAllTimersAsync()]);
    expect(violations).toEqual(["a watch didn't deliver an event"]);
  });

  test.each([false, true])(
    "reports a lost lease unless it has left (left: %s)",
    async (hasLeft) => {
      const { resident, store, violations } = await opened();
      if (hasLeft) await resident.leave();
      store.onLoss("lease", "expired");
      expect(violations).toEqual(hasLeft ? [] : ["a client lost its lease: expired"]);
    },
  );
});
