/**
 * The client and the edge across regions, with default settings: round trips, silent members, and
 * elections. All times are virtual, so they are the same on every machine.
 */
import { describe, expect, test } from "vitest";
import { pause } from "../../../shared/base/time/timers.ts";
import { Mutex, type Store } from "../../../shared/sdk/client/index.ts";
import { inRegions, REGIONS, type Path } from "./regions.ts";

const TRIP = 100;
/** With equal distances, a latency is a count of round trips. */
const EQUAL = { seed: 1, roundTrip: () => TRIP };
/** America, Europe and Asia: 70, 110 and 150 ms. */
const continents = (seed: number) => ({
  seed,
  roundTrip: (a: number, b: number) => 30 + 40 * (a + b),
});
const ORDERS = ["012", "021", "102", "120", "201", "210"].map((order) =>
  order.split("").map(Number),
);
const EDGE_PATHS: Path[] = ["edge socket", "edge post", "openStore"];
const SOCKET_PATHS: Path[] = ["socket", "edge socket"];
const SEEDS = [1, 2, 3, 4, 5, 6];

async function millisecondsOf(work: () => Promise<unknown>): Promise<number> {
  const start = performance.now();
  await work();
  return performance.now() - start;
}

async function tripsOf(work: () => Promise<unknown>): Promise<number> {
  return Math.floor((await millisecondsOf(work)) / TRIP);
}

const localRead = (store: Store<string>) => () => store.get("k", { serializable: true });

describe("wide-area round trips", () => {
  test.each(EDGE_PATHS)(
    "by %s, a get takes 1, a put 2 and a serializable get 0, in any order of the list",
    (path) =>
      inRegions(EQUAL, async ({ siteIn }) => {
        for (const region of REGIONS) {
          for (const order of ORDERS) {
            const store = siteIn(region, order).connect(path);
            const get = await tripsOf(() => store.get("k"));
            const put = await tripsOf(() => store.put("k", "v"));
            const local = await tripsOf(localRead(store));
            expect([get, put, local], `region ${region}, order ${order.join()}`).toEqual([
              1,
              region === 0 ? 1 : 2,
              0,
            ]);
            store.close();
            await pause(TRIP);
          }
        }
      }),
  );

  test("a new isolate's first HTTP requests, made at once, share one race and take no trip more", () =>
    inRegions(EQUAL, async ({ siteIn }) => {
      const site = siteIn(2, [0, 1, 2]);
      const put = async () =>
        expect((await site.fetch("/kv/k", { method: "PUT", body: "v" })).ok).toBe(true);
      expect(await Promise.all([tripsOf(put), tripsOf(put), tripsOf(put)])).toEqual([2, 2, 2]);
      expect(site.subrequests).toHaveLength(3 + 3);
      const reader = siteIn(2, [0, 1, 2]);
      expect(await tripsOf(async () => expect((await reader.fetch("/kv/k")).ok).toBe(true))).toBe(
        1,
      );
    }));

  test("a request with 45 calls stays within the free plan's 50 subrequests in a new isolate", () =>
    inRegions(EQUAL, async ({ siteIn }) => {
      const site = siteIn(2, [0, 1, 2]);
      const store = site.connect("openStore");
      for (let call = 0; call < 45; call += 1) await store.put("k", "v");
      expect(site.subrequests.length).toBeLessThanOrEqual(50);
    }));

  test("one pause of the nearest member doesn't move the edge, but a lasting distance does", () =>
    inRegions(EQUAL, async ({ cluster, siteIn }) => {
      const site = siteIn(1);
      const read = localRead(site.connect("openStore"));
      await read();
      await pause(10_000);
      await read();
      site.links.silenceMember(cluster.member(1), 500);
      await read();
      expect(new Set(site.subrequests).size).toBe(3);
      expect(await tripsOf(read)).toBe(0);
      site.links.setRoundTrip(cluster.member(1), 3 * TRIP);
      site.links.setRoundTrip(cluster.member(2), 0);
      for (let call = 0; call < 50; call += 1) await read();
      expect(await tripsOf(read)).toBe(0);
    }));

  test.each(EDGE_PATHS)("by %s, calls return to the nearest member once it serves again", (path) =>
    inRegions(EQUAL, async ({ cluster, siteIn }) => {
      const store = siteIn(1, [0, 1, 2]).connect(path);
      const readFor = async (seconds: number) => {
        const trips = [];
        for (let left = seconds; left > 0; left -= 5) {
          await pause(5000);
          trips.push(await tripsOf(() => store.get("k")));
        }
        return trips;
      };
      await store.put("k", "v");
      cluster.isolate(1);
      expect(new Set((await readFor(30)).slice(1))).toEqual(new Set([2]));
      cluster.heal();
      expect((await readFor(150)).at(-1)).toBe(1);
    }),
  );
});

