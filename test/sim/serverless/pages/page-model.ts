/**
 * The model of the protocol `pages`. It replays the store's one history, and checks against it:
 *
 * - Order: a page's writes are applied at most once, and in the order in which it made them. One that was
 *   acknowledged is applied, and one that failed with the outcome "none" is not.
 * - Renders: all views of a page show one revision, which never goes back and includes each write that has
 *   resolved. While views may be apart, each still shows a state that existed, and never an older one.
 * - Indexes: at every revision, a ready index has one current copy of each record, and no slug is taken twice.
 */
import type { Catalog } from "../../../../shared/sdk/client/collections/layout.ts";
import type { ObservedEvent } from "../../../../node-runner/cli/commands/diagnostics/consistency/history.ts";
import type { Card } from "./page-app.ts";
import { RECORDS, cardsIn, entriesBelow, stampOfNote } from "./page-views.ts";
import type { State, ViewKind } from "./page-views.ts";

export interface PageCall {
  readonly stamp: string;
  readonly kind: string;
  readonly madeAt: number;
  outcome: "acknowledged" | "failed" | "unknown";
  error?: string;
}

export interface Render {
  readonly at: number;
  readonly shown: ReadonlyMap<ViewKind, string | undefined>;
  /** The stamp of the write that has just resolved, if that is the occasion. */
  readonly resolved: string | undefined;
  readonly mayBeApart: boolean;
}

export interface PageRecord {
  readonly name: string;
  readonly calls: readonly PageCall[];
  readonly renders: readonly Render[];
}

interface Snapshot {
  readonly revision: number;
  readonly state: State;
}

export class PageModel {
  /** The store after each of its changes. */
  readonly #snapshots: Snapshot[] = [{ revision: 1, state: new Map() }];
  /** The revisions that have stored each stamp. */
  readonly #applied = new Map<string, number[]>();
  readonly #expected = new Map<ViewKind, string[]>();

  constructor(history: ReadonlyMap<number, readonly ObservedEvent[]>) {
    for (const [revision, events] of history) {
      const state = new Map(this.state);
      for (const { type, kv } of events) {
        // Only the fillers have no value, and no view shows them.
        if (type === "delete" || kv.value === "") state.delete(kv.key);
        else state.set(kv.key, kv.value);
        const stamp = type === "put" ? stampOf(kv.key, kv.value) : undefined;
        if (stamp) this.#applied.set(stamp, [...(this.#applied.get(stamp) ?? []), revision]);
      }
      this.#snapshots.push({ revision, state });
    }
  }

  /** The store's latest state. */
  get state(): State {
    return (this.#snapshots.at(-1) as Snapshot).state;
  }

  checkCalls({ calls }: PageRecord): void {
    let last = { name: "", revision: 0 };
    for (const { stamp, kind, outcome } of calls) {
      const name = `${stamp} (${kind}, ${outcome})`;
      const revisions = this.#applied.get(stamp) ?? [];
      const allowed = { acknowledged: [1], failed: [0], unknown: [0, 1] }[outcome];
      if (!allowed.includes(revisions.length)) {
        throw new Error(`${name} is applied at [${revisions.join()}]`);
      }
      const [revision] = revisions;
      if (revision === undefined) continue;
      if (revision < last.revision) {
        const older = `the older ${last.name} at ${last.revision}`;
        throw new Error(`out of order: ${name} is applied at ${revision}, and ${older}`);
      }
      last = { name, revision };
    }
  }

  checkRenders({ name, renders }: PageRecord): void {
    /** The lowest revision that the page may show, and that each of its mounted views may. */
    let floor = 1;
    const floors = new Map<ViewKind, number>();
    for (const { at, shown, resolved, mayBeApart } of renders) {
      const texts = [...shown].filter((view): view is [ViewKind, string] => view[1] !== undefined);
      const fail = (fault: string): never => {
        const views = texts.map(
          (view) => `${view[0].name} shows "${view[1]}", as at ${this.#spanOf(view)}`,
        );
        throw new Error(`the render of ${name} at ${at} ms ${fault}: ${views.join("; ")}`);
      };
      for (const kind of floors.keys()) if (shown.get(kind) === undefined) floors.delete(kind);
      for (const view of texts) {
        const revision = this.#firstShowing([view], floors.get(view[0]) ?? 1);
        floors.set(view[0], revision ?? fail("has a view that went back, or never was so"));
      }
      if (mayBeApart || texts.length === 0) continue;
      floor = this.#firstShowing(texts, floor) ?? fail(`shows no one revision from ${floor} on`);
      const [written = 0] = this.#applied.get(resolved ?? "") ?? [];
      if (written <= floor) continue;
      floor = this.#firstShowing(texts, written) ?? fail(`lacks ${resolved}, which has resolved`);
    }
  }

  checkIndexes(): void {
    for (const { revision, state } of this.#snapshots) {
      const records = entriesBelow(state, RECORDS).map(([id, value]) => `${id} ${value}`);
      for (const index of readyIndexes(state)) {
        const entries = entriesBelow(state, `cards/index/${index}/`);
        const copies = entries.map(([key, value]) => `${key.split("#").at(-1)} ${value}`);
        if (copies.sort().join() === records.sort().join()) continue;
        const counts = `${copies.length} entries for ${records.length} records`;
        throw new Error(`at revision ${revision} the ready index ${index} is wrong: ${counts}`);
      }
      const slugs = cardsIn(state).map(({ slug }) => slug);
      const taken = slugs.find((slug, position) => slugs.indexOf(slug) < position);
      if (taken) throw new Error(`at revision ${revision} two cards have the slug ${taken}`);
    }
  }

  /** Returns the first revision from `floor` on at which the store has what all these views show. */
  #firstShowing(views: readonly [ViewKind, string][], floor: number): number | undefined {
    const found = this.#snapshots.find(
      ({ revision }, position) =>
        revision >= floor && views.every(([kind, text]) => this.#textsOf(kind)[position] === text),
    );
    return found?.revision;
  }

  #spanOf([kind, text]: [ViewKind, string]): string {
    const texts = this.#textsOf(kind);
    const ends = [texts.indexOf(text), texts.lastIndexOf(text)];
    return ends.map((position) => this.#snapshots[position]?.revision ?? "none").join(" to ");
  }

  #textsOf(kind: ViewKind): string[] {
    const texts =
      this.#expected.get(kind) ?? this.#snapshots.map(({ state }) => kind.expected(state));
    this.#expected.set(kind, texts);
    return texts;
  }
}

export function readyIndexes(state: State): string[] {
  const { indexes } = JSON.parse(state.get("cards/catalog") ?? '{"indexes":[]}') as Catalog;
  return indexes.filter((index) => index.state === "ready").map(({ name }) => name);
}

function stampOf(key: string, value: string): string | undefined {
  if (key.startsWith(RECORDS)) return (JSON.parse(value) as Card).stamp;
  return key.startsWith("notes/") || key === "j/z" ? stampOfNote(value) : undefined;
}
