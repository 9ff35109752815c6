/** The messages of rejected requests: which limit was exceeded, and what to do. */
import { afterAll, beforeAll, describe, expect, test } from "vitest";
import { errorText, rpcError } from "../../../../shared/api/errors.ts";
import type { TableCode } from "../../../../shared/api/errors.ts";
import { LimitError } from "../../../../shared/api/limit-error.ts";
import { RpcError, put } from "../../../../shared/sdk/client/index.ts";
import type { Store } from "../../../../shared/sdk/client/index.ts";
import { linkFailure } from "../../../../shared/peer/link/link-calls.ts";
import { startTestCluster } from "../../../../shared/sdk/testing/index.ts";
import type { TestCluster } from "../../../../shared/sdk/testing/index.ts";
import { useVirtualTime } from "../../../support/virtual-time.ts";

useVirtualTime();

let cluster: TestCluster;
let store: Store<string>;

beforeAll(async () => {
  cluster = await startTestCluster();
  store = cluster.connect();
});
afterAll(() => cluster.stop());

const puts = (count: number) => Array.from({ length: count }, (_, n) => put(`k${n}`, "v"));

describe("a refusal by the cluster", () => {
  test.each<readonly [TableCode, string, () => Promise<unknown>]>([
    ["requestTooLarge", "--max-request-bytes", () => store.put("k", "x".repeat(2_000_000))],
    ["tooManyOps", "the limit is 128", () => store.txn({ do: puts(129) })],
    ["tooManyOps", "or raise --max-txn-ops", () => store.txn({ do: puts(129) })],
    ["duplicateKey", "writes each key once", () => store.txn({ do: [...puts(1), ...puts(1)] })],
    ["leaseTtlTooLarge", "at most 9000000000 seconds", () => store.lease(9_000_000_001)],
  ])("%s: etcd's text, then %j", async (code, more, call) => {
    const error: unknown = await call().catch((refusal: unknown) => refusal);
    expect(error).toBeInstanceOf(RpcError);
    expect(error).toMatchObject({ code, outcome: "none", retryable: false });
    const { message } = error as RpcError;
    expect(message.startsWith(`${errorText(code)}: `)).toBe(true);
    expect(message).toContain(more);
  });

  test("a full store names its quota and the remedy; gRPC clients see only etcd's text", () => {
    const error = new LimitError("noSpace", "the quota is 100 bytes: delete keys");
    expect(error.message).toBe(errorText("noSpace"));
    expect(linkFailure(error, true).message).toBe(
      `${errorText("noSpace")}: the quota is 100 bytes: delete keys`,
    );
    expect(linkFailure(rpcError("noSpace"), true).message).toContain("disarm the alarm");
  });
});
