/**
 * Tests the browser's EventSource against an edge that requires tokens, from a page of another
 * origin: how it authenticates, and that it reconnects after every transient failure.
 *
 * @module-tag long
 * @module-tag extended
 */
import { createServer } from "node:http";
import type { Server } from "node:http";
import type { AddressInfo } from "node:net";
import { afterAll, beforeAll, expect, test } from "vitest";
import { startEdge } from "../../node-runner/cli/dev/edge.ts";
import type { RunningEdge } from "../../node-runner/cli/dev/edge.ts";
import { EDGE_TICKET_SECONDS } from "../../worker/auth/watch-ticket.ts";
import { connect } from "../../shared/sdk/client/index.ts";
import type { Store } from "../../shared/sdk/client/index.ts";
import { Browser } from "../support/processes/browser.ts";
import type { Page } from "../support/processes/browser.ts";
import { startQuorate } from "../support/processes/cluster.ts";
import type { Cluster } from "../support/processes/cluster.ts";
import { freePorts } from "../support/processes/ports.ts";
import { makeTempDir, removeTempDir } from "../support/processes/temp-dir.ts";
import { makeKey, secondsFromNow } from "../support/clients/tokens.ts";
import type { TokenKey } from "../support/clients/tokens.ts";
import { describeWithTools } from "../support/processes/tools.ts";

const SECRET = "between edge and peers, and long enough to sign";

describeWithTools(["chromium"], "EventSource at an edge with tokens", () => {
  let cluster: Cluster;
  let store: Store<string>;
  let key: TokenKey;
  let edge: RunningEdge;
  let server: Server;
  let browser: Browser;
  let page: Page;
  let port: number;
  const dataDir = makeTempDir("event-source");

  const start = async (): Promise<void> => {
    const { port: pagePort } = server.address() as AddressInfo;
    edge = await startEdge({
      port,
      peers: cluster.addresses.map((address) => `http://${address}`),
      dataDir,
      variables: {
        QUORATE_SECRET: SECRET,
        QUORATE_JWT_KEYS: JSON.stringify({ keys: [key.jwk] }),
        QUORATE_ORIGINS: `http://127.0.0.1:${pagePort}`,
      },
    });
  };

  beforeAll(async () => {
    server = createServer((_, response) => {
      response.setHeader("content-type", "text/html");
      response.end("<!doctype html><script>globalThis.loaded = true;</script>");
    });
    await new Promise<void>((resolve) => {
      server.listen(0, "127.0.0.1", resolve);
    });
    [port = 0] = await freePorts(1);
    key = await makeKey("ES256", "k1");
    cluster = await startQuorate({ members: 1, env: { QUORATE_SECRET: SECRET } });
    const endpoints = cluster.addresses.map((address) => `http://${address}`);
    store = connect({ endpoints, token: SECRET });
    await start();
    browser = await Browser.start();
    page = await browser.open(`http://127.0.0.1:${(server.address() as AddressInfo).port}`);
  }, 240_000);
  afterAll(async () => {
    store?.close();
    await browser?.stop();
    await edge?.stop();
    await cluster?.stop();
    server?.closeAllConnections();
    server?.close();
    removeTempDir(dataDir);
  });

  const token = (quorate: object): Promise<string> =>
    key.sign({ sub: "ada", exp: secondsFromNow(600), quorate });

  /** Follows keys in the page, as an app does: `globalThis.seen` has the values, `source` the stream. */
  const follow = (shown: string, query: string): Promise<number> =>
    page.run(`(async () => {
      const edge = "http://127.0.0.1:${port}";
      const answer = await fetch(edge + "/watch?${query}", {
        method: "POST",
        headers: { authorization: "Bearer ${shown}" },
      });
      const body = await answer.json();
      globalThis.title = body.title;
      if (answer.status !== 201) return answer.status;
      globalThis.seen = [];
      globalThis.errors = [];
      globalThis.cuts = 0;
      globalThis.source = new EventSource(edge + body.url);
      source.addEventListener("put", ({ data }) => seen.push(JSON.parse(data).value));
      // The edge's own errors have data, the browser's have none.
      source.addEventListener("error", ({ data }) => {
        if (data === undefined) cuts += 1;
        else errors.push(JSON.parse(data));
      });
      await new Promise((resolve) => source.addEventListener("ready", resolve, { once: true }));
      return answer.status;
    })()`);
  const seen = (): Promise<string[]> => page.run("seen");
  const cuts = (): Promise<number> => page.run("cuts");

  test("a page reads why it may not watch", async () => {
    expect(await follow("no-token", "prefix=chat/")).toBe(401);
    expect(await page.run("title")).toContain("not a signed JWT");
    expect(await follow(await token({ read: ["other/"] }), "prefix=chat/")).toBe(403);
    // Without a ticket the stream ends for good, and the page must ask for one.
    const closed = await page.run(`new Promise((resolve) => {
      const source = new EventSource("http://127.0.0.1:${port}/watch?prefix=chat/");
      source.onerror = () => resolve(source.readyState === EventSource.CLOSED);
    })`);
    expect(closed).toBe(true);
  });

  test("it watches with a ticket, and resumes without loss after transient failures", async () => {
    const asked = Date.now();
    expect(await follow(await token({ read: ["chat/"] }), "prefix=chat/")).toBe(201);
    await store.put("chat/1", "before");
    await expect.poll(seen).toEqual(["before"]);

    // The edge is redeployed after the ticket in the URL has expired.
    const rest = asked + (EDGE_TICKET_SECONDS + 1) * 1000 - Date.now();
    await new Promise((resolve) => setTimeout(resolve, Math.max(0, rest)));
    await edge.stop();
    await expect.poll(cuts).toBeGreaterThan(0);
    await store.put("chat/2", "while nobody served");

    // No member responds to the new edge, which keeps retrying and reports that in events.
    await cluster.members[0]?.stop();
    await start();
    const errors = (): Promise<number> => page.run("errors.length");
    await expect.poll(errors, { timeout: 60_000 }).toBeGreaterThan(1);
    expect(await page.run("errors.every(({ status }) => status === 503)")).toBe(true);
    await cluster.members[0]?.start();
    await expect.poll(() => store.put("chat/3", "after it").then(() => true)).toBe(true);
    const all = ["before", "while nobody served", "after it"];
    await expect.poll(seen, { timeout: 60_000 }).toEqual(all);
    expect(await page.run("source.readyState === EventSource.OPEN")).toBe(true);
  });
});
