/** A serverless store's engine on the simulated platform: its damage, counts and writebacks. */
import { expect, test, vi } from "vitest";
import { pause } from "../../../../shared/base/time/timers.ts";
import { PageStore } from "../../../../worker/sql/page-store.ts";
import { Writeback } from "../../../../worker/sql/writeback.ts";
import { Instance } from "../platform/isolates.ts";
import type { Run } from "../run.ts";
import { playStory } from "../story.ts";

const originalWrites = Reflect.get(Instance.prototype, "writes");
const originalStep = Reflect.get(Writeback.prototype, "step");

async function putMany(run: Run, entries: readonly [string, string][]): Promise<void> {
  await run.edge().withStore(undefined, (store) => store.putMany(entries));
}

test("a read that finds damage says so, and then the store is not healthy", () =>
  playStory(async (run) => {
    run.platform.deploy({ QUORATE_VOTERS: "1" });
    await putMany(run, [
      ["large", "v".repeat(10_000)],
      ["small", "v"],
    ]);
    await pause(60_000);
    run.platform.deploy();
    run.platform.object("quorate/0").storage.select("DELETE FROM g1_values");
    const read = (key: string) => run.edge().withStore(undefined, (store) => store.get(key));
    await expect(read("large")).rejects.toThrow("the storage is damaged");
    expect((await read("small"))?.value).toBe("v");
    expect(await run.request("GET", "/healthz")).toMatchObject({
      status: 503,
      body: { problems: [expect.stringMatching(/^voter quorate\/0: .*damaged.*snapshot restore/)] },
    });
  }));

test("a woken second page has its count without a scan, also after scattered writes", () =>
  playStory(async (run) => {
    run.platform.deploy({ QUORATE_VOTERS: "1" });
    const keys = Array.from({ length: 10_100 }, (_, n) => `k${100_000 + n}`);
    await putMany(
      run,
      keys.map((key) => [key, "v"]),
    );
    const list = (more = "") =>
      run.succeed<{ count: number; cursor: string }>("GET", `/kv?prefix=k&limit=10${more}`);
    const first = await list();
    await putMany(
      run,
      keys.filter((_, n) => n % 10 === 0).map((key) => [`${key}+`, "v"]),
    );
    run.platform.deploy();
    const reads = vi.spyOn(PageStore.prototype, "read");
    run.undo.push(() => reads.mockRestore());
    const second = await list(`&cursor=${first.cursor}`);
    const third = await list(`&cursor=${second.cursor}`);
    expect([first.count, second.count, third.count]).toEqual([10_100, 10_090, 10_080]);
    expect(new Set(reads.mock.calls.flat()).size).toBeLessThan(15);
  }));

test.each([
  { what: "finishes by itself", crashes: false },
  { what: "finishes after a crash between two steps", crashes: true },
])("a writeback writes few rows in each turn, and $what", ({ crashes }) =>
  playStory(async (run) => {
    run.platform.deploy({ QUORATE_VOTERS: "1" });
    const keys = Array.from({ length: 3000 }, (_, n) => `k${100_000 + n}`);
    const value = "v".repeat(1400);
    await putMany(
      run,
      keys.map((key) => [key, value]),
    );
    await pause(60_000);

    const voter = run.platform.object("quorate/0");
    const writebacks: Writeback[] = [];
    const turns = new Map<object, number>();
    let turn: object | undefined;
    const writes = vi.spyOn(Instance.prototype, "writes").mockImplementation(function (
      this: Instance,
    ) {
      if (turn === undefined) void Promise.resolve().then(() => (turn = undefined));
      turn ??= {};
      turns.set(turn, (turns.get(turn) ?? 0) + 1);
      originalWrites.call(this);
    });
    const steps = vi.spyOn(Writeback.prototype, "step").mockImplementation(function (
      this: Writeback,
      rows,
    ) {
      if (crashes && writebacks.length === 1 && writebacks[0] === this) {
        voter.storage.commit();
        voter.crash();
      }
      writebacks.push(this);
      return originalStep.call(this, rows);
    });
    run.undo.push(
      () => writes.mockRestore(),
      () => steps.mockRestore(),
    );
    // Each of these keys is on another page.
    const scattered = keys.filter((_, n) => n % 5 === 0);
    for (let from = 0; from < scattered.length; from += 10) {
      await putMany(
        run,
        scattered.slice(from, from + 10).map((key) => [`${key}+`, value]),
      );
    }
    const page = await run.succeed<{ count: number }>("GET", "/kv?prefix=k&limit=1");
    expect(page.count).toBe(3600);
    await pause(60_000);

    expect(writebacks.length).toBeGreaterThan(new Set(writebacks).size);
    expect(writebacks.at(-1)?.isDone).toBe(true);
    expect(Math.max(...turns.values())).toBeLessThanOrEqual(300);
    expect(voter.instance?.timerCount ?? 0).toBe(0);
  }),
);
