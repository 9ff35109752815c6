/**
 * Due work runs, or the store's health says why not. The production Worker runs on the simulated
 * platform without faults, so that hours of alarms take moments.
 */
import { Cron } from "croner";
import { expect, test } from "vitest";
import { pause } from "../../../../shared/base/time/timers.ts";
import {
  JobQueue,
  defineFunctions,
  defineJob,
  defineSchedule,
  json,
} from "../../../../shared/sdk/client/index.ts";
import type { Definitions, Store, Ticks } from "../../../../shared/sdk/client/index.ts";
import type { Run } from "../run.ts";
import { playStory, worker } from "../story.ts";

const MINUTE = 60_000;

/** One app's deployment. Its handlers note their runs. */
class App {
  readonly ran: string[] = [];
  /** The voters' calls of the job runner. */
  checks = 0;
  readonly #run: Run;

  constructor(run: Run) {
    this.#run = run;
    run.platform.onCall = ({ label }) => void (this.checks += Number(label === "fetch jobs"));
  }

  /** Without definitions it deploys the plain `PeerObject`. A write then wakes the store. */
  async deploy(definitions?: Definitions, variables: Record<string, string> = {}): Promise<void> {
    const { platform } = this.#run;
    platform.objectClass = definitions
      ? worker.withFunctions(defineFunctions(definitions))
      : worker.PeerObject;
    platform.deploy({ QUORATE_VOTERS: "1", ...variables });
    await this.use((store) => store.put("deployed", ""));
  }

  use<Result>(work: (store: Store<string>) => Promise<Result>): Promise<Result> {
    return this.#run.edge().withStore(undefined, work);
  }

  job(): Definitions[string] {
    return defineJob({ run: ({ value }) => void this.ran.push(String(value)) });
  }

  schedule(times: Ticks): Definitions[string] {
    return defineSchedule({ times, run: () => void this.ran.push("tick") });
  }

  async addOrder(): Promise<void> {
    await this.use((store) => new JobQueue(store.as(json()), "orders").add("order"));
  }

  async problems(): Promise<string> {
    const { body } = await this.#run.request<{ problems?: string[] }>("GET", "/healthz");
    return body.problems?.join("; ") ?? "";
  }
}

function play(story: (app: App) => Promise<void>): Promise<void> {
  return playStory((run) => story(new App(run)));
}

const every = (period: number): Ticks => ({
  nextRun: (after) => new Date((Math.floor(after.getTime() / period) + 1) * period),
});

test.each(["before", "after"])(
  "a schedule that is deployed %s the store fills up empties it",
  (when) =>
    play(async (app) => {
      const tidy = defineSchedule({
        times: every(60 * MINUTE),
        run: (_tick, { store }) => store.delete({ prefix: "drafts/" }),
      });
      await app.deploy(when === "before" ? { tidy } : undefined, {
        QUORATE_QUOTA_BYTES: "1048576",
      });
      await pause(MINUTE);
      for (const bytes of [50_000, 5000, 500, 1]) {
        const filling = app.use(async (store) => {
          for (let n = 0; n < 2000; n += 1)
            await store.put(`drafts/${bytes}/${n}`, "x".repeat(bytes));
        });
        await expect(filling).rejects.toThrow("space exceeded");
      }
      await app.deploy({ tidy });
      await pause(62 * MINUTE);
      const { entries } = await app.use((store) => store.list({ all: true }, { keysOnly: true }));
      expect(entries.map(({ key }) => key).join()).toMatch(
        /^deployed,tidy\/cron,tidy\/later\/[\w-]+$/,
      );
      await app.use((store) => store.put("drafts/new", "x".repeat(50_000)));
    }),
);

test.each(["A17", "17", "0"])(
  "the app's keys named %s neither block a job nor keep the store awake",
  (name) =>
    play(async (app) => {
      await app.deploy({ orders: app.job() });
      const keys = ["ready", "later", "held", "alive", "workers"].map(
        (folder) => `orders/${folder}/${name}`,
      );
      await app.use((store) => store.putMany(keys.map((key) => [key, "1"])));
      await app.addOrder();
      await pause(MINUTE);
      app.checks = 0;
      await pause(10 * MINUTE);
      expect([app.ran, app.checks, await app.problems()]).toEqual([["order"], 0, ""]);
    }),
);

const STALLS: Readonly<Record<string, (app: App) => Promise<unknown>>> = {
  "nextRun returns no time": (app) =>
    app.deploy({ orders: app.job(), stuck: app.schedule({ nextRun: () => new Date(1000) }) }),
  "no calendar": (app) => {
    const nextRun = (after: Date): Date => {
      if (after.getTime() > 0) throw new Error("no calendar");
      return new Date(1);
    };
    return app.deploy({ orders: app.job(), stuck: app.schedule({ nextRun }) });
  },
  "no handler": async (app) => {
    await app.deploy({ orders: app.job() });
    await app.use((store) => new JobQueue(store, "stuck").add("1"));
  },
  "takes no job": async (app) => {
    await app.deploy();
    // No worker of this name is registered, so none requeues its job.
    await app.use((store) => store.put("stuck/held/1f/0000000000000001-a-1", "1"));
    await app.deploy({ orders: app.job(), stuck: app.job() });
  },
};

