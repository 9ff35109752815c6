/** The live views that a page can mount, each with the model of what it must show for a state of the store. */
import { LiveFunction, LiveRange, functionsOf } from "../../../../shared/sdk/client/index.ts";
import type { LiveResult } from "../../../../shared/sdk/client/index.ts";
import type { Store } from "../../../../shared/sdk/client/store/store.ts";
import { COLUMNS, CORNERS, type Card, type Release } from "./page-app.ts";

/** The store's values by key. */
export type State = ReadonlyMap<string, string>;

export interface MountedView {
  /** What it shows; undefined while it shows an error. */
  text(): string | undefined;
  subscribe(changed: () => void, failed: (error: unknown) => void): void;
  close(): void;
}

export interface ViewKind {
  readonly name: string;
  mount(store: Store<string>, release: Release): MountedView;
  expected(state: State): string;
}

export const RECORDS = "cards/records/";

/** A note's value is a stamp, which padding may follow. */
export function stampOfNote(value: string): string {
  return value.trimEnd();
}

/** Returns the entries below a prefix in key order, without the prefix. */
export function entriesBelow(state: State, prefix: string): [string, string][] {
  const keys = [...state.keys()].filter((key) => key.startsWith(prefix)).sort();
  return keys.map((key) => [key.slice(prefix.length), state.get(key) as string]);
}

export function cardsIn(state: State): Card[] {
  return entriesBelow(state, RECORDS).map(([, value]) => JSON.parse(value) as Card);
}

function stampsInColumn(state: State, name: string): string {
  const cards = cardsIn(state).filter(({ column }) => column === name);
  return cards.map(({ stamp }) => stamp).join();
}

function apiOf(store: Store<string>) {
  return functionsOf<Release["functions"]>(store);
}

function ofFunction(
  live: Omit<MountedView, "text"> & { current: LiveResult<string> },
): MountedView {
  return {
    text: () => live.current.value,
    subscribe: (changed, failed) => live.subscribe(changed, failed),
    close: () => live.close(),
  };
}

function ofRange<Value>(live: LiveRange<Value>, stampOf: (value: Value) => string): MountedView {
  return {
    text: () => [...live.current.values()].map(({ value }) => stampOf(value)).join(),
    subscribe: (changed, failed) => live.subscribe(changed, failed),
    close: () => live.close(),
  };
}

export const CORNERS_VIEW: ViewKind = {
  name: "corners()",
  mount: (store) => ofFunction(new LiveFunction(apiOf(store).corners)),
  expected: (state) => CORNERS.map((key) => state.get(key)).join(""),
};

export const BOARD_VIEWS: readonly ViewKind[] = [
  ...COLUMNS.map((name): ViewKind => ({
    name: `column(${name})`,
    mount: (store) => ofFunction(new LiveFunction(apiOf(store).column, name)),
    expected: (state) => stampsInColumn(state, name),
  })),
  {
    name: "focused()",
    mount: (store) => ofFunction(new LiveFunction(apiOf(store).focused)),
    expected: (state) =>
      cardsIn(state).find(({ code }) => code === state.get("focus"))?.stamp ?? "",
  },
  {
    name: "sharedFocus()",
    mount: (store) => ofFunction(new LiveFunction(apiOf(store).sharedFocus)),
    expected: (state) => {
      const card = cardsIn(state).find(({ code }) => code === state.get("focus"));
      return `${card?.stamp ?? ""}/${state.get("notes/removal") ?? ""}`;
    },
  },
  {
    name: "the query of todo",
    mount: (store, { cards }) =>
      ofRange(cards.in(store).query("byColumn", { equals: "todo" }).live(), ({ stamp }) => stamp),
    expected: (state) => stampsInColumn(state, "todo"),
  },
  {
    name: "the notes",
    mount: (store) => ofRange(new LiveRange(store, { prefix: "notes/" }), stampOfNote),
    expected: (state) =>
      entriesBelow(state, "notes/")
        .map(([, value]) => stampOfNote(value))
        .join(),
  },
];
