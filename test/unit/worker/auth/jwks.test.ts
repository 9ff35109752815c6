/** A provider that hangs or fails, in virtual time: who waits for it, and how often it is asked. */
import * as fc from "fast-check";
import { afterEach, beforeEach, expect, test, vi } from "vitest";
import { RemoteKeys } from "../../../../worker/auth/jwks.ts";

// WebCrypto doesn't run in virtual time. Here a published text is the id of the only key.
vi.mock("../../../../worker/auth/jwt-keys.ts", () => ({
  importKeys: async (id: string) => [{ id }],
}));

const JWKS_URL = "http://127.0.0.1:1/jwks.json";
const BEHAVIOURS = {
  responds: async () => new Response("known"),
  refuses: async () => new Response("", { status: 500 }),
  hangs: () => new Promise<Response>(() => undefined),
};

beforeEach(() => {
  vi.useFakeTimers();
  vi.spyOn(console, "warn").mockReturnValue();
});
afterEach(() => {
  vi.useRealTimers();
  vi.unstubAllGlobals();
  vi.restoreAllMocks();
});

async function lookUp(
  keys: RemoteKeys,
  id: string,
  source = {},
): Promise<{ result: string; waited: number }> {
  const start = Date.now();
  const end = (result: string) => ({ result, waited: Date.now() - start });
  try {
    for await (const key of keys.candidates(start, source)) if (key.id === id) return end("found");
    return end("absent");
  } catch (error) {
    return end(String(error));
  }
}

async function settled<Result>(promise: Promise<Result>): Promise<Result> {
  await vi.advanceTimersByTimeAsync(6000);
  return promise;
}

test("a known key never waits, others at most 5 s, and fetches are a second apart", async () => {
  const step = fc.record({
    pause: fc.constantFrom(0, 300, 1500, 6000, 301_000),
    provider: fc.constantFrom("responds", "refuses", "hangs"),
    id: fc.constantFrom("known", "other"),
  });
  const property = fc.property(fc.array(step, { maxLength: 11 }), async (steps) => {
    const fetchedAt: number[] = [];
    let behaviour = BEHAVIOURS.responds;
    vi.stubGlobal("fetch", () => {
      fetchedAt.push(Date.now());
      return behaviour();
    });
    const keys = new RemoteKeys(JWKS_URL);
    await settled(lookUp(keys, "known"));
    const lookups = [];
    for (const { pause, provider, id } of steps) {
      await vi.advanceTimersByTimeAsync(pause);
      behaviour = BEHAVIOURS[provider];
      lookups.push(lookUp(keys, id));
    }
    for (const [position, lookup] of (await settled(Promise.all(lookups))).entries()) {
      if (steps[position]?.id === "known") expect(lookup).toEqual({ result: "found", waited: 0 });
      expect(lookup.waited).toBeLessThanOrEqual(5000);
    }
    const gaps = fetchedAt.slice(1).map((time, position) => time - (fetchedAt[position] ?? 0));
    expect(Math.min(...gaps)).toBeGreaterThanOrEqual(1000);
  });
  await fc.assert(property, { numRuns: 50 });
});

test("a first fetch that was stopped with its request costs the next caller a second", async () => {
  vi.stubGlobal("fetch", vi.fn(BEHAVIOURS.responds).mockImplementationOnce(BEHAVIOURS.hangs));
  const keys = new RemoteKeys(JWKS_URL);
  void lookUp(keys, "known");
  await vi.advanceTimersByTimeAsync(0);
  vi.clearAllTimers();
  const { result, waited } = await settled(lookUp(keys, "known"));
  expect(result).toBe("found");
  expect(waited).toBeLessThan(1100);
});

test("a background fetch outlasts its request, and drops a removed key", async () => {
  let published = "known";
  const source = { fetchKeys: () => new Response(published), waitUntil: vi.fn() };
  const keys = new RemoteKeys(JWKS_URL);
  await settled(lookUp(keys, "known", source));
  published = "next";
  await vi.advanceTimersByTimeAsync(300_000);
  await settled(lookUp(keys, "known", source));
  expect(source.waitUntil).toHaveBeenCalledTimes(2);
  expect(await settled(lookUp(keys, "known", source))).toMatchObject({ result: "absent" });
});

test("the error of an app's fetchKeys goes to the log, and not to the caller", async () => {
  const logged = vi.spyOn(console, "error").mockReturnValue();
  const source = { fetchKeys: () => Promise.reject(new Error("no table jwks")) };
  const { result } = await settled(lookUp(new RemoteKeys(JWKS_URL), "known", source));
  expect(result).toMatch(/fetchKeys failed: see the edge's log$/);
  expect(String(logged.mock.calls)).toContain("no table jwks");
});
