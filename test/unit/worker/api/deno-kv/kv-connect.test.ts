/** Deno KV's clients retry a 5xx and give up at any other error, also one from before the route. */
import { expect, test } from "vitest";
import { createApp } from "../../../../../worker/app.ts";

const env = {
  QUORATE_PEERS: "http://127.0.0.1:1",
  QUORATE_SECRET: "right",
  RATE_LIMITER: { limit: async () => ({ success: false }) },
};

async function post(path: string, secret: string): Promise<Response> {
  const init = { method: "POST", headers: { authorization: `Bearer ${secret}` } };
  return createApp({ basePath: "/store" }).fetch(new Request(`http://127.0.0.1${path}`, init), env);
}

const paths = ["/deno-kv", "/store/deno-kv"].flatMap((base) =>
  ["", "/", "/app", "/app/snapshot_read", "/app/atomic_write", "/app/watch"].map(
    (rest) => base + rest,
  ),
);

test.each(paths)(
  "%s: a client over its rate retries, and one with a wrong token doesn't",
  async (path) => {
    const limited = await post(path, "right");
    expect(`${limited.status} ${await limited.text()}`).toMatch(/^503 too many requests/);
    const { status, headers } = await post(path, "wrong");
    expect([status, headers.get("www-authenticate")]).toEqual([401, "Bearer"]);
  },
);

test("other routes keep 429", async () => {
  expect((await post("/txn", "right")).status).toBe(429);
});
