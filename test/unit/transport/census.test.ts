/** shared/transport/census: which cluster a list of members stands for. */
import { expect, onTestFinished, test, vi } from "vitest";
import { VOTE_MILLISECONDS } from "../../../shared/transport/census-tuning.ts";
import { Census } from "../../../shared/transport/census.ts";
import { turnMilliseconds } from "../../../shared/transport/attempt-timeout.ts";
import { urlTag } from "../../../shared/wire/cluster-identity.ts";
import type { LinkWelcome } from "../../../shared/wire/link.ts";

/** Each letter of `hosts` is one member. */
function cluster(clusterId: bigint, hosts: string): LinkWelcome {
  const memberTags = hosts.split("").map((host) => [urlTag(`http://${host}`)]);
  const server = { server: "member", memberId: 1n } as const;
  return { kind: "welcome", version: 1, clusterId, appliedIndex: 1, memberTags, ...server };
}

const NAMES = ["http://a", "http://b", "http://c"];
const OURS = cluster(1n, "abc");
const STRAY = cluster(2n, "a");
const SILENT = new Promise<LinkWelcome>(() => undefined);

type Listed = (LinkWelcome | typeof SILENT | undefined)[];

/** Returns a function that gives one census's verdict on the first of the members. */
function newCensus(): (members: Listed, now?: number) => Promise<string> {
  let time = 0;
  const census = new Census(NAMES, () => time);
  return async (members, now = time) => {
    time = now;
    const doubt = census.admit("http://a", members[0] as LinkWelcome, async (name) => {
      return members[NAMES.indexOf(name)] ?? Promise.reject(new Error("down"));
    });
    return doubt?.then(() => "confirmed").catch(() => "refused") ?? "believed";
  };
}

test.each<[string, string, Listed]>([
  ["a healthy member", "believed", [OURS, SILENT, SILENT]],
  ["a member behind a proxy", "believed", [cluster(1n, "xyz"), SILENT, SILENT]],
  ["a stray member", "refused", [STRAY, OURS, OURS]],
  ["a stray member beside one that is down", "refused", [STRAY, undefined, OURS]],
  ["a member of staging", "refused", [cluster(2n, "ayz"), OURS, OURS]],
  ["a joining member beside a silent one", "confirmed", [cluster(1n, ""), SILENT, OURS]],
])("%s is %s", async (_, verdict, members) => {
  expect(await newCensus()(members)).toBe(verdict);
});

test("a restored cluster is followed at once", async () => {
  const verdictOn = newCensus();
  const restored = cluster(3n, "abc");
  await verdictOn([OURS]);
  expect(await verdictOn([restored, restored, OURS])).toBe("confirmed");
  expect(await verdictOn([restored])).toBe("believed");
});

test("a lone member is used only until the others contradict it", async () => {
  const verdictOn = newCensus();
  expect(await verdictOn([STRAY])).toBe("confirmed");
  expect(await verdictOn([STRAY, OURS, OURS], VOTE_MILLISECONDS)).toBe("refused");
  expect(await verdictOn([STRAY])).toBe("refused");
});

test("an outvoted cluster needs a majority, however long the others are down", async () => {
  const verdictOn = newCensus();
  await verdictOn([STRAY, undefined, OURS]);
  expect(await verdictOn([STRAY], 100 * VOTE_MILLISECONDS)).toBe("refused");
  expect(await verdictOn([STRAY, STRAY])).toBe("confirmed");
});

test("a restore to one machine is followed, although the old cluster's last vote refused it at first", async () => {
  let time = 0;
  const census = new Census(NAMES, () => time);
  const down = (): Promise<LinkWelcome> => Promise.reject(new Error("down"));
  await census.admit("http://b", OURS, down);
  await expect(census.admit("http://a", STRAY, down)).rejects.toThrow("belongs to the cluster 2");
  time += 2 * VOTE_MILLISECONDS;
  await census.admit("http://a", STRAY, down);
  // The choice is provisional, so a socket that still reaches the old cluster stays open.
  expect(census.standing("http://b", OURS, down)?.refusal()).toBeUndefined();
  await census.admit("http://a", STRAY, async () => STRAY);
  time += VOTE_MILLISECONDS;
  await census.admit("http://a", STRAY, async () => STRAY);
  expect(census.standing("http://b", OURS, down)?.refusal()?.code).toBe("wrongCluster");
});

test("a recount doesn't hold a call for silent members, and their late votes count", async () => {
  const verdictOn = newCensus();
  vi.useFakeTimers();
  onTestFinished(() => void vi.useRealTimers());
  const late = Promise.withResolvers<LinkWelcome>();
  await verdictOn([STRAY]);
  const verdict = verdictOn([STRAY, late.promise, late.promise], VOTE_MILLISECONDS);
  await vi.advanceTimersByTimeAsync(300);
  late.resolve(OURS);
  expect(await verdict).toBe("confirmed");
  await vi.advanceTimersByTimeAsync(1);
  expect(await verdictOn([STRAY])).toBe("refused");
});

test("a forced cluster is served within the shortest turn, but replaces none without a whole count", async () => {
  vi.useFakeTimers();
  onTestFinished(() => void vi.useRealTimers());
  const running = newCensus();
  await running([OURS]);
  const verdicts = [newCensus(), running].map((verdictOn) => verdictOn([STRAY, SILENT, SILENT]));
  await vi.advanceTimersByTimeAsync(turnMilliseconds(5000, 0) - 1);
  const soFar = verdicts.map((verdict) => Promise.race([verdict, Promise.resolve("waits")]));
  expect(await Promise.all(soFar)).toEqual(["confirmed", "waits"]);
});
