/**
 * Tests the client in Chromium, on pages with a different origin than the edge: calls, watches and
 * leases over WebSocket and POST, the browser's EventSource, the presence example, and a React
 * page.
 */
import { once } from "node:events";
import type { Server } from "node:http";
import { connect as dial, createServer } from "node:net";
import type { AddressInfo, Socket } from "node:net";
import { afterAll, beforeAll, expect, onTestFinished, test } from "vitest";
import { connect } from "../../shared/sdk/client/index.ts";
import type { Store } from "../../shared/sdk/client/index.ts";
import { startWorkerd } from "../edge/edge.ts";
import type { Edge } from "../edge/edge.ts";
import { Browser } from "../support/processes/browser.ts";
import type { Page } from "../support/processes/browser.ts";
import { startQuorate } from "../support/processes/cluster.ts";
import type { Cluster } from "../support/processes/cluster.ts";
import { describeWithTools } from "../support/processes/tools.ts";
import { servePage } from "./serve-page.ts";

describeWithTools(["chromium"], "the client in Chromium", () => {
  let cluster: Cluster;
  let edge: Edge;
  let store: Store<string>;
  let server: Server;
  let browser: Browser;
  let page: Page;
  let pageUrl: string;

  beforeAll(async () => {
    server = await servePage("page.ts");
    pageUrl = `http://127.0.0.1:${(server.address() as AddressInfo).port}`;
    cluster = await startQuorate();
    const peers = cluster.addresses.map((address) => `http://${address}`);
    edge = await startWorkerd(peers, { QUORATE_ORIGINS: pageUrl });
    store = connect({ endpoints: peers });
    browser = await Browser.start();
    page = await browser.open(pageUrl);
  }, 240_000);
  afterAll(async () => {
    store?.close();
    await browser?.stop();
    await edge?.stop();
    await cluster?.stop();
    server?.closeAllConnections();
    server?.close();
  });

  /** Runs the body of an async function in the page, with `store` over the edge. */
  const inPage = <Value>(body: string, options = "{}", at = page): Promise<Value> =>
    at.run<Value>(`(async () => {
      const { connect, key, put, get } = quorate;
      const store = connect({ edge: ${JSON.stringify(edge.url)}, ...${options} });
      try { ${body} } finally { store.close(); }
    })()`);

  test.each(["socket", "post"])("keys and transactions over the edge (%s)", async (transport) => {
    const got = await inPage(
      `const { revision } = await store.put("page/${transport}", "grüße");
       const entry = await store.get("page/${transport}");
       const { succeeded } = await store.txn()
         .if(key("page/${transport}").modRevision.equals(revision))
         .do(put("page/swapped", "yes")).commit();
       return [entry.value, entry.modRevision === revision, succeeded];`,
      `{ transport: "${transport}" }`,
    );
    expect(got).toEqual(["grüße", true, true]);
    expect((await store.get(`page/${transport}`))?.value).toBe("grüße");
  });

  test.each(["socket", "post"])("a watch sees what others write (%s)", async (transport) => {
    const watching = inPage<string[]>(
      `const watch = store.watch({ prefix: "seen/" });
       await watch.ready;
       await store.put("page/watches-${transport}", "1");
       const values = [];
       for await (const event of watch) {
         values.push(event.entry.value);
         if (values.length === 3) return values;
       }`,
      `{ transport: "${transport}" }`,
    );
    const isReady = async (): Promise<boolean> =>
      (await store.get(`page/watches-${transport}`)) !== undefined;
    await expect.poll(isReady).toBe(true);
    for (const value of ["1", "2", "3"]) await store.put("seen/k", value);
    expect(await watching).toEqual(["1", "2", "3"]);
  });

  test("a lease is kept alive by the page, through the edge's hub", async () => {
    const got = await inPage(
      `const lease = await store.lease({ ttl: 5 });
       await store.put("page/leased", "x", { lease });
       await new Promise((resolve) => setTimeout(resolve, 6000));
       const alive = (await store.get("page/leased"))?.value;
       const { aborted } = lease.signal;
       await lease.revoke();
       return [alive, aborted, (await store.get("page/leased")) === undefined];`,
    );
    expect(got).toEqual(["x", false, true]);
  });

  // `test/sim/serverless/stories/liveness.test.ts` checks in virtual time that this takes under 5 s.
  test("a page that wakes with a dead socket writes before its timeout, and is current", async () => {
    const sockets: Socket[] = [];
    const line = createServer((near) => {
      const far = dial(Number(new URL(String(edge.url)).port), "127.0.0.1");
      for (const socket of [near, far]) sockets.push(socket.on("error", () => undefined));
      near.pipe(far).pipe(near);
    });
    await once(line.listen(0, "127.0.0.1"), "listening");
    onTestFinished(async () => {
      await page.run("globalThis.sleeper?.close()");
      for (const socket of sockets) socket.destroy();
      line.close();
    });
    const { port } = line.address() as AddressInfo;
    await store.put("sleep/title", "old");
    await page.run(`(async () => {
      globalThis.sleeper = quorate.connect({ edge: "http://127.0.0.1:${port}" });
      globalThis.title = new quorate.LiveValue(sleeper, "sleep/title");
      await title.ready;
      await sleeper.put("sleep/note", "before");
    })()`);
    for (const socket of sockets) socket.unpipe();
    await store.put("sleep/title", "new");
    // An update begins with a read, which without the event would fail at its timeout.
    await page.run(`(async () => {
      document.dispatchEvent(new Event("visibilitychange"));
      await sleeper.update("sleep/note", () => "after");
    })()`);
    expect((await store.get("sleep/note"))?.value).toBe("after");
    await expect.poll(() => page.run("title.current")).toBe("new");
  });

  test("errors are typed in the page too", async () => {
    const got = await inPage(
      `try { await store.put("page/k", "v", { lease: 99n }); } catch (error) {
         return [error instanceof quorate.RpcError, error.code, error.outcome, error.retryable];
       }`,
    );
    expect(got).toEqual([true, "leaseNotFound", "none", false]);
  });

  test("EventSource follows the edge's server-sent events", async () => {
    const url = `${edge.url}/watch?prefix=${encodeURIComponent("sse/")}`;
    const following = page.run<unknown[]>(`new Promise((resolve, reject) => {
      const events = [];
      const source = new EventSource(${JSON.stringify(url)});
      const take = (event) => {
        events.push([event.type, JSON.parse(event.data).value ?? null]);
        if (event.type === "ready") globalThis.sseReady = true;
        if (events.length === 4) { source.close(); resolve(events); }
      };
      for (const type of ["ready", "put", "delete"]) source.addEventListener(type, take);
      source.onerror = () => reject(new Error("the stream failed"));
    })`);
    const isReady = (): Promise<boolean> => page.run("globalThis.sseReady === true");
    await expect.poll(isReady).toBe(true);
    await store.put("sse/k", "1");
    await store.put("sse/k", "2");
    await store.delete("sse/k");
    expect(await following).toEqual([
      ["ready", null],
      ["put", "1"],
      ["put", "2"],
      ["delete", null],
    ]);
  });

  test("a page from an unlisted origin is refused", async () => {
    const foreign = await browser.open(pageUrl.replace("127.0.0.1", "page.example"));
    for (const [transport, status, milliseconds] of [
      ["socket", "permissionDenied", 30_000],
      // Browsers hide the response, so the call retries until its timeout.
      ["post", "unavailable", 3000],
    ]) {
      const outcome = inPage<string>(
        `try { await store.get("page/socket"); return "read"; } catch (error) { return error.status; }`,
        `{ transport: "${transport}", timeoutMilliseconds: ${milliseconds} }`,
        foreign,
      );
      expect(await outcome).toBe(status);
    }
    await foreign.close();
  });

  test("the presence list shows a page that joins and drops one that closes or reloads, long before its TTL", async () => {
    const join = (at: Page, name: string, ttl = 240): Promise<void> =>
      at.run(`(async () => {
        const store = quorate.connect({ edge: ${JSON.stringify(edge.url)} });
        await joinRoom(store, {
          room: "lobby", name: "${name}", ttl: ${ttl},
          show: (names) => { globalThis.names = names; },
        });
      })()`);
    const shown = (at: Page): Promise<string[]> => at.run("globalThis.names ?? []");
    const other = await browser.open(pageUrl);
    await join(page, "Ada");
    await join(other, "Grace");
    for (const at of [page, other]) {
      await expect.poll(() => shown(at)).toEqual(["Ada", "Grace"]);
    }
    await other.close();
    await expect.poll(() => shown(page), { timeout: 20_000 }).toEqual(["Ada"]);
    // With this TTL the example takes an idle lease.
    for (const ttl of [240, 600]) {
      const reloaded = await browser.open(pageUrl);
      await join(reloaded, "Linus", ttl);
      await expect.poll(() => shown(page)).toEqual(["Ada", "Linus"]);
      await reloaded.send("Page.reload");
      await expect.poll(() => shown(page), { timeout: 20_000 }).toEqual(["Ada"]);
      await reloaded.close();
    }
  });

  test("a feature flag changes a React page that is open", async () => {
    await page.run(`(async () => {
      const store = quorate.connect({ edge: ${JSON.stringify(edge.url)} });
      globalThis.hide = showCheckout(store, document.body);
    })()`);
    const shown = (): Promise<string> => page.run("document.body.innerText");
    await expect.poll(shown).toBe("To the cart");
    await store.put("flags/checkout", "new");
    await expect.poll(shown).toBe("Buy with one click");
    await page.run("hide()");
    await expect.poll(shown).toBe("");
  });
});
