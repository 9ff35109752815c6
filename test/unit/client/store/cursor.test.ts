/** A cursor that carries a count is also an exact position for a release that knows of no counts. */
import * as fc from "fast-check";
import { expect, test } from "vitest";
import { compareBytes } from "../../../../shared/base/bytes.ts";
import { countIn, cutPage, decodeCursor } from "../../../../shared/sdk/client/data/cursor.ts";

/** Keys of zeros and ones often extend each other, which leaves little room between them. */
const key = fc.uint8Array({ min: 0, max: 1, minLength: 1, maxLength: 4 });
const twoKeys = fc.uniqueArray(key, { minLength: 2, maxLength: 2, selector: String });

test("a cursor has the released form, and lies between its page and the next key", async () => {
  const counts = new Set<number | undefined>();
  const property = fc.property(twoKeys, fc.boolean(), (keys, reverse) => {
    const ascending = keys.toSorted(compareBytes);
    const entries = (reverse ? ascending.toReversed() : ascending).map((keyBytes) => ({
      keyBytes,
    }));
    const listing = { range: { prefix: "" }, reverse, revision: 7, limit: 1, count: 20_000 };
    const page = cutPage({ entries, more: true }, listing);
    expect(page.entries).toEqual(entries.slice(0, 1));
    expect(page.cursor).toMatch(/^0?7\.[\w-]*$/);
    const cursor = decodeCursor(page.cursor ?? "");
    expect(ascending.map((each) => compareBytes(each, cursor.place) < 0)).toEqual([true, false]);
    counts.add(countIn(cursor, listing));
  });
  await fc.assert(property, { numRuns: 1000 });
  expect(counts).toEqual(new Set([19_999, undefined]));
});
