/**
 * A regional relay's core under random writes, fragments, compactions, full sinks and broken or held
 * connections. Its watchers and gets are compared with the history that the test has written.
 *
 * @module-tag slow
 */
import { expect, test } from "vitest";
import { textOf, utf8 } from "../../../shared/base/bytes.ts";
import { Prng } from "../../../shared/base/prng.ts";
import { ScriptedCluster } from "../../support/peers/scripted-cluster.ts";
import { DrivenWindow, Watcher } from "./driven-window.ts";

const KEYS = ["a1", "a2", "a3", "a4", "b1", "b2", "c"];
const SEEDS = Array.from({ length: 25 }, (_, at) => at + 1);
const STEPS = 250;

interface Change {
  readonly key: string;
  readonly revision: number;
  /** Undefined for a delete. */
  readonly value: string | undefined;
  readonly previous: string | undefined;
}

interface Asked {
  readonly watcher: Watcher;
  readonly prefix: string;
  readonly startRevision: number;
  readonly previousKv: boolean;
  /** The store's revision when it began. */
  readonly began: number;
}

test.for(SEEDS)("watchers and gets see the one history (seed %i)", async (seed) => {
  const prng = new Prng(seed);
  const cluster = new ScriptedCluster();
  const history: Change[] = [];
  const compactions = new Set<number>();
  const watchers: Asked[] = [];
  const valueAt = (key: string, revision: number): string | undefined =>
    history.findLast((each) => each.key === key && each.revision <= revision)?.value;

  function write(): void {
    const keys = prng.chance(0.25) ? KEYS.filter(() => prng.chance(0.7)) : [prng.pick(KEYS)];
    const revision = cluster.store.revision + 1;
    const changes = keys.map((key) => {
      const previous = valueAt(key, revision);
      const value = previous !== undefined && prng.chance(0.2) ? undefined : `v${revision}`;
      return { key, revision, value, previous };
    });
    history.push(...changes);
    cluster.write((txn) => {
      for (const { key, value } of changes) {
        if (value === undefined) txn.delete(utf8(key));
        else txn.put(utf8(key), utf8(value), 0n);
      }
    });
  }

  function watch(): void {
    const [prefix, began] = [prng.pick(["a", "a", "b", "c", "d"]), cluster.store.revision];
    const startRevision = prng.chance(0.3) ? 0 : Math.max(1, began + 3 - prng.below(25));
    const options = { startRevision, previousKv: prng.chance(0.5) };
    watchers.push({ ...options, prefix, began, watcher: new Watcher(relay, prefix, options) });
  }

  function compact(): void {
    const revision = cluster.store.revision - prng.below(30);
    if (revision <= cluster.store.compactRevision) return;
    compactions.add(revision);
    cluster.compact(revision);
  }

  function hold(): void {
    const isFeed = prng.chance(0.5);
    if (cluster.isHeld) return cluster.release();
    cluster.isHeld = true;
    cluster.holds = ({ progressNotify }) => progressNotify === isFeed;
  }

  /** Loses every response after the next few, until the connection breaks. */
  async function cut(): Promise<void> {
    let left = prng.below(6);
    cluster.bend = (response) => ((left -= 1) >= 0 ? [response] : []);
    write();
    await relay.clock.advance(prng.below(150));
    cluster.cut();
    cluster.bend = (response) => [response];
  }

  async function get(): Promise<void> {
    const key = prng.pick(KEYS);
    const atLeastRevision = cluster.store.revision - prng.below(4);
    relay.clock.schedule(100, () => cluster.release());
    const { header, kvs } = await relay.get(key, { atLeastRevision });
    expect(header.revision).toBeGreaterThanOrEqual(atLeastRevision);
    expect(kvs[0] && textOf(kvs[0].value)).toBe(valueAt(key, header.revision));
  }

  for (let count = prng.below(40); count > 0; count -= 1) write();
  if (prng.chance(0.5)) compact();
  const limits = { bytesMax: prng.pick([1500, 4000, 12_000]), backfillRevisions: prng.below(30) };
  const relay = new DrivenWindow(cluster, limits);
  await relay.clock.settle();
  watch();
  const steps: (readonly [weight: number, step: () => unknown])[] = [
    [12, write],
    [4, watch],
    [4, get],
    [5, () => relay.clock.advance(prng.below(150))],
    [4, () => prng.pick(watchers).watcher.allow(prng.pick([1, 1, 2, Infinity]))],
    [2, () => (cluster.fragmentEvents = prng.pick([1, 2, 3, Infinity]))],
    [2, hold],
    [1, cut],
    [1, compact],
  ];
  const weighted = steps.flatMap(([weight, step]) => Array.from({ length: weight }, () => step));
  for (let count = 0; count < STEPS; count += 1) await prng.pick(weighted)();
  cluster.release();
  for (const { watcher } of watchers) watcher.allow(Infinity);
  await relay.clock.advance(4000);

  expect([relay.fatal, cluster.watches]).toEqual([[], 1]);
  for (const { watcher, prefix, startRevision, previousKv, began } of watchers) {
    const { events, createdAt = -1, compactedAt, endedBy } = watcher;
    const from = startRevision || createdAt + 1;
    expect([endedBy, startRevision > 0 || from > began]).toEqual([undefined, true]);
    const changes = history.filter(
      ({ key, revision }) => key.startsWith(prefix) && revision >= from,
    );
    const expected = changes.map(({ key, value, revision, previous }, at) => {
      const plain = `${key}${value === undefined ? "" : `=${value}`}@${revision}`;
      // A compaction at an event's own revision takes its previous value.
      if (compactions.has(revision) && events[at] === plain) return plain;
      return previousKv && previous !== undefined ? `${plain}<${previous}` : plain;
    });
    expect(events).toEqual(compactedAt === undefined ? expected : expected.slice(0, events.length));
    if (compactedAt === undefined) continue;
    expect(compactions).toContain(compactedAt);
    expect(changes[events.length - 1]?.revision ?? from).toBeLessThan(compactedAt);
  }
});
