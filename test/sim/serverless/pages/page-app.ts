/**
 * The app of the protocol `pages`, in its releases: a board of cards, with notes beside it. Each write of
 * a page stores a stamp, such as "page1.17", so that the store's history tells whose call it was.
 */
import {
  collection,
  defineFunction,
  defineFunctions,
} from "../../../../shared/sdk/client/index.ts";
import { json } from "../../../../shared/sdk/client/index.ts";
import type { FunctionTx, SharedTx } from "../../../../shared/sdk/client/index.ts";

export interface Card {
  readonly column: string;
  /** Unique among the cards. */
  readonly slug: string;
  /** The card's ID. */
  readonly code: string;
  readonly stamp: string;
}

export const COLUMNS = ["todo", "done"];
export const CARD_IDS = ["1", "2", "3", "4"];
export const SLUGS = ["A", "B", "C", "D", "E", "F"];
/** With these, a build takes more than one step of 30 records. Their IDs follow the other cards'. */
const ARCHIVED_CARDS = 32;
/** A live function has eight watches. So one that reads these keys also watches what lies between the last two. */
export const CORNERS = "c d e f g h i"
  .split(" ")
  .map((name) => `${name}.corner`)
  .concat("j/a", "j/z");
/** More changes than a live function remembers. */
const FILLERS = 1001;

/** The key of a card in each index, for the releases after the first that have the index. */
export const INDEX_KEYS = {
  byColumn: (card: Card): string => card.column,
  bySlug: (card: Card): string => card.slug.toLowerCase(),
  byStamp: (card: Card): string => card.stamp,
  byCode: (card: Card): string => card.code,
};

/** Returns a release. The second adds a plain index and changes a unique one. The third adds a unique one. */
export function releaseOf(number: 1 | 2 | 3) {
  const { byColumn, byStamp, byCode } = INDEX_KEYS;
  const bySlug = number === 1 ? (card: Card): string => card.slug : INDEX_KEYS.bySlug;
  const added: object = {
    ...(number >= 2 && { byStamp }),
    ...(number >= 3 && { byCode: { key: byCode, unique: true } }),
  };
  const cards = collection("cards/", {
    codec: json<Card>(),
    indexes: {
      byColumn,
      bySlug: { key: bySlug, unique: true },
      ...added,
    },
  });
  async function stampAndRemoval(tx: SharedTx, id: string): Promise<string> {
    const card = id === "" ? undefined : await cards.in(tx).get(id);
    return `${card?.stamp ?? ""}/${(await tx.get("notes/removal")) ?? ""}`;
  }
  const functions = defineFunctions({
    cards,
    shelves: cards.inEach("shelf/*/"),
    async archive(tx: FunctionTx): Promise<void> {
      for (let count = 0; count < ARCHIVED_CARDS; count += 1) {
        const code = `old${count}`;
        await cards.in(tx).put(code, { column: "archive", slug: code, code, stamp: "" });
      }
    },
    /** Saves a card, and gives it the focus. */
    async save(tx: FunctionTx, card: Card): Promise<void> {
      await cards.in(tx).put(card.code, card);
      tx.put("focus", card.code);
    },
    async remove(tx: FunctionTx, id: string, stamp: string): Promise<void> {
      await cards.in(tx).delete(id);
      tx.put("notes/removal", stamp);
    },
    /** Changes a corner, after many keys that nobody reads. */
    fill(tx: FunctionTx, stamp: string): void {
      for (let count = 0; count < FILLERS; count += 1) tx.put(`j/m${count}`, "");
      tx.put("j/z", stamp);
    },
    column: defineFunction({
      readOnly: true,
      async run(tx: FunctionTx, name: string): Promise<string> {
        const { entries } = await cards.in(tx).query("byColumn", { equals: name }).list();
        return entries.map(({ value }) => value.stamp).join();
      },
    }),
    /** It reads other keys whenever the focus moves. */
    focused: defineFunction({
      readOnly: true,
      async run(tx: FunctionTx): Promise<string> {
        const id = await tx.get("focus");
        const card = id === undefined ? undefined : await cards.in(tx).get(id);
        return card?.stamp ?? "";
      },
    }),
    /** Its check reads the focus, which a save changes together with what the shared part reads. */
    sharedFocus: defineFunction({
      readOnly: true,
      async run(tx: FunctionTx): Promise<string> {
        const id = await tx.get("focus");
        return tx.share(stampAndRemoval, id ?? "");
      },
    }),
    corners: defineFunction({
      readOnly: true,
      async run(tx: FunctionTx): Promise<string> {
        const values = await Promise.all(CORNERS.map((key) => tx.get(key)));
        return values.join("");
      },
    }),
  });
  return { number, cards, functions };
}

export type Release = ReturnType<typeof releaseOf>;
