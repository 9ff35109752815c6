/** An index build whose requests exceed a rate limit, or that meets an invalid record. */
import { expect, test, vi } from "vitest";
import { RpcError } from "../../../../shared/api/errors.ts";
import { collection, json } from "../../../../shared/sdk/client/index.ts";
import type { TestCluster } from "../../../../shared/sdk/testing/index.ts";
import { inVirtualTime } from "../../../support/clients/page-network.ts";

const codec = json<{ age: number }>();
const OLD = collection("users/", { codec, indexes: {} });
const NEW = collection("users/", { codec, indexes: { byAge: { fields: ["age"] } } });
const LIMITED = new RpcError("resourceExhausted", "too many requests", { code: "rateLimited" });

/** Builds an index over 40 records. After the first batch, the member refuses this many transactions. */
async function limitedBuild(cluster: TestCluster, refusals: number): Promise<unknown> {
  const store = cluster.connect();
  for (let age = 0; age < 40; age += 1) await OLD.in(store).put(`${age}`, { age });
  const txn = vi.spyOn(cluster.member(0).services.kv, "txn");
  const onProgress = vi.fn().mockImplementationOnce(() => {
    for (let count = 0; count < refusals; count += 1) txn.mockRejectedValueOnce(LIMITED);
  });
  return NEW.in(store).build({ onProgress });
}

test("a build outlasts five refusals in a row, as in 0.4.0", () =>
  inVirtualTime(async (cluster) => {
    expect(await limitedBuild(cluster, 5)).toEqual({ indexes: ["byAge"], records: 40 });
  }));

test("a build reports a limit that lasts, and blames no record", () =>
  inVirtualTime(async (cluster) => {
    await expect(limitedBuild(cluster, 100)).rejects.toMatchObject({ code: "rateLimited" });
  }));

test("a build doesn't advise making an invalid record smaller", () =>
  inVirtualTime(async (cluster) => {
    const store = cluster.connect();
    await store.put("users/records/1", "no JSON");
    await expect(NEW.in(store).build()).rejects.toThrow(/"1" .* deploy code that accepts it$/);
  }));
