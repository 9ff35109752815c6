/** Checks three voters, an idle store and a listing of large values against the platform's limits. */
import { utf8 } from "../../../../../shared/base/bytes.ts";
import { within } from "../../../../../shared/base/time/timers.ts";
import { secondsText } from "./scratch.ts";
import type { Check, Finding } from "./scratch.ts";

/** Voters that get two calls deeper with each write would pass Cloudflare's 16 at the eighth. */
const WRITES_IN_A_ROW = 12;
/** More than the six connections that an object may have open. */
const WRITES_AT_ONCE = 16;

/** Cloudflare doesn't reveal the depth of a call. It only fails one that is too deep. */
export const votersCheck: Check<"voters"> = {
  lines: ["voters"],
  voters: 3,
  async run(scratch) {
    const { members, header } = await scratch.admin().call("memberList", {});
    const keys = (prefix: string, length: number): string[] =>
      Array.from({ length }, (_, number) => `${prefix}/${number}`);
    const store = scratch.connect();
    let written = 0;
    const write = (put: Promise<unknown>): Promise<unknown> => put.then(() => (written += 1));
    scratch.step = "writing over one socket";
    for (const key of keys("socket", WRITES_IN_A_ROW)) await write(store.put(key, ""));
    await Promise.all(keys("burst", WRITES_AT_ONCE).map((key) => write(store.put(key, ""))));
    let term = header?.raft_term ?? 0n;
    for (const { ID } of members) {
      scratch.step = "writing through each voter";
      const voter = scratch.admin(ID);
      for (const key of keys(String(ID), WRITES_IN_A_ROW))
        await write(voter.call("put", { key: utf8(key) }));
      const all = await voter.call("range", {
        key: Uint8Array.of(0),
        range_end: Uint8Array.of(0),
        count_only: true,
      });
      term = all.header?.raft_term ?? term;
      if (Number(all.count) !== written) {
        return {
          voters: { result: "failed", text: `a voter has ${all.count} of ${written} keys` },
        };
      }
    }
    const text =
      `${members.length} voters took ${WRITES_IN_A_ROW} writes in a row each, and ${WRITES_AT_ONCE} at once, ` +
      `within the limits on call depth and connections; ${term - (header?.raft_term ?? 0n)} elections`;
    return { voters: { result: "ok", text } };
  },
};

/** A store stays awake for this long before a TTL expires. */
const AWAKE_SECONDS = 10;
/** A key expires up to a second late. The rest is for the alarm, the store's start and the network. */
const LATE_MILLISECONDS_MAX = 10_000;
const EARLY_MILLISECONDS_MAX = 250;

/** Leaves a store alone, with an open watch and a key whose TTL only an alarm can end. */
export function idleCheck(idleSeconds: number): Check<"eviction" | "alarm"> {
  const ttl = idleSeconds + AWAKE_SECONDS;
  return {
    lines: ["eviction", "alarm"],
    voters: 1,
    idleMilliseconds: ttl * 1000 + LATE_MILLISECONDS_MAX,
    async run(scratch) {
      const store = scratch.connect();
      const watch = store.watch("key", { only: "delete" });
      await watch.ready;
      await store.put("other", "");
      const sentAt = performance.now();
      await store.put("key", "", { ttl });
      const writtenAt = performance.now();
      const puts = await scratch.putsSinceStart();
      const sockets = scratch.sockets;
      scratch.step = `leaving a store idle until a TTL of ${ttl} s expires`;
      const milliseconds = writtenAt + ttl * 1000 + LATE_MILLISECONDS_MAX - performance.now();
      const late = new Error("late");
      const event = await within(
        watch[Symbol.asyncIterator]().next(),
        { milliseconds },
        () => late,
      ).catch((error: unknown) => {
        if (error !== late) throw error;
      });
      const lived = performance.now() - sentAt;
      const reconnects = scratch.sockets - sockets;
      const eviction: Finding =
        (await scratch.putsSinceStart()) < puts
          ? {
              result: "ok",
              text: `the idle store left memory; its watch reconnected ${reconnects} times`,
            }
          : {
              result: "failed",
              text: `the store stayed in memory for ${idleSeconds} idle seconds, so it may be billed for them`,
            };
      const isInTime = event?.done === false && lived >= ttl * 1000 - EARLY_MILLISECONDS_MAX;
      const text = `the open watch ${event === undefined ? "had not seen" : "saw"} a TTL of ${ttl} s expire after ${secondsText(lived)}`;
      return { eviction, alarm: { result: isInTime ? "ok" : "failed", text } };
    },
  };
}

const VALUE_BYTES = 1024 * 1024;
/** More than an object may read for one response, so that the listing needs several. */
const VALUES = 40;
/** Fewer would fit one response. */
const VALUES_MIN = 17;

/** The upload stops after `uploadMilliseconds`, so that a slow line doesn't count as a failure. */
export function listingCheck(uploadMilliseconds: number): Check<"listing"> {
  return {
    lines: ["listing"],
    voters: 1,
    async run(scratch) {
      const store = scratch.connect();
      const value = "v".repeat(VALUE_BYTES);
      const deadline = performance.now() + uploadMilliseconds;
      let written = 0;
      for (; written < VALUES && performance.now() < deadline; written += 1) {
        scratch.step = `writing value ${written + 1} of ${VALUES}`;
        await store.put(`values/${written}`, value);
      }
      const puts = await scratch.putsSinceStart();
      scratch.step = `listing ${written} values of 1 MiB`;
      let listed = 0;
      for await (const entry of store.entries({ prefix: "values/" }))
        if (entry.value === value) listed += 1;
      const found = (result: Finding["result"], text: string) => ({ listing: { result, text } });
      const text = `${listed} of ${written} values of 1 MiB were listed`;
      if (listed !== written) return found("failed", text);
      if (puts < written || (await scratch.putsSinceStart()) < puts) {
        return found(
          "failed",
          `${text}, but the store restarted, as it does when its memory is exceeded`,
        );
      }
      if (written < VALUES_MIN)
        return found("unknown", `${text}; the upload was too slow for more: raise --timeout`);
      return found("ok", `${text}, without a restart`);
    },
  };
}
