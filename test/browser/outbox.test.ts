/** Tests the outbox in Chromium: offline, after a crash, in two tabs, and with its database deleted. */
import { afterAll, beforeAll, expect, test } from "vitest";
import type { Store } from "../../shared/sdk/client/index.ts";
import type { Browser, Page } from "../support/processes/browser.ts";
import type { Cluster } from "../support/processes/cluster.ts";
import { describeWithTools } from "../support/processes/tools.ts";
import { openPagePlace } from "./page-place.ts";
import type { PagePlace } from "./page-place.ts";

describeWithTools(["chromium"], "the outbox in Chromium", () => {
  let cluster: Cluster;
  let store: Store<string>;
  let place: PagePlace;
  let browser: Browser;
  let pageUrl: string;

  beforeAll(async () => {
    place = await openPagePlace("outbox-page.ts");
    ({ cluster, store, browser, pageUrl } = place);
  }, 240_000);
  afterAll(() => place?.stop());

  const endpoint = (): string => `http://${cluster.addresses[0]}`;
  const valueOf = async (name: string): Promise<string | undefined> =>
    (await store.get(name))?.value;

  /** Opens a page whose `outbox` has this name. */
  async function openPage(name: string, { offline = false } = {}): Promise<Page> {
    const page = await browser.open(pageUrl);
    await page.send("Network.enable");
    await setOffline(page, offline);
    await page.run(`(async () => {
      const store = connectFromPage("${endpoint()}");
      globalThis.outbox = await openOutbox(store, { name: "${name}" });
    })()`);
    return page;
  }

  const setOffline = (page: Page, offline: boolean): Promise<unknown> =>
    page.send("Network.emulateNetworkConditions", {
      offline,
      latency: 0,
      downloadThroughput: -1,
      uploadThroughput: -1,
    });

  /** A flush rejects at its first error, such as a call that began while the page was offline. */
  const flush = (page: Page): Promise<void> =>
    expect.poll(() => page.run("outbox.flush().then(() => true)")).toBe(true);

  // This test comes first, because Chromium caches an origin's free space for 30 s after a write.
  test("an outbox that has used up the quota still discards and sends", async () => {
    const { origin } = new URL(pageUrl);
    const settings = await browser.open(pageUrl);
    await settings.send("Storage.overrideQuotaForOrigin", { origin, quotaSize: 1_000_000 });
    try {
      const page = await openPage("quota", { offline: true });
      const [count, status] = await page.run<[number, string]>(`(async () => {
        for (let n = 0; n < 100; n += 1) {
          const noise = crypto.getRandomValues(new Uint8Array(40_000)).join("");
          const error = await outbox.put("quota/" + n, noise).then(() => undefined, (error) => error);
          if (error) return [n, error.status];
        }
      })()`);
      expect(status).toBe("resourceExhausted");
      await settings.send("Storage.overrideQuotaForOrigin", { origin, quotaSize: 1 });
      await page.run(`outbox.discard(outbox.pending[0])`);
      await setOffline(page, false);
      await flush(page);
      expect(await store.count({ prefix: "quota/" })).toBe(count - 1);
      await page.close();
      const next = await openPage("quota", { offline: true });
      expect(await next.run("outbox.pending.length")).toBe(0);
      await next.close();
    } finally {
      await settings.send("Storage.overrideQuotaForOrigin", { origin });
      await settings.close();
    }
  });

  test("what was written offline survives the page, and is sent by the next one", async () => {
    const page = await openPage("crash", { offline: true });
    await page.run(`outbox.put("crash/a", "written offline", { ifRevision: 0 })`);
    expect(await page.run(`outbox.flush().catch((error) => error.status)`)).toBe("unavailable");
    await page.close();
    expect(await valueOf("crash/a")).toBeUndefined();
    const next = await openPage("crash");
    await flush(next);
    expect(await valueOf("crash/a")).toBe("written offline");
    await next.close();
  });

  test("a page that is online again sends at once, and shows what was refused", async () => {
    const page = await openPage("back", { offline: true });
    await page.run(`outbox.put("back/a", "mine", { ifRevision: 0 })`);
    await page.run(`outbox.put("back/b", "mine")`);
    await store.put("back/a", "theirs");
    await setOffline(page, false);
    const refused = (): Promise<unknown> =>
      page.run(`outbox.refused.map(({ current, reason }) => [current[0].value, reason.status])`);
    await expect.poll(refused).toEqual([["theirs", "failedPrecondition"]]);
    await expect.poll(() => valueOf("back/b")).toBe("mine");
    await page.close();
  });

  test("two tabs share the outbox: each write applies once, and both learn its outcome", async () => {
    const tabs = [await openPage("tabs"), await openPage("tabs")];
    const writes = `Promise.all(Array.from({ length: 20 }, async () => {
      const write = await outbox.put("tabs/n", "1", { adds: true });
      return (await outbox.settled(write)).state;
    }))`;
    const states = await Promise.all(tabs.map((tab) => tab.run<string[]>(writes)));
    expect(new Set(states.flat())).toEqual(new Set(["applied"]));
    expect(await valueOf("tabs/n")).toBe("40");
    // An offline tab leaves the sending to the others.
    const offline = await openPage("tabs", { offline: true });
    const end = `outbox.put("tabs/a", "1").then((write) => outbox.settled(write))`;
    expect(await offline.run(`${end}.then(({ state }) => state)`)).toBe("applied");
    expect(await valueOf("tabs/a")).toBe("1");
    await offline.close();
    for (const tab of tabs) await tab.close();
  });

  test("an outbox that is closed while it stores a write reports correctly whether it did", async () => {
    const page = await openPage("closing", { offline: true });
    const told = await page.run<string[]>(`(async () => {
      const kept = [];
      for (let turn = 0; turn < 30; turn += 1) {
        const store = connectFromPage("${endpoint()}");
        const closing = await openOutbox(store, { name: "closing" });
        const key = "closing/" + turn;
        const put = closing.put(key, "1").then(() => kept.push(key), () => undefined);
        await new Promise((resolve) => setTimeout(resolve, turn / 5));
        closing.close();
        await put;
      }
      return kept;
    })()`);
    await page.close();
    const next = await openPage("closing", { offline: true });
    expect(await next.run("outbox.pending.map((write) => write.do[0].key)")).toEqual(told);
    await next.close();
  });

  test("deleting the database drops the pending writes and nothing else", async () => {
    const page = await openPage("gone", { offline: true });
    await page.run(`outbox.put("gone/a", "1")`);
    await page.run(`new Promise((resolve, reject) => {
      const deleting = indexedDB.deleteDatabase("quorate-outbox gone");
      deleting.onsuccess = resolve;
      deleting.onerror = () => reject(deleting.error);
    })`);
    await page.run(`outbox.put("gone/b", "1")`);
    await setOffline(page, false);
    await flush(page);
    expect([await valueOf("gone/a"), await valueOf("gone/b")]).toEqual([undefined, "1"]);
    await page.close();
  });
});
