/**
 * `examples/own-worker` under the two tools that its users run it with: `wrangler dev` and the vitest plugin.
 *
 * @module-tag extended
 */
import { join } from "node:path";
import { expect, onTestFinished, test } from "vitest";
import { runQuorate } from "../support/processes/command.ts";
import { makeTempDir, removeTempDir } from "../support/processes/temp-dir.ts";
import { startDev, startTool } from "./worker-tools.ts";

test("its tests and those of openStore pass under @cloudflare/vitest-plugin", async () => {
  const config = join(import.meta.dirname, "own-worker.config.ts");
  const vitest = await startTool(
    "own-worker",
    "vitest/vitest.mjs",
    () => ["run", "--config", config],
    "Test Files",
  );
  await vitest.ended();
  expect(vitest.log).toContain("Test Files  2 passed (2)");
  expect({ exitCode: vitest.exitCode, log: vitest.log }).toMatchObject({ exitCode: 0 });
});

async function startShop(...flags: string[]) {
  const dev = await startDev("own-worker", ...flags);
  return { ...dev, edge: `--edge=http://127.0.0.1:${dev.port}/store` };
}

test("under wrangler dev it puts, watches, locks and runs jobs", async () => {
  const { wrangler, send } = await startShop();
  expect(await (await send("/seats", { method: "PUT", body: "2" })).json()).toEqual({
    revision: 2,
  });
  const live = await send("/seats/live", { headers: { "accept-encoding": "identity" } });
  const buyers = ["ada", "bob", "cy"];
  const orders = await Promise.all(buyers.map((body) => send("/orders", { method: "POST", body })));
  const winners = buyers.filter((_, position) => orders[position]?.status === 201);
  expect(orders.map(({ status }) => status).toSorted((a, b) => a - b)).toEqual([201, 201, 409]);

  let events = "";
  for await (const part of live.body?.pipeThrough(new TextDecoderStream()) ?? []) {
    events += part;
    if (events.endsWith("data: 0\n\n")) break;
  }
  expect(events).toBe("data: 2\n\ndata: 1\n\ndata: 0\n\n");
  const tickets = async () => ((await (await send("/tickets")).json()) as string[]).toSorted();
  await expect.poll(tickets).toEqual(winners);
  expect(wrangler.log).not.toContain("different request");
});

test("under wrangler dev it fills its quota, recovers, and moves to another store by a snapshot", async () => {
  const [shop, other] = await Promise.all([
    startShop("--var=QUORATE_QUOTA_BYTES:2000000"),
    startShop(),
  ]);
  const put = async (key: string): Promise<number> => {
    const response = await shop.send(`/store/kv/${key}`, {
      method: "PUT",
      body: "x".repeat(300_000),
    });
    await response.body?.cancel();
    return response.status;
  };
  await shop.send("/seats", { method: "PUT", body: "41" });
  for (let version = 0; version < 20; version += 1) await expect.poll(() => put("big/0")).toBe(200);
  let keys = 0;
  await expect.poll(() => put(`big/${(keys += 1)}`)).toBe(507);
  expect((await runQuorate(["del", "--prefix", "big/", shop.edge])).code).toBe(0);
  await expect.poll(() => put("big/again")).toBe(200);

  const folder = makeTempDir("shop-backup");
  onTestFinished(() => removeTempDir(folder));
  const file = join(folder, "shop.snapshot");
  expect(await runQuorate(["snapshot", "save", file, shop.edge])).toMatchObject({ code: 0 });
  expect(await runQuorate(["snapshot", "restore", file, other.edge])).toMatchObject({ code: 0 });
  await expect.poll(async () => (await other.send("/seats")).text()).toBe("41");
});
