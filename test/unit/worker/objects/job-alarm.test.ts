/** A voter's record of when its job queues need a check, in the races that the simulator seldom hits. */
import { setImmediate as settled } from "node:timers/promises";
import { expect, test } from "vitest";
import { EMPTY, utf8 } from "../../../../shared/base/bytes.ts";
import { formatTime } from "../../../../shared/sdk/client/jobs/job-layout.ts";
import { JobAlarm } from "../../../../worker/objects/functions/job-alarm.ts";
import type { QueueState } from "../../../../worker/objects/functions/job-checks.ts";

/** A voter with the queue "mails", whose first check is in flight. */
function checking(store = { isEmpty: (): boolean => false, isUploading: false }) {
  const stored = new Map<string, unknown>();
  const voter = {
    alarm: Infinity,
    writes: 0,
    now: 1000,
    respond: (_states: QueueState[]): void => undefined,
  };
  const start = (): JobAlarm =>
    new JobAlarm({
      declared: {
        queues: new Set(["mails"]),
        fingerprint: "mails",
        planners: new Map(),
        confirms: () => true,
        placeToReview: () => undefined,
      },
      storage: {
        get: (key) => stored.get(key),
        put(key, value) {
          stored.set(key, value);
          voter.writes += 1;
        },
        delete: (key) => stored.delete(key),
      },
      now: () => voter.now,
      setAlarm: (time) => void (voter.alarm = time),
      check: () => new Promise((resolve) => (voter.respond = resolve)),
      report: () => undefined,
    });
  const jobs = start();
  jobs.fired(store);
  const finish = async (): Promise<void> => {
    voter.respond([{ state: "idle" }]);
    await settled();
  };
  return { voter, jobs, start, finish };
}

test("a job that is added during a check outlasts its result, and a restart", async () => {
  const { voter, jobs, start, finish } = checking();
  const key = utf8(`mails/later/${formatTime(90_000_000)}-id-0`);
  const kv = { key, value: EMPTY, createRevision: 2, modRevision: 2, version: 1, lease: 0n };
  jobs.changed([{ revision: 2, events: [{ type: "put", kv }] }]);
  await finish();
  expect(voter.alarm).toBe(90_000);
  voter.alarm = Infinity;
  start();
  expect(voter.alarm).toBe(90_000);
});

test("a voter without jobs wakes without a write or an alarm", async () => {
  const { voter, start, finish } = checking();
  await finish();
  const { writes } = voter;
  start();
  expect(voter).toMatchObject({ writes, alarm: Infinity });
});

test("a voter that stops for a restore stores nothing more, and then checks its queues", async () => {
  const { voter, jobs, start, finish } = checking();
  const { writes } = voter;
  jobs.stop();
  await finish();
  expect(voter).toMatchObject({ writes, alarm: 16_000 });
  start();
  expect(voter.alarm).toBe(1000);
});

test("an empty store is checked only after a grace period and any upload, so it can be restored", async () => {
  const store = { isEmpty: () => true, isUploading: true };
  const { voter, start, finish } = checking(store);
  await finish();
  expect(voter.alarm).toBe(901_000);
  voter.now = voter.alarm;
  start().fired(store);
  await finish();
  expect(voter.alarm).toBe(916_000);
  voter.now = voter.alarm;
  start().fired({ ...store, isUploading: false });
  await finish();
  expect(voter.alarm).toBe(Infinity);
});

test("the first write ends the grace period, also after an eviction", () => {
  const { voter, start } = checking({ isEmpty: () => true, isUploading: false });
  const key = utf8("any");
  const kv = { key, value: EMPTY, createRevision: 2, modRevision: 2, version: 1, lease: 0n };
  start().changed([{ revision: 2, events: [{ type: "put", kv }] }]);
  expect(voter.alarm).toBe(1000);
});

test("checks that start a worker don't back off, but failed ones do", async () => {
  const store = { isEmpty: () => false, isUploading: false };
  const { voter, jobs } = checking(store);
  const pauses: number[] = [];
  const started: QueueState[] = [{ state: "waiting" }];
  for (const states of [started, started, started, [], [], []]) {
    voter.respond(states);
    await settled();
    pauses.push((voter.alarm - voter.now) / 1000);
    voter.now = voter.alarm;
    jobs.fired(store);
  }
  expect(pauses).toEqual([15, 15, 15, 15, 30, 60]);
});

test("a queue's stall and its backoff end when all queues are checked, as after a deploy", async () => {
  const { voter, jobs } = checking();
  const findWaiting = async (): Promise<number> => {
    voter.respond([{ state: "waiting", head: "the same job" }]);
    await settled();
    return voter.alarm - voter.now;
  };
  const store = { isEmpty: (): boolean => false, isUploading: false };
  for (let checks = 0; checks < 5; checks += 1) {
    voter.now += await findWaiting();
    jobs.fired(store);
  }
  voter.now += await findWaiting();
  expect(jobs.problems()).toHaveLength(1);
  jobs.checkAll();
  jobs.fired(store);
  expect(await findWaiting()).toBe(15_000);
  expect(jobs.problems()).toEqual([]);
});