describe("a follower falls silent", () => {
  const ALL_PATHS: Path[] = ["socket", "post", ...EDGE_PATHS];

  test.each(ALL_PATHS)("by %s, no default lock is lost", (path) =>
    inRegions(continents(1), async ({ siteIn, silence }) => {
      const holdings = [];
      // Their renewals are spread over a renewal interval.
      for (let lock = 0; lock < 12; lock += 1) {
        holdings.push(await new Mutex(siteIn(2).connect(path), `lock-${lock}`).lock());
      }
      silence(2, 60_000);
      await pause(30_000);
      expect(holdings.filter(({ signal }) => signal.aborted)).toHaveLength(0);
    }),
  );

  // Without a socket, an attempt ends after its member's share of the timeout: a third of 10 s, or of the edge's 5.
  test.each(ALL_PATHS.map((path) => [path, path === "post" ? 4000 : 3000] as const))(
    "by %s, writes pause for at most %d ms, none fails, and each applies once",
    async (path, pauseMax) => {
      for (const seed of SEEDS) {
        await inRegions(continents(seed), async ({ siteIn, silence }) => {
          const region = 1 + (seed % 2);
          const store = siteIn(region).connect(path);
          // The held requests arrive in the end, and must have no effect then.
          setTimeout(() => silence(region, 15_000), 1000 + Math.random() * 1000);
          let longest = 0;
          for (let count = 1; count <= 80; count += 1) {
            const increment = async () => expect(await store.increment("n")).toBe(count);
            longest = Math.max(longest, await millisecondsOf(increment));
          }
          expect(longest).toBeGreaterThan(1000);
          expect(longest).toBeLessThanOrEqual(pauseMax);
        });
      }
    },
  );

  test.each(ALL_PATHS)(
    "by %s, a watch of a client that makes no calls resumes within 10 s, without a gap",
    async (path) => {
      for (const seed of SEEDS) {
        await inRegions(continents(seed), async ({ siteIn, silence }) => {
          const writer = siteIn(0).connect("socket");
          const watch = siteIn(1).connect(path).watch("n");
          const events = watch[Symbol.asyncIterator]();
          await watch.ready;
          setTimeout(() => silence(1, 60_000), seed * 1100);
          for (let count = 1; count <= 20; count += 1) {
            await pause(400);
            await writer.increment("n");
            const next = async () =>
              expect((await events.next()).value?.entry.value).toBe(`${count}`);
            expect(await millisecondsOf(next)).toBeLessThanOrEqual(10_000);
          }
        });
      }
    },
  );

  test("server-sent events resume within 10 s", () =>
    inRegions(continents(1), async ({ siteIn, silence }) => {
      const response = await siteIn(1).fetch("/watch?key=announced");
      silence(1, 60_000);
      await siteIn(0).connect("socket").put("announced", "v");
      const untilEvent = async () => {
        for await (const chunk of response.body as AsyncIterable<Uint8Array>) {
          if (new TextDecoder().decode(chunk).includes("announced")) return;
        }
        expect.unreachable("the stream has ended");
      };
      expect(await millisecondsOf(untilEvent)).toBeLessThanOrEqual(10_000);
    }));

  test("a new isolate that lists it first doesn't wait for it", () =>
    inRegions(EQUAL, async ({ siteIn, silence }) => {
      const store = siteIn(2, [1, 0, 2]).connect("openStore");
      silence(1, 60_000);
      expect(await tripsOf(() => store.put("k", "v"))).toBe(2);
    }));
});

