/**
 * Declared collections under `runJobs`, and the built-in functions of the console and the command line.
 *
 * @module-tag slow
 */
import { setTimeout as sleep } from "node:timers/promises";
import { describe, expect, onTestFinished, test, vi } from "vitest";
import { cbor } from "../../../../shared/sdk/client/cbor.ts";
import type { Admin } from "../../../../shared/sdk/client/functions/admin.ts";
import { ErrorLog } from "../../../../shared/functions/error-log.ts";
import { queueIn } from "../../../../shared/sdk/client/functions/index-upkeep.ts";
import {
  bytes,
  collection,
  defineFunctions,
  functionsOf,
  json,
  runJobs,
} from "../../../../shared/sdk/client/index.ts";
import type { Functions } from "../../../../shared/sdk/client/index.ts";
import { Places } from "../../../../shared/sdk/client/collections/places.ts";
import { startTestCluster } from "../../../../shared/sdk/testing/index.ts";
import { newRelease, oldRelease, oldTasks, tasks } from "../../../support/task-releases.ts";
import { useVirtualTime } from "../../../support/virtual-time.ts";

useVirtualTime();

const QUIET = { onError: () => undefined };
const WAIT = { timeout: 50_000 };

async function start(functions: Functions = newRelease) {
  const cluster = await startTestCluster({ functions });
  onTestFinished(() => cluster.stop());
  const store = cluster.connect();
  const deploy = async (release = functions): Promise<void> => {
    const jobs = await runJobs(store, release, { ...QUIET, untilEmpty: true });
    await jobs.done;
  };
  return {
    store,
    deploy,
    api: functionsOf<typeof newRelease>(store),
    admin: functionsOf<Admin>(store),
  };
}

describe("a deploy", { timeout: 60_000 }, () => {
  test("builds, repairs and drops indexes in every namespace, and a rollback undoes it", async () => {
    const { store, deploy } = await start();
    const teams = Array.from({ length: 102 }, (_, team) => store.namespace(`teams/${team}/`));
    for (const place of [store, ...teams])
      await oldTasks.in(place).put("1", { title: "Milk", points: 1 });
    await deploy();
    for (const place of [store, ...teams]) {
      const { entries } = await place.namespace("tasks/index/").list({ all: true });
      expect(entries.map(({ key }) => key)).toEqual([
        "bySlug/sMilk!/#1",
        "byStatus/sopen!/#1",
        "byTitle/smilk!/#1",
      ]);
    }
    await store.delete({ prefix: "teams/" });
    await deploy(oldRelease);
    expect(await oldTasks.in(store).check()).toMatchObject({ entries: 2, problems: [] });
  });

  test("without a change takes one read", async () => {
    const { store, deploy } = await start();
    await deploy();
    const calls = vi.spyOn(store.scope.client, "call");
    await newRelease.upkeep.plan(store);
    expect(calls.mock.calls.map(([{ method }]) => method)).toEqual(["range"]);
  });

  test("of a unique index stops no save, and lets no duplicate in", async () => {
    const { store, deploy, api } = await start();
    await collection("tasks/").in(store).put("1", { title: "Milk" });
    await expect(api.save("2", "Milk")).rejects.toMatchObject({ status: "alreadyExists" });
    await api.save("2", "Tea");
    await expect(api.save("3", "Milk")).rejects.toMatchObject({ status: "alreadyExists" });
    await api.save("1", "Milk");
    await deploy();
    expect(await api.countSlugs()).toBe(2);
  });

  test("that meets a duplicate leaves a dead letter, until a repair succeeds", async () => {
    const { store, deploy, api, admin } = await start();
    for (const id of ["1", "2"]) await oldTasks.in(store).put(id, { title: "Milk" });
    await deploy();
    const { value: letter } = await queueIn(store).deadLetters().next();
    expect(letter?.error).toMatch(/tasks\/ are not up to date.*"1".*"bySlug"/);
    await api.save("2", "Tea");
    await admin["quorate.repair"]("tasks/");
    await deploy();
    expect(await api.countSlugs()).toBe(2);
    expect(await queueIn(store).counts()).toMatchObject({ dead: 0 });
  });

  test("leaves the worker of the release before no index to change", async () => {
    const { store, deploy } = await start();
    await oldTasks.in(store).put("1", { title: "Milk" });
    await deploy(oldRelease);
    await using _old = await runJobs(store, oldRelease, QUIET);
    await newRelease.upkeep.plan(store);
    await using _jobs = await runJobs(store, newRelease, QUIET);
    await expect
      .poll(() => tasks.in(store).check(), WAIT)
      .toMatchObject({ entries: 3, problems: [] });
  });

  test("makes a function wait for its index, but not for ever", async () => {
    const { store, api } = await start();
    await oldTasks.in(store).put("1", { title: "Milk" });
    const failing = api.countSlugs().catch((error: unknown) => error);
    await sleep(8000);
    expect(await Promise.race([failing, sleep(1, "still waits")])).toMatchObject({
      status: "unavailable",
      message: expect.stringContaining("is being built"),
    });
    const calls = Promise.all([api.countSlugs(), api.save("1", "Tea")]);
    await sleep(500);
    await tasks.in(store).dropIndex("byPoints");
    await tasks.in(store).build();
    await sleep(2000);
    expect(await Promise.race([calls, sleep(1, "still wait")])).toEqual([1, undefined]);
  });
});

