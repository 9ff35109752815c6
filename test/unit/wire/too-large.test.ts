/** The error of a response that is too large, as it travels on the link. */
import { expect, test } from "vitest";
import { encodeFailure, failureOf } from "../../../shared/wire/link-values.ts";

test("is sent without its code, by which older clients know it, and arrives with it", () => {
  const failure = {
    status: "outOfRange",
    message: "",
    code: "responseTooLarge",
    outcome: "none",
    retryable: false,
  } as const;
  expect(encodeFailure(failure)).toEqual(["outOfRange", "", null, false, false]);
  expect(failureOf(encodeFailure(failure))).toEqual(failure);
});
