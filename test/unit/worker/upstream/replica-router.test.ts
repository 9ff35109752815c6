/** How long a watch waits for an unresponsive replica before it goes to the members. */
import { afterEach, beforeEach, expect, test, vi } from "vitest";
import { Endpoints, endpointsAt } from "../../../../shared/sdk/client/endpoints.ts";
import { defaultPlatform } from "../../../../shared/sdk/client/platform.ts";
import { LinkCaller } from "../../../../shared/sdk/client/link-caller.ts";
import { WriteLanes } from "../../../../shared/sdk/client/write-lanes.ts";
import { watchRequest } from "../../../support/clients/watch-request.ts";
import { FollowedRanges, rangeOf } from "../../../../worker/upstream/followed.ts";
import { ReplicaRouter } from "../../../../worker/upstream/replica-router.ts";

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
  const options = {
    platform,
    role: "edge",
    token: "",
    endpoints: endpointsAt("http://unused", platform),
    lanes: new WriteLanes((count) => platform.randomBytes(count)),
    timeoutMilliseconds: 5000,
  } as const;
  const way = new ReplicaRouter(
    followed,
    options,
    "weur",
    (ring) => new LinkCaller({ ...options, endpoints: new Endpoints(ring) }),
  );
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
