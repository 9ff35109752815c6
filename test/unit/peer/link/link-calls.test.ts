/** The outcome that a link reports for an error whose source can't tell a read from a write. */
import { expect, test } from "vitest";
import { rpcError } from "../../../../shared/api/errors.ts";
import { linkFailure } from "../../../../shared/peer/link/link-calls.ts";
import { decodeReplyBatch } from "../../../../shared/wire/link-codec.ts";
import { byeOf } from "../../../../worker/auth/link-guard.ts";
import { refusalResponse } from "../../../../worker/upstream/named-stores/not-ready.ts";

const STOPPED = rpcError("stopped", { outcome: "unknown" });
const UNKNOWN = { code: "stopped", outcome: "unknown", retryable: false };

test("a read has had no effect, and may be retried", () => {
  const retryable = { code: "stopped", outcome: "none", retryable: true };
  expect(linkFailure(STOPPED, false)).toMatchObject(retryable);
});

test("a write's outcome stays unknown", () => {
  expect(linkFailure(STOPPED, true)).toMatchObject(UNKNOWN);
});

test("the outcome of an edge's bye stays unknown, because it may end a write", async () => {
  const batch = new Uint8Array(await refusalResponse(undefined, STOPPED).arrayBuffer());
  expect(decodeReplyBatch(batch)).toMatchObject([{ kind: "bye", failure: UNKNOWN }]);
  expect(byeOf(STOPPED).failure).toMatchObject(UNKNOWN);
});