describe("a slow network is no failure", () => {
  test.each(SOCKET_PATHS)("by %s, a response that takes 8 s to arrive is requested once", (path) =>
    inRegions(EQUAL, async ({ cluster, siteIn }) => {
      const site = siteIn(1);
      const store = site.connect(path);
      // Without a watch, the edge would hedge the read.
      await store.watch("other").ready;
      await store.put("k", "v");
      // Only this socket is held up, as it is behind a large message.
      site.links.setRoundTrip(cluster.member(1), 16_000);
      const read = millisecondsOf(localRead(store));
      await pause(10);
      site.links.setRoundTrip(cluster.member(1), 0);
      expect(await read).toBeGreaterThan(8000);
      expect(new Set(site.subrequests.map((url) => new URL(url).host))).toEqual(
        new Set(["member-2"]),
      );
    }),
  );

  test.each(SOCKET_PATHS)(
    "by %s, a socket whose round trip has grown to 2 s is soon left alone",
    (path) =>
      inRegions(EQUAL, async ({ cluster, siteIn }) => {
        const site = siteIn(1);
        const store = site.connect(path);
        await store.watch("other").ready;
        for (const member of cluster.members) site.links.setRoundTrip(member, 2000);
        await store.put("k", "v");
        const { length } = site.subrequests;
        for (let call = 0; call < 20; call += 1) {
          await store.put("k", "v");
          await pause(call * 400);
        }
        expect(site.subrequests).toHaveLength(length);
      }),
  );

  test("a new isolate writes at a round trip of 2 s to every member, if its timeout allows for that", () =>
    inRegions(EQUAL, async ({ cluster, siteIn }) => {
      const site = siteIn(1);
      for (const member of cluster.members) site.links.setRoundTrip(member, 2000);
      expect((await site.fetch("/kv/k?timeout=10000", { method: "PUT", body: "v" })).status).toBe(
        200,
      );
    }));
});

test("a default lock survives the silent loss of its socket to the only endpoint", () =>
  inRegions(EQUAL, async ({ cluster, siteIn }) => {
    const site = siteIn(1, [1]);
    const store = site.connect("socket");
    const { signal } = await new Mutex(store, "lock").lock();
    // Everything later on this socket waits behind one message that never arrives.
    site.links.setRoundTrip(cluster.member(1), 1_000_000);
    store.watch("k");
    await pause(10);
    site.links.setRoundTrip(cluster.member(1), 0);
    await pause(30_000);
    expect(signal.aborted).toBe(false);
  }));

test.each(SOCKET_PATHS)(
  "the leader is killed: by %s, no more leases of 5 s are given up than a plain HTTP loop must",
  async (path) => {
    const lost = { byClient: 0, byLoop: 0 };
    for (let seed = 1; seed <= 30; seed += 1) {
      await inRegions(continents(seed), async ({ cluster, siteIn }) => {
        const hold = async (region: number) => {
          await pause(Math.random() * 1700);
          const site = siteIn(region);
          const [lease, granted] = await Promise.all([
            siteIn(region).connect(path).lease({ ttl: 5 }),
            site.fetch("/lease", { method: "POST", body: '{"ttl":5}' }),
          ]);
          const { id } = (await granted.json()) as { id: string };
          // A holder may rely on a lease for its TTL after it has sent a renewal that succeeded.
          let heldUntil = Infinity;
          let hasLapsed = false;
          for (const end = performance.now() + 12_000; performance.now() < end;) {
            const sentAt = performance.now();
            const { ok } = await site.fetch(`/lease/${id}/keepalive`, { method: "POST" });
            hasLapsed ||= performance.now() > heldUntil;
            if (ok) heldUntil = sentAt + 5000;
            await pause(ok ? sentAt + 5000 / 3 - performance.now() : 100);
          }
          lost.byClient += Number(lease.signal.aborted);
          lost.byLoop += Number(hasLapsed);
        };
        setTimeout(() => cluster.member(0).kill(), 5000);
        await Promise.all([...REGIONS, ...REGIONS].map(hold));
      });
    }
    console.log(`by ${path}, of 180 leases:`, lost);
    expect(lost.byClient).toBeLessThanOrEqual(lost.byLoop);
  },
);
