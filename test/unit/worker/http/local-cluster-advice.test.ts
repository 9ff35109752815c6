/** The edge's response while the members of `wrangler.toml` don't run. A stub replaces `fetch`. */
import { readFileSync } from "node:fs";
import { parse } from "smol-toml";
import { afterEach, expect, test, vi } from "vitest";
import { createProxy } from "../../../../worker/proxy/index.ts";

const toml = readFileSync(new URL("../../../../wrangler.toml", import.meta.url), "utf8");
const { vars } = parse(toml) as unknown as { vars: { QUORATE_PEERS: string } };
const SECRET = "s".repeat(40);

afterEach(() => {
  vi.unstubAllGlobals();
  vi.useRealTimers();
});

async function responseWith(peers: string, method: string, path: string): Promise<string> {
  vi.useFakeTimers();
  vi.stubGlobal("fetch", () => Promise.reject(new Error("Network connection lost.")));
  const edge = createProxy({ QUORATE_PEERS: peers, QUORATE_SECRET: SECRET });
  const init = { method, headers: { authorization: `Bearer ${SECRET}` }, body: "{}" };
  const responding = edge.fetch(new Request(`http://localhost${path}`, init));
  // The edge retries until its timeout, in virtual time.
  vi.setTimerTickMode("nextTimerAsync");
  return (await responding).text();
}

test.each([
  ["PUT", "/kv?key=a"],
  ["POST", "/v3/kv/range"],
])("%s %s says what to start, but only for those members", async (method, path) => {
  const local = await responseWith(vars.QUORATE_PEERS, method, path);
  expect(local).toMatch(/connection lost.*\. If .*npm start.*--env serverless/);
  const other = await responseWith("http://127.0.0.1:2379", method, path);
  expect(other).toContain("connection lost");
  expect(other).not.toContain("2379: http://127.0.0.1:2379");
  expect(other).not.toContain("npm start");
});
