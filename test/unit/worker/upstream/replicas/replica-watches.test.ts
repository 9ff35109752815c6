/** How long a watch waits for an unresponsive replica before it goes to the members. */
import { afterEach, beforeEach, expect, test, vi } from "vitest";
import { defaultPlatform } from "../../../../../shared/transport/platform.ts";
import { watchRequest } from "../../../../support/clients/watch-request.ts";
import {
  FollowedRanges,
  rangeOf,
} from "../../../../../worker/upstream/replicas/followed-ranges.ts";
import { ReplicaWatches } from "../../../../../worker/upstream/replicas/replica-watches.ts";
import { configOf } from "../../../../../worker/upstream/edge-config.ts";
import { MemberCaller } from "../../../../../worker/upstream/members/member-caller.ts";

beforeEach(() => {
  vi.useFakeTimers();
});
afterEach(() => {
  vi.useRealTimers();
});

test("a replica that can't be reached in time is skipped for a while, and the members serve", async () => {
  let dials = 0;
  const platform = { ...defaultPlatform(), now: () => Date.now() };
  const fetch = (): Promise<Response> => {
    dials += 1;
    return new Promise(() => undefined);
  };
  const followed = new FollowedRanges(["a/"], {
    cluster: "c",
    waitMilliseconds: 1000,
    shard: 0,
    stubOf: () => ({ fetch, linkGroup: async () => undefined }),
  });
  const client = new MemberCaller({ ...configOf({ QUORATE_PEERS: "http://unused" }), platform });
  const way = new ReplicaWatches(followed, client, "weur");
  const answers: unknown[] = [];
  const watch = async (): Promise<void> => {
    const create = watchRequest({ ...rangeOf("a/"), startRevision: 0 });
    const listener = { response: () => undefined, end: () => undefined };
    answers.push(await way.watch(create, listener));
  };
  void watch();
  await vi.advanceTimersByTimeAsync(1001);
  expect(answers).toEqual([undefined]);
  void watch();
  await vi.advanceTimersByTimeAsync(1);
  expect([answers, dials]).toEqual([[undefined, undefined], 1]);
});
