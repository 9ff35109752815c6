/** Tests the search for job queues, over a sorted list of keys. */
import * as fc from "fast-check";
import { expect, test } from "vitest";
import { findQueues } from "../../../shared/app-health/find-queues.ts";
import type { ReadKeys } from "../../../shared/app-health/key-reader.ts";
import { formatJobName, readyKey } from "../../../shared/sdk/client/jobs/job-layout.ts";

const JOB = {
  time: 1,
  id: "a-b/c",
  attempts: 0,
  priority: 0,
  timeLimit: 0,
  crashes: 0,
  isAlone: false,
};
const many = (count: number, name: (n: number) => string): string[] =>
  Array.from({ length: count }, (_, n) => name(n));

function reader(keys: readonly string[]): ReadKeys {
  const sorted = keys.toSorted();
  return async (from, to, limit) => {
    const names = sorted.filter((name) => name >= from && (to === undefined || name < to));
    return { names: names.slice(0, limit), more: names.length > limit };
  };
}

test("a job in any state or a live worker reveals its queue, and similar keys don't", async () => {
  const job = formatJobName({ ...JOB, attempts: 2, priority: 3, timeLimit: 5, isAlone: true });
  const keys = [
    `a/${readyKey(JOB)}`,
    `app/b/${readyKey({ ...JOB, priority: -1 })}`,
    `c/later/${job}`,
    `d/held/7e47915ae942e9d/${job}`,
    `e/dead/${job}/error`,
    "f/alive/7e47915ae942e9d",
    "pods/ready/web-1",
    "hosts/alive/db",
    "orders/ready/1700000000000000-A17-2-2027",
  ];
  expect(await findQueues(reader(keys), "")).toEqual({
    names: ["a", "app/b", "c", "d", "e", "f"],
    isComplete: true,
  });
});

test("large folders and long queues don't hide the queues that follow them", async () => {
  const keys = [
    ...many(2000, (n) => `accounts/${n}/profile`),
    ...many(2000, (time) => `jobs/a/${readyKey({ ...JOB, time })}`),
    `jobs/b/${readyKey(JOB)}`,
    ...many(2000, (n) => `users/${n}`),
    `work/${readyKey(JOB)}`,
  ];
  const limits = { reads: 20, keys: 10 };
  expect(await findQueues(reader(keys), "", limits)).toEqual({
    names: ["jobs/a", "jobs/b", "work"],
    isComplete: false,
  });
  expect(await findQueues(reader(keys), "jobs/", limits)).toEqual({
    names: ["jobs/a", "jobs/b"],
    isComplete: true,
  });
});

test("with enough reads, every queue is found", async () => {
  const name = fc.string({ unit: fc.constantFrom("a", "b", "/", "0"), minLength: 1, maxLength: 5 });
  await fc.assert(
    fc.property(fc.uniqueArray(name), fc.uniqueArray(name), async (queues, others) => {
      const keys = [...others, ...queues.map((queue) => `${queue}/${readyKey(JOB)}`)];
      const found = await findQueues(reader(keys), "", { reads: 1000, keys: 1 });
      expect(found).toEqual({ names: queues.toSorted(), isComplete: true });
    }),
  );
});
