/**
 * The client inside a Worker in local workerd, in front of a real in-memory member. Workers cancel
 * timers and sockets when their request ends, and other requests may not use them.
 */
import { createServer } from "node:http";
import type { Server } from "node:http";
import type { AddressInfo } from "node:net";
import { join } from "node:path";
import { Miniflare, convertV4MiniflareOptions } from "miniflare";
import { afterAll, beforeAll, expect, test } from "vitest";
import { attachLink } from "../../support/peers/attach-link.ts";
import type { LinkListener } from "../../../node-runner/member/listeners/link-listener.ts";
import { bundle } from "../../../node-runner/cli/dev/edge.ts";
import { startTestCluster } from "../../../shared/sdk/testing/index.ts";
import type { TestCluster } from "../../../shared/sdk/testing/index.ts";

const ROOT = join(import.meta.dirname, "..", "..", "..");

let cluster: TestCluster;
let server: Server;
let linkListener: LinkListener;
let worker: Miniflare;
let url: URL;

beforeAll(async () => {
  cluster = await startTestCluster();
  server = createServer();
  linkListener = attachLink(server, cluster.member(0).services, {
    clusterId: 1n,
    memberId: 1n,
    secret: undefined,
    origins: [],
    knowsCallers: false,
  });
  await new Promise<void>((resolve) => server.listen(0, "127.0.0.1", resolve));
  const { port } = server.address() as AddressInfo;
  worker = new Miniflare(
    convertV4MiniflareOptions({
      name: "app",
      compatibilityDate: "2026-11-02",
      modules: [
        {
          type: "ESModule",
          path: "index.js",
          contents: await bundle(join(ROOT, "test/worker/apps/client-app.ts")),
        },
      ],
      bindings: { PEER: `http://127.0.0.1:${port}` },
    }),
  );
  url = await worker.ready;
});
afterAll(async () => {
  await worker?.dispose();
  linkListener?.close();
  server?.closeAllConnections();
  server?.close();
  await cluster?.stop();
});

const ask = async (path: string): Promise<unknown> => {
  const response = await fetch(new URL(path, url), { signal: AbortSignal.timeout(60_000) });
  const text = await response.text();
  if (!response.ok) throw new Error(text);
  return JSON.parse(text) as unknown;
};

const KEPT = { held: true, aborted: false, told: false };

test("a lock outlives the request that created its lease", async () => {
  await ask("/brief");
  expect(await ask("/hold?ms=7000")).toEqual(KEPT);
});

test("requests hold locks one after another while other requests start and end", async () => {
  const holding = [1, 2, 3].map(() => ask("/hold?ms=2500"));
  for (let n = 0; n < 10; n += 1) await ask("/brief");
  expect(await Promise.all(holding)).toEqual([KEPT, KEPT, KEPT]);
});

test("a session of an earlier request is renewed by the one that uses it", async () => {
  await ask("/open");
  expect(await ask("/hold-shared?ms=7000")).toEqual(KEPT);
});

test("a session that was not renewed is found to be lost on its next use", async () => {
  await ask("/open");
  expect(await ask("/shared")).toEqual({ lost: false });
  await new Promise((resolve) => setTimeout(resolve, 6000));
  expect(await ask("/shared")).toEqual({ lost: true });
});

test("closing a client notifies the holder of its lock", async () => {
  expect(await ask("/close")).toEqual({ aborted: true });
});

test("quorate/testing runs inside a Worker, as it is", async () => {
  expect(await ask("/testing")).toEqual({ read: "v", seen: "v", held: true });
});
