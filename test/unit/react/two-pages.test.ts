/**
 * Two users edit one board without awaiting anything, through outages and deploys. Every render must
 * equal the store at one revision, a call must be on the page when it resolves, and each user's
 * actions must apply in order. `SEED=7 npx vitest run two-pages` replays a run, and `SEEDS` runs more.
 *
 * @module-tag slow
 */
import { Window } from "happy-dom";
import { createElement, useState } from "react";
import { flushSync } from "react-dom";
import { expect, test } from "vitest";
import { Prng } from "../../../shared/base/prng.ts";
import { pause } from "../../../shared/base/time/timers.ts";
import {
  atomically,
  collection,
  defineFunctions,
  functionsOf,
  json,
} from "../../../shared/sdk/client/index.ts";
import type { Store } from "../../../shared/sdk/client/index.ts";
import { useLive, useLiveValue } from "../../../shared/sdk/react/index.ts";
import type { TestCluster } from "../../../shared/sdk/testing/index.ts";
import { inVirtualTime, PageNetwork } from "../../support/clients/page-network.ts";

const window = new Window();
// React looks for a DOM when it is loaded. It also makes the clients ordered.
Object.assign(globalThis, { window, document: window.document });
const { createRoot } = await import("react-dom/client");

/** The seeds are fixed, because a rare series of split votes outlasts the wait for a view that lags. */
const FIRST_SEED = Number(process.env["SEED"] ?? 310);
const SEEDS = Number(process.env["SEEDS"] ?? (process.env["SEED"] ? 1 : 12));
const ACTIONS = 25;

interface Card {
  readonly column: "todo" | "done";
  readonly rank: number;
}

const cards = collection("cards/", {
  codec: json<Card>(),
  indexes: { byColumn: ({ column, rank }) => [column, rank] },
});

/** Each action also writes its number to its user's key, so a render tells which actions it has. */
const functions = defineFunctions({
  async save(tx, user: string, action: number, id: string, card: Card | null) {
    await (card === null ? cards.in(tx).delete(id) : cards.in(tx).put(id, card));
    tx.put(user, `${action}`);
  },
});

type Column = readonly (readonly [id: string, card: Card])[];

interface Render {
  readonly actions: Readonly<Record<string, string>>;
  readonly todo: Column;
  readonly more: boolean;
  readonly done: Column;
  readonly isLoading: boolean;
}

class Page {
  readonly network: PageNetwork;
  readonly renders: Render[] = [];
  /** The user's own cards after the last action. */
  readonly expected = new Map<string, Card>();
  readonly #user: string;
  readonly #prng: Prng;
  readonly #store: Store<string>;
  readonly #root = createRoot(window.document.createElement("div"));
  #showMore = (): void => undefined;

