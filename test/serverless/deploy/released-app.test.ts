/** Today's Worker goes on with the Durable Objects that a release stored. `test/released/app.ts` records them. */
import { globSync, readFileSync } from "node:fs";
import { dirname, join } from "node:path";
import { afterAll, beforeAll, describe, expect, test } from "vitest";
import { JobQueue, UniqueError } from "../../../shared/sdk/client/index.ts";
import type { Store } from "../../../shared/sdk/client/index.ts";
import type { StrictEdge } from "../../edge/edge.ts";
import { tasks } from "../../released/app-definitions.ts";
import { STORE_NAMES, connectTo, digestAt, putBulk, startApp, taskOf } from "../../released/app.ts";
import type { RecordedApp } from "../../released/app.ts";
import { unpackFolder } from "../../released/files.ts";
import { makeTempDir, removeTempDir } from "../../support/processes/temp-dir.ts";

const RELEASED = join(import.meta.dirname, "..", "..", "released");
const WAIT = { timeout: 60_000, interval: 100 };

describe.each(globSync("*/app", { cwd: RELEASED }).map(dirname))("the app of %s", (release) => {
  const kept = join(RELEASED, release, "app");
  const recorded = JSON.parse(readFileSync(join(kept, "state.json"), "utf8")) as RecordedApp;
  let app: StrictEdge;
  beforeAll(async () => {
    const work = makeTempDir("released-app");
    unpackFolder(join(kept, "do"), join(work, "do"));
    app = await startApp(work);
    return async () => {
      await app.stop();
      removeTempDir(work);
    };
  });

  describe.each(STORE_NAMES)("its store %s", (name) => {
    let store: Store<string>;
    beforeAll(() => {
      store = connectTo(app, name);
    });
    afterAll(() => store.close());

    test("has its keys and their history, also after further writebacks", async () => {
      const digests = recorded.stores[name] ?? [];
      const read = () => Promise.all(digests.map(({ revision }) => digestAt(store, revision)));
      expect(digests).toHaveLength(2);
      expect(await read()).toEqual(digests);
      await putBulk(store, "data/a/");
      expect(await read()).toEqual(digests);
      expect(await store.secondsLeft("data/expiring")).toBeGreaterThan(0);
    });

    test("queries and maintains the indexes of its collection", async () => {
      const records = tasks.in(store);
      const found = async (...query: Parameters<typeof records.query>): Promise<string[]> => {
        const { entries } = await records.query(...query).list();
        return entries.map(({ key }) => key);
      };
      expect(await records.get("5")).toEqual(taskOf(5));
      expect(await found("byOwner", { equals: "ada", lt: 2 })).toEqual(["4", "2"]);
      expect(await found("byTag", { equals: "tag 1" })).toEqual(["1", "4"]);
      await expect(records.put("copy", taskOf(1))).rejects.toBeInstanceOf(UniqueError);
      await records.put("1", taskOf(6));
      expect(await found("byTag", { equals: "tag 1" })).toEqual(["4"]);
      expect((await records.check()).problems).toEqual([]);
    });

    test("remembers the ID of a job, the name of a debounced one, and a dead letter", async () => {
      const queue = new JobQueue(store, "mail");
      expect(await queue.add("again", { id: "once" })).toMatchObject({ isDuplicate: true });
      expect(await queue.counts()).toMatchObject({ later: 1, dead: 1 });
      await queue.add("replaced", { delaySeconds: 3600, debounce: "digest" });
      expect(await queue.counts()).toMatchObject({ later: 1 });
      const { value: letter } = await queue.deadLetters().next();
      expect(letter).toMatchObject({
        value: "dead",
        error: expect.stringMatching(/no such address/),
      });
    });

    test("gives a worker the waiting jobs by priority, and the one that was running", async () => {
      const ran: string[] = [];
      await using _worker = new JobQueue(store, "mail").work(({ value }) => void ran.push(value));
      await expect.poll(() => ran.toSorted(), WAIT).toEqual(["first", "running", "second"]);
      expect(ran.indexOf("first")).toBeLessThan(ran.indexOf("second"));
    });

    test("runs the job and the tick that have fallen due since", async ({ skip }) => {
      skip(Date.now() < recorded.dueAt, "this machine's clock is behind the recording");
      for (const key of ["ran/reminders/0", `ran/ticks/${recorded.dueAt}`]) {
        await expect.poll(() => store.get(key), WAIT).toMatchObject({ value: "1" });
      }
    });
  });
});