test("a pattern finds its places in order, from any of them on", async () => {
  const { store } = await start();
  const expected = ["a-b/x/1/t/", "a/x/1/t/", "a/x/2/t/", "é/x/1/t/"];
  const keys = [
    ...expected.map((place) => `${place}catalog`),
    "a",
    "a/x/3",
    "a/x/4/u/1",
    "b/y/1/t/1",
  ];
  await store.putMany(keys.map((key) => [key, ""] as const));
  const places = new Places("*/x/*/", "t/");
  for (const [position, after] of [undefined, ...expected].entries()) {
    expect(await places.find(store.as(bytes), { after, limit: 2 })).toEqual(
      expected.slice(position, position + 2),
    );
  }
  expect(
    [...expected, "a/b/x/1/t/", "a/x/1/t/1"].filter((place) => places.includes(place)),
  ).toEqual(expected);
});

test("a declaration's mistakes are named", () => {
  expect(() => tasks.inEach("teams/*")).toThrow("a slash after each star");
  expect(() => defineFunctions({ tasks, oldTasks })).toThrow("share the keys tasks/");
});

test("a namespace among the keys of a declared collection is refused", async () => {
  const cards = collection("cards/", { codec: json<string>() });
  const lists = collection("lists/", { codec: json<string>() });
  const functions = defineFunctions({
    cards: cards.inEach("board/*/"),
    lists: lists.inEach("board/*/"),
    add: (tx, board: string) => cards.in(tx.as(json(), `board/${board}/`)).put("1", board),
  });
  const { store } = await start(functions);
  const api = functionsOf<typeof functions>(store);
  for (const board of ["bob/cards/records", "bob/lists/index/x", "bob/cards/manifests"]) {
    await expect(api.add(board)).rejects.toThrow("is among the keys of the collection");
    expect(() => cards.in(store.namespace(`board/${board}/`))).toThrow("is among the keys");
  }
  for (const board of ["bob", "records", "bob/archive"]) await api.add(board);
  expect(await store.count({ prefix: "board/bob/cards/records/" })).toBe(1);
});

test("a missing tenant as the namespace doesn't select the whole store", async () => {
  const functions = defineFunctions({
    ofTenant: (tx, tenant?: string) => tx.as(json(), tenant).get("key"),
    ofStore: (tx) => tx.as(json()).get("key"),
  });
  await using cluster = await startTestCluster({ functions });
  await cluster.connect().put("key", "1");
  const api = functionsOf<typeof functions>(cluster.connect({ caller: { subject: "ada" } }));
  await expect(api.ofTenant()).rejects.toThrow("the namespace is undefined");
  expect(await api.ofStore()).toBe(1);
});

describe("the built-in functions", () => {
  test("edit a record at the revision that was seen, and keep its TTL", async () => {
    const { store, admin } = await start();
    await tasks.in(store).put("1", { title: "Mlik", status: "open" }, { ttl: 500 });
    const { revision } = await admin["quorate.record"]("tasks/", "1");
    const edits = [{ id: "1", revision, value: { title: "Milk", colour: "red" } }];
    expect(await admin["quorate.edit"]("tasks/", { edits })).toEqual({
      written: 1,
      dropped: ["colour"],
    });
    await expect(admin["quorate.edit"]("tasks/", { edits })).rejects.toThrow(
      "changed by somebody else",
    );
    const { rows } = await admin["quorate.rows"]("tasks/", {
      index: "byTitle",
      options: { equals: "milk" },
    });
    expect(rows.map(({ id }) => id)).toEqual(["1"]);
    expect(await store.secondsLeft("tasks/records/1")).toBeLessThan(503);
  });

  test("say which records JSON would change", async () => {
    const events = collection("events/", { codec: cbor<unknown>() });
    const { store, admin } = await start(defineFunctions({ events }));
    await events.in(store).put("plain", { at: 1 });
    await events.in(store).put("dated", { at: new Date(1) });
    expect(await admin["quorate.record"]("events/", "plain")).toMatchObject({ isLossy: false });
    expect(await admin["quorate.record"]("events/", "dated")).toMatchObject({ isLossy: true });
  });

  test("refuse a caller that is no admin, even if its token names them", async () => {
    const { store } = await start();
    const caller = { subject: "ada", tenant: undefined, isAdmin: false };
    const request = {
      method: "run",
      name: "quorate.functions",
      args: json().encode([]),
      caller,
    } as const;
    const { outcome } = await store.scope.client.call(request);
    expect(json().decode(outcome)).toMatchObject({ error: { status: "permissionDenied" } });
  });
});

test("the log keeps a function's last five messages, and a flood of errors costs few rows", () => {
  const save = vi.fn<() => void>();
  const log = new ErrorLog({ load: () => undefined, save });
  for (const message of "abcdefgff") log.add("fail", new Error(message), { time: 1 });
  expect(log.of("fail").map(({ message, count }) => message + count)).toEqual([
    "f3",
    "g1",
    "e1",
    "d1",
    "c1",
  ]);
  expect(save).toHaveBeenCalledTimes(5);
});
