/** Tests which numbers the console shows a date for. */
import { expect, test } from "vitest";
import { timestampsIn } from "../../../shared/console/page/values/timestamps.ts";

test("milliseconds count anywhere, and seconds only in a field that is named like a time", () => {
  const value = { a: { seen: 17e11 }, paidAt: 17e8, bytes: 17e8, updates: 17e8, at: 5, id: 1e18 };
  const found = timestampsIn(JSON.stringify(value));
  expect(found.map(({ field, date }) => `${field} ${date.toISOString()}`)).toEqual([
    "seen 2023-11-14T22:13:20.000Z",
    "paidAt 2023-11-14T22:13:20.000Z",
  ]);
  expect(timestampsIn("1700000000000")).toMatchObject([{ field: "" }]);
  expect(timestampsIn('{"at": 1700000000000')).toEqual([]);
});
