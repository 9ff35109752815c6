/** The store as a service binding: another Worker in the same workerd calls it by RPC. */
import { createServer } from "node:http";
import type { Server } from "node:http";
import type { AddressInfo } from "node:net";
import { join } from "node:path";
import { Miniflare, convertV4MiniflareOptions } from "miniflare";
import { afterAll, beforeAll, expect, test, vi } from "vitest";
import { attachLink } from "../../support/peers/attach-link.ts";
import type { LinkListener } from "../../../node-runner/member/listeners/link-listener.ts";
import { bundle } from "../../../node-runner/cli/dev/edge.ts";
import { callerTag } from "../../../shared/wire/caller-tag.ts";
import { MemoryServices } from "../../support/peers/memory-services.ts";

const ROOT = join(import.meta.dirname, "..", "..", "..");
const COMPATIBILITY_DATE = "2026-11-02";

const services = new MemoryServices();
let server: Server;
let linkListener: LinkListener;
let workers: Miniflare;
let url: URL;

beforeAll(async () => {
  server = createServer();
  const options = {
    clusterId: 1n,
    memberId: 2n,
    secret: undefined,
    origins: [],
    knowsCallers: false,
  };
  linkListener = attachLink(server, services, options);
  await new Promise<void>((resolve) => server.listen(0, "127.0.0.1", resolve));
  const peer = `http://127.0.0.1:${(server.address() as AddressInfo).port}`;
  const moduleOf = async (path: string) => ({
    type: "ESModule" as const,
    path: "index.js",
    contents: await bundle(join(ROOT, path)),
  });
  const entrypoint = { name: "edge", entrypoint: "StoreEntrypoint" };
  const limited = { read: ["mine/"], write: ["mine/"], tenant: "app" };
  workers = new Miniflare(
    convertV4MiniflareOptions({
      workers: [
        {
          name: "app",
          compatibilityDate: COMPATIBILITY_DATE,
          modules: [await moduleOf("test/worker/apps/binding-app.ts")],
          serviceBindings: {
            STORE: entrypoint,
            LIMITED: { ...entrypoint, props: limited },
            MISTYPED: { ...entrypoint, props: { raed: ["mine/"] } },
          },
        },
        {
          name: "edge",
          compatibilityDate: COMPATIBILITY_DATE,
          compatibilityFlags: ["nodejs_compat"],
          modules: [await moduleOf("worker/index.ts")],
          bindings: { QUORATE_PEERS: peer },
        },
      ],
    }),
  );
  url = await workers.ready;
});
afterAll(async () => {
  await workers?.dispose();
  linkListener?.close();
  server?.closeAllConnections();
  server?.close();
});

const ask = async (path: string): Promise<unknown> => {
  const response = await fetch(new URL(path, url), { signal: AbortSignal.timeout(60_000) });
  const text = await response.text();
  if (!response.ok) throw new Error(text);
  return JSON.parse(text) as unknown;
};

test("get, put, list, compare-and-set, delete and leases by RPC", async () => {
  expect(await ask("/")).toEqual({
    missing: true,
    value: "hello",
    modRevision: true,
    taken: false,
    set: true,
    listed: [["app/greeting", "changed"]],
    ttl: 30,
    gone: true,
    counted: 42,
    deleted: 2,
  });
});

test("the store's helpers for one key, many keys and pages by RPC", async () => {
  expect(await ask("/helpers")).toEqual({
    missing: true,
    descending: ["421", "421"],
    pages: [["1", "2"], ["4"]],
    created: "the key exists: nothing was written",
    code: "keyExists",
    replaced: "the key was changed or deleted: nothing was written",
    left: 600,
    stays: true,
    taken: ["1", null],
    deleted: 2,
  });
});

test("a session read sees what the same Worker has written", async () => {
  const range = vi.spyOn(services.kv, "range");
  await ask("/");
  const levels = range.mock.calls.map(([, level]) => level.serializable);
  range.mockRestore();
  expect(new Set(levels)).toEqual(new Set([false]));
});

test("an invalid selector, key, value or option is refused, and nothing is lost", async () => {
  const { told, ...rest } = (await ask("/mistakes")) as { told: string[] };
  expect(told).toHaveLength(25);
  for (const text of told) {
    expect(text).toMatch(
      / must be .*, not |unknown option|this deletes everything|is empty or undefined/,
    );
  }
  expect(rest).toEqual({ left: [["m/\uFEFF", 5, "\uFEFFtext"]], deleted: 1 });
});

test("a binding whose props list permissions has only those", async () => {
  const refused: unknown = expect.stringContaining("permission denied");
  expect(await ask("/limited")).toEqual({
    read: "x",
    foreignRead: refused,
    foreignWrite: refused,
    everything: refused,
    mistyped: expect.stringContaining('props are invalid: "raed" is unknown') as unknown,
  });
});

test("a binding's writes name its tenant to the members", async () => {
  const put = vi.spyOn(services.kv, "put");
  await ask("/limited");
  const identities = put.mock.calls.map(([, call]) => call.identity);
  put.mockRestore();
  expect(identities).toMatchObject([{ tenant: callerTag("tenant", "app"), isPooled: true }]);
});

test("a watch is an async iterator: each change once, resumable by id, closed with its loop", async () => {
  expect(await ask("/watch")).toEqual({
    seen: [
      ["ready", null, null],
      ["put", "w/a", "1"],
      ["put", "w/b", "2"],
      ["delete", "w/a", ""],
    ],
    resumed: [
      ["ready", null],
      ["put", "w/b"],
      ["delete", "w/a"],
    ],
    refused: expect.stringContaining("permission denied") as unknown,
  });
  await expect.poll(() => services.openStreams, { timeout: 30_000 }).toBe(0);
});

test("leaving a waiting loop closes its watch while the request continues", async () => {
  await expect.poll(() => services.openStreams, { timeout: 30_000 }).toBe(0);
  const watches = () => services.calls.filter((call) => call === "watch").length;
  const before = watches();
  const left = ask("/watch-left");
  let isOver = false;
  const over = left.then(() => (isOver = true));
  await expect.poll(watches, { interval: 5 }).toBe(before + 1);
  await expect.poll(() => services.openStreams, { interval: 5 }).toBe(0);
  expect(isOver).toBe(false);
  expect(await left).toEqual({ done: true });
  await over;
});

test("a watch with a slow consumer loses nothing", async () => {
  expect(await ask("/watch-many")).toEqual({ same: true, count: 40 });
});