  constructor(cluster: TestCluster, user: string, prng: Prng) {
    this.#user = user;
    this.#prng = prng;
    this.network = new PageNetwork(cluster);
    this.network.oneWayMilliseconds = prng.pick([1, 20, 80]);
    this.network.isOldRelease = prng.chance(0.3);
    const transport = prng.chance(0.25) ? "post" : "socket";
    this.#store = this.network.connect({ transport, timeoutMilliseconds: 60_000 });
    flushSync(() => this.#root.render(createElement(this.#Board, null)));
  }

  readonly #Board = (): null => {
    const [limit, setLimit] = useState(1);
    this.#showMore = () => flushSync(() => setLimit(limit + 1));
    const records = cards.in(this.#store);
    const todo = useLive(records.query("byColumn", { equals: "todo", limit }));
    const done = useLive(records.query("byColumn", { equals: "done", reverse: true }));
    const ada = useLiveValue(this.#store, "ada", "0");
    const bob = useLiveValue(this.#store, "bob", "0");
    this.renders.push({
      actions: { ada: ada.value, bob: bob.value },
      todo: [...todo.entries].map(([id, { value }]) => [id, value]),
      more: todo.more,
      done: [...done.entries].map(([id, { value }]) => [id, value]),
      isLoading: [todo, done, ada, bob].some(({ isLoading }) => isLoading),
    });
    return null;
  };

  /** Returns the actions that were not on the page when their calls resolved. */
  async play(): Promise<number[]> {
    const prng = this.#prng;
    const calls: Promise<number[]>[] = [];
    const shown = (): number => Number(this.renders.at(-1)?.actions[this.#user]);
    for (let action = 1; action <= ACTIONS; action += 1) {
      calls.push(this.#act(action).then(() => (shown() >= action ? [] : [action])));
      if (prng.chance(0.1)) this.#showMore();
      if (prng.chance(0.7)) await pause(prng.below(prng.pick([30, 600])));
      if (prng.chance(0.08)) this.network.fail(prng.pick([0, 300, 3000]));
    }
    return (await Promise.all(calls)).flat();
  }

  #act(action: number): Promise<unknown> {
    const prng = this.#prng;
    const user = this.#user;
    if (prng.chance(0.1)) return this.#store.put(user, `${action}`);
    if (prng.chance(0.1)) return this.#store.update(user, (last = "0") => `${Number(last) + 1}`);
    const api = functionsOf<typeof functions>(this.#store);
    const id = `${user}${prng.below(5)}`;
    if (prng.chance(0.25)) {
      this.expected.delete(id);
      return api.save(user, action, id, null);
    }
    const card: Card = { column: prng.pick(["todo", "todo", "done"]), rank: prng.below(9) };
    this.expected.set(id, card);
    if (prng.chance(0.6)) return api.save(user, action, id, card);
    return atomically(this.#store, async (tx) => {
      await cards.in(tx).put(id, card);
      tx.put(user, `${action}`);
    });
  }

  close(): void {
    flushSync(() => this.#root.unmount());
    this.#store.close();
  }
}

/** Returns the board at each revision, from the records and without their index. */
async function historyOf(store: Store<string>) {
  const { revision: last } = await store.list("ada");
  const records = store.namespace("cards/records/").as(json<Card>());
  const history = [];
  for (let revision = 1; revision <= last; revision += 1) {
    const [ada, bob] = await store.getMany(["ada", "bob"], { revision });
    const { entries } = await records.list({ all: true }, { revision });
    const all: Column = entries.map(({ key, value }) => [key, value]);
    const actions = { ada: ada?.value ?? "0", bob: bob?.value ?? "0" };
    history.push({ actions, all: all.toSorted(([, a], [, b]) => a.rank - b.rank) });
  }
  return history;
}

async function deploy(cluster: TestCluster, prng: Prng): Promise<void> {
  for (let left = prng.below(3); left > 0; left -= 1) {
    await pause(prng.below(3000));
    const member = prng.pick(cluster.members);
    member.kill();
    await pause(prng.below(500));
    member.start();
  }
}

async function run(cluster: TestCluster, seed: number): Promise<void> {
  const prng = new Prng(seed);
  const pages = ["ada", "bob"].map((user) => new Page(cluster, user, prng));
  const deploying = deploy(cluster, prng);
  const unshown = await Promise.all(pages.map((page) => page.play()));
  await deploying;
  await pause(8000);
  for (const page of pages) page.close();

  const history = await historyOf(cluster.connect());
  // Each revision is the next action of one user.
  const totals = history.map(({ actions }) => Number(actions.ada) + Number(actions.bob));
  expect(totals).toEqual(Array.from({ length: 2 * ACTIONS + 1 }, (_, total) => total));
  expect(new Map(history.at(-1)?.all)).toEqual(
    new Map(pages.flatMap((page) => [...page.expected])),
  );
  for (const { renders } of pages) {
    let position = 0;
    for (const render of renders.slice(renders.findIndex(({ isLoading }) => !isLoading))) {
      position = Math.max(position, Number(render.actions["ada"]) + Number(render.actions["bob"]));
      const { actions, all = [] } = history[position] ?? {};
      const todo = all.filter(([, { column }]) => column === "todo");
      const done = all.filter(([, { column }]) => column === "done").toReversed();
      const first = todo.slice(0, Math.max(1, render.todo.length));
      const more = first.length < todo.length;
      expect(render).toEqual({ actions, todo: first, more, done, isLoading: false });
    }
    expect(position).toBe(2 * ACTIONS);
  }
  expect(unshown).toEqual([[], []]);
}

test.each(Array.from({ length: SEEDS }, (_, offset) => FIRST_SEED + offset))(
  "two pages show the store, and end with their users' last actions (SEED=%i)",
  (seed) =>
    inVirtualTime((cluster) => run(cluster, seed), {
      seed,
      functions,
      members: seed % 3 === 0 ? 3 : 1,
    }),
);