test.each(Object.entries(STALLS))(
  "a stalled queue backs off alone, and says: %s",
  (reason, stall) =>
    play(async (app) => {
      await stall(app);
      await pause(120 * MINUTE);
      expect(app.checks).toBeLessThanOrEqual(12);
      expect(await app.problems()).toMatch(new RegExp(`^the queue stuck can't proceed.*${reason}`));
      await app.addOrder();
      await pause(5000);
      expect(app.ran).toEqual(["order"]);
      await app.use((store) => store.delete({ prefix: "stuck/" }));
      await app.deploy({ orders: app.job(), stuck: app.schedule(every(60 * MINUTE)) });
      await pause(5000);
      expect(await app.problems()).toBe("");
    }),
);

test.each(["* 8 15 1 *", "* * 15 * *", "0 0 1 7 *"])(
  "times that change from %s are noticed, and equal ones cost no check",
  (pattern) =>
    play(async (app) => {
      const deploy = (times: string): Promise<void> =>
        app.deploy({ ticks: app.schedule(new Cron(times, { utcOffset: 0 })) });
      await deploy(pattern);
      await pause(MINUTE);
      app.checks = 0;
      await deploy(pattern);
      await pause(MINUTE);
      expect([app.ran, app.checks]).toEqual([[], 0]);
      await deploy("* * * * *");
      await pause(3 * MINUTE + 5000);
      expect(app.ran.length).toBeGreaterThanOrEqual(3);
    }),
);

test.each(["none", "a yearly one"])(
  "a new schedule runs although the runner still had %s",
  (before) =>
    playStory(async (run) => {
      const app = new App(run);
      const { platform } = run;
      const ticking = (pattern: string) => ({
        ticks: app.schedule(new Cron(pattern, { utcOffset: 0 })),
      });
      await app.deploy(before === "none" ? { orders: app.job() } : ticking("0 0 1 7 *"));
      await pause(MINUTE);
      // The deploy reaches the voter first.
      const Old = platform.objectClass;
      const New = worker.withFunctions(defineFunctions(ticking("* * * * *")));
      platform.objectClass = new Proxy(New, {
        construct: (_, [context, env]: [{ id: { name: string } }, object]) =>
          context.id.name === "quorate/jobs" ? new Old(context, env) : new New(context, env),
      });
      platform.deploy();
      await app.use((store) => store.get("deployed"));
      await pause(5000);
      platform.objectClass = New;
      platform.object("quorate/jobs").crash();
      await pause(3 * MINUTE);
      expect(app.ran.length).toBeGreaterThanOrEqual(2);
      expect(await app.problems()).toBe("");
    }),
);

const ABOUT_EACH_MINUTE: Readonly<Record<string, Ticks["nextRun"]>> = {
  "its argument": (after) => new Date(after.getTime() + MINUTE),
  "the clock": () => new Date(Date.now() + MINUTE),
  "the clock's minute": () => every(MINUTE).nextRun(new Date()),
  "the later of both": (after) => new Date(Math.max(after.getTime(), Date.now()) + MINUTE),
  chance: (after) => new Date(after.getTime() + MINUTE + Math.random() * 2000),
};

test.each(Object.entries(ABOUT_EACH_MINUTE))(
  "a schedule ticks by %s, also across restarts",
  (_, nextRun) =>
    play(async (app) => {
      for (let restarts = 0; restarts < 7; restarts += 1) {
        await app.deploy({ ticks: app.schedule({ nextRun }) });
        await pause(47_000);
      }
      expect(app.ran.length).toBeOneOf([5, 6]);
    }),
);

test.each(["1", "3"])(
  "a job that is added during a rollback runs afterwards (%s voters)",
  (voters) =>
    play(async (app) => {
      const variables = { QUORATE_VOTERS: voters };
      await app.deploy({ orders: app.job() }, variables);
      await pause(MINUTE);
      await app.deploy(undefined, variables);
      await app.addOrder();
      await pause(MINUTE);
      await app.deploy({ orders: app.job() }, variables);
      await pause(MINUTE);
      expect(app.ran).toEqual(["order"]);
    }),
);

test.each([
  { kind: "job", rowsMax: 12 },
  { kind: "tick", rowsMax: 10 },
])("a lone $kind takes one check, and writes at most $rowsMax rows", ({ kind, rowsMax }) =>
  playStory(async (run) => {
    const app = new App(run);
    await app.deploy({ orders: kind === "job" ? app.job() : app.schedule(every(MINUTE)) });
    await pause(MINUTE);
    const { storage } = run.platform.object("quorate/0");
    const before = { rows: storage.writeCount, checks: app.checks, runs: app.ran.length };
    for (let minute = 0; minute < 10; minute += 1) {
      if (kind === "job") await app.addOrder();
      await pause(MINUTE);
    }
    expect([app.ran.length - before.runs, app.checks - before.checks]).toEqual([10, 10]);
    expect((storage.writeCount - before.rows) / 10).toBeLessThanOrEqual(rowsMax);
  }),
);
