/** The better-auth adapter: sessions, one-time codes and rate limits, on an in-memory cluster. */
import { afterAll, beforeAll, expect, test } from "vitest";
import { secondaryStorage } from "../../../shared/sdk/adapters/better-auth.ts";
import type { SecondaryStorage } from "../../../shared/sdk/adapters/better-auth.ts";
import { startTestCluster } from "../../../shared/sdk/testing/index.ts";
import type { TestCluster } from "../../../shared/sdk/testing/index.ts";
import { useVirtualTime } from "../../support/virtual-time.ts";

useVirtualTime();

let cluster: TestCluster;
let servers: SecondaryStorage[];

beforeAll(async () => {
  cluster = await startTestCluster();
  servers = [1, 2, 3].map(() => secondaryStorage(cluster.connect()));
});
afterAll(() => cluster.stop());

const all = <Result>(ask: (storage: SecondaryStorage) => Promise<Result>): Promise<Result[]> =>
  Promise.all([...servers, ...servers].map(ask));

test("every server sees a session until it expires or is deleted", async () => {
  const [one, two] = servers as [SecondaryStorage, SecondaryStorage];
  await one.set("session", "ada", 1);
  await one.set("forever", "grace");
  expect(await two.get("session")).toBe("ada");
  await expect.poll(() => two.get("session"), { timeout: 5000 }).toBeNull();
  expect(await two.get("forever")).toBe("grace");
  await two.set("forever", "over", 0);
  expect(await one.get("forever")).toBeNull();
  await one.set("deleted", "1");
  await two.delete("deleted");
  expect(await one.get("deleted")).toBeNull();
});

test("exactly one caller gets a one-time code", async () => {
  await servers[0]?.set("code", "1234", 60);
  const got = await all((storage) => storage.getAndDelete("code"));
  expect(got.filter((code) => code !== null)).toEqual(["1234"]);
});

test("each call counts once, and the first one sets the TTL", async () => {
  const counts = await all((storage) => storage.increment("calls", 1));
  expect(counts.sort((one, other) => one - other)).toEqual([1, 2, 3, 4, 5, 6]);
  await expect
    .poll(() => servers[0]?.increment("calls", 1), { timeout: 5000, interval: 300 })
    .toBe(1);
});
