/** Tests the fields of the console's form for a quota. */
import * as fc from "fast-check";
import { expect, test } from "vitest";
import { fromFields, toFields } from "../../../shared/console/page/quotas/quota-form.ts";

test("unedited limits are saved unchanged", async () => {
  const amount = fc.oneof(
    fc.constant(undefined),
    fc.constant(0),
    fc.maxSafeNat(),
    fc.nat().map((n) => n * 2 ** 20),
  );
  await fc.assert(
    fc.property(amount, amount, (bytesMax, keysMax) => {
      expect(fromFields(toFields({ bytesMax, keysMax }))).toEqual({ bytesMax, keysMax });
    }),
  );
  expect(toFields({ bytesMax: 3 * 2 ** 30 })).toEqual({ size: "3", unit: "GiB", keys: "" });
});

test("a size may have a fraction, and what isn't a number is rejected and not taken as no limit", () => {
  expect(fromFields({ size: " 1.5 ", unit: "KiB", keys: "" })).toEqual({ bytesMax: 1536 });
  for (const size of ["1,5", "-1", "10MB", "1e3"]) {
    expect(() => fromFields({ size, unit: "MiB", keys: "" })).toThrow("the size must be a number");
  }
  expect(() => fromFields({ size: "", unit: "MiB", keys: "5,000" })).toThrow("a whole number");
});
