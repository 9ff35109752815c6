/** Functions as their users see them, in the members of an in-memory cluster. */
import { describe, expect, expectTypeOf, onTestFinished, test, vi } from "vitest";
import { z } from "zod";
import {
  FunctionError,
  JobQueue,
  defineFunction,
  defineFunctions,
  defineJob,
  defineSchedule,
  functionsOf,
  json,
  runJobs,
} from "../../../../shared/sdk/client/index.ts";
import type { Definitions, Functions } from "../../../../shared/sdk/client/index.ts";
import { simulate, startTestCluster } from "../../../../shared/sdk/testing/index.ts";
import { OWN_CALL } from "../../../../shared/peer/services.ts";
import { performLinkCall } from "../../../../shared/peer/link/link-calls.ts";
import { OPENING_BALANCE, bank, notes } from "../../../support/bank-functions.ts";
import { useVirtualTime } from "../../../support/virtual-time.ts";

useVirtualTime();

async function start<Declared extends Definitions>(functions: Functions<Declared>, members = 1) {
  const cluster = await startTestCluster({ functions, members });
  onTestFinished(() => cluster.stop());
  const store = cluster.connect();
  return { cluster, store, api: functionsOf<Functions<Declared>>(store) };
}

describe("a call", () => {
  test("commits the function's writes, and has its types", async () => {
    const { store, api } = await start(bank);
    expectTypeOf(api.transfer).toEqualTypeOf<
      (from: string, to: string, amount: number) => Promise<number>
    >();
    expectTypeOf(api).not.toHaveProperty("notes");
    expect(await api.transfer("ada", "grace", 30)).toBe(70);
    const written = await store.get("accounts/grace");
    expect([written?.value, store.sessionToken]).toEqual(["130", String(written?.modRevision)]);
  });

  test("ignores its view's namespace, which a page could choose", async () => {
    const { store } = await start(bank);
    await functionsOf<typeof bank>(store.namespace("other/")).transfer("ada", "grace", 1);
    expect(await store.count({ prefix: "accounts/" })).toBe(2);
  });

  test("that throws writes nothing, and adds no job", async () => {
    const { store, api } = await start(
      defineFunctions({
        notes,
        fail(tx) {
          tx.put("a", "1");
          tx.addJob(notes, { id: "never" });
          throw new RangeError("\u0001".repeat(10_000));
        },
      }),
    );
    const error = await api.fail().catch((thrown: unknown) => thrown);
    expect(error).toBeInstanceOf(FunctionError);
    expect(error).toMatchObject({ status: "unknown", outcome: "none", retryable: false });
    expect(await store.count({ all: true })).toBe(0);
  });

  test("validates its arguments, and passes on what the schemas return", async () => {
    const greet = defineFunction({
      args: [z.object({ name: z.string().trim().min(1) }), z.number().default(1)],
      run: (_tx, { name }, times) => name.repeat(times),
    });
    const { api } = await start(defineFunctions({ greet }));
    expect([await api.greet({ name: " a " }), await api.greet({ name: "b" }, 2)]).toEqual([
      "a",
      "bb",
    ]);
    await expect(api.greet({ name: " " })).rejects.toMatchObject({
      status: "invalidArgument",
      message: expect.stringMatching(/^argument 1 of greet is invalid: name: /) as string,
    });
    // @ts-expect-error: There is no third argument.
    await expect(api.greet({ name: "a" }, 1, 2)).rejects.toThrow("greet takes 2 arguments, not 3");
  });

  test("rejects arguments that JSON would change to null or {}", async () => {
    const { api } = await start(defineFunctions({ echo: (_tx, ...args: unknown[]) => args }));
    expect(await api.echo(null, 0, undefined)).toEqual([null, 0]);
    await expect(api.echo(undefined, 1)).rejects.toThrow("argument 1 is undefined");
    await expect(api.echo(1, Number.NaN)).rejects.toThrow("argument 2 is NaN");
    await expect(api.echo(Promise.resolve())).rejects.toThrow(/await it/);
    await expect(api.echo("x".repeat(1 << 20))).rejects.toThrow(/arguments have at most/);
  });

  test.for(["missing", "notes", "constructor"])("of %s finds no function", async (name) => {
    const { store } = await start(bank);
    const args = json().encode([]);
    const { outcome } = await store.scope.client.call({ method: "run", name, args });
    expect(json().decode(outcome)).toMatchObject({ error: { status: "unimplemented" } });
  });

  test("that exceeds a limit of the store names it, and a bigint is an invalid argument", async () => {
    const { api } = await start(
      defineFunctions({
        many(tx, count: number) {
          for (let n = 0; n < count; n += 1) tx.put(`${n}`, "");
        },
        big: () => 1n,
      }),
    );
    await expect(api.many(16_001)).rejects.toThrow(/has 16001 operations, and the limit is 16000/);
    await expect(api.many(1n as never)).rejects.toMatchObject({ status: "invalidArgument" });
    await expect(api.big()).rejects.toMatchObject({ status: "invalidArgument" });
  });

  test("is not made by logging the client", async () => {
    const { store, api } = await start(bank);
    const calls = vi.spyOn(store.scope.client, "call");
    expect([JSON.stringify({ api }), String(api as unknown)]).toEqual([
      '{"api":{}}',
      "[object Object]",
    ]);
    expect(calls).not.toHaveBeenCalled();
  });

  test("says what to do in a store without functions", async () => {
    await using cluster = await startTestCluster();
    const api = functionsOf<typeof bank>(cluster.connect());
    await expect(api.whoAmI()).rejects.toThrow(/has no functions: export withFunctions/);
  });

  test("has its caller's permissions where there are users", async () => {
    const users = { ann: { password: "secret", read: ["accounts/"] } };
    await using cluster = await startTestCluster({ functions: bank, users });
    const api = functionsOf<typeof bank>(cluster.connect({ user: "ann", password: "secret" }));
    await expect(api.transfer("a", "b", 1)).rejects.toMatchObject({ status: "permissionDenied" });
  });
});

describe("bounds", () => {
  const functions = defineFunctions({
    write(tx, keys: number, resultLength: number) {
      for (let key = 0; key < keys; key += 1) tx.put(`k${key}`, "");
      return "x".repeat(resultLength);
    },
    read: defineFunction({
      readOnly: true,
      async run(tx, keys: number) {
        let value: string | undefined;
        for (let key = 0; key < keys; key += 1) value = await tx.get(`large${key}`);
        return value;
      },
    }),
    sneak: defineFunction({ readOnly: true, run: (tx) => tx.put("a", "1") }),
    hang: defineFunction({
      timeoutMilliseconds: 50,
      async run(tx) {
        tx.put("early", "1");
        await new Promise((resolve) => tx.signal.addEventListener("abort", resolve));
        await new Promise((resolve) => setTimeout(resolve));
        tx.put("late", "1");
      },
    }),
  });

  test("a result that a retry couldn't get fails the call before it commits", async () => {
    const { store, api } = await start(functions);
    await expect(api.write(1, 3900)).rejects.toThrow(/at most 3900: return keys, or declare it/);
    await expect(api.write(16_001, 0)).rejects.toMatchObject({
      code: "tooManyOps",
      outcome: "none",
    });
    expect(await store.count({ all: true })).toBe(0);
    expect(await api.write(128, 3888)).toHaveLength(3888);
  });

  test("a read-only function adds nothing to the log, and reads within bounds", async () => {
    const { store, api } = await start(functions);
    for (let key = 0; key < 10; key += 1) await store.put(`large${key}`, "x".repeat(1_000_000));
    const { raftIndex } = await store.status();
    expect(await api.read(2)).toHaveLength(1_000_000);
    await expect(api.read(10)).rejects.toThrow(/at most 8388608 bytes read/);
    await expect(api.sneak()).rejects.toThrow("sneak is readOnly");
    expect((await store.status()).raftIndex).toBe(raftIndex);
  });

  test("a run fails at its time limit, and what it does later has no effect", async () => {
    const { store, api } = await start(functions);
    await expect(api.hang()).rejects.toMatchObject({ status: "deadlineExceeded", outcome: "none" });
    expect(await store.count({ all: true })).toBe(0);
  });
});

describe("copies of one call", () => {
  /** Returns a function that sends a copy to a member, as a client's retry does. */
  function copiesOf({ cluster }: Awaited<ReturnType<typeof start>>, name: string, args: unknown[]) {
    const identity = { client: Uint8Array.of(1), sequence: 1, floor: 0 };
    const request = { method: "run", name, args: json().encode(args) } as const;
    return async (member: number): Promise<unknown> => {
      const { services } = cluster.member(member);
      const answer = await performLinkCall(services, request, { ...OWN_CALL, identity });
      return answer.method === "run" && json().decode(answer.outcome);
    };
  }

  test("get the first one's result, although a new run would throw", async () => {
    const send = copiesOf(await start(bank, 3), "transfer", ["ada", "grace", 100]);
    const results = [...(await Promise.all([0, 1, 2].map(send))), await send(1)];
    expect(results).toEqual(results.map(() => ({ value: 0 })));
  });

  test("get the first one's error, although a new run would commit", async () => {
    const started = await start(bank);
    const send = copiesOf(started, "transfer", ["ada", "grace", 150]);
    const first = await send(0);
    expect(first).toEqual({ error: { status: "unknown", message: "ada has only 100" } });
    await started.api.transfer("grace", "ada", 100);
    expect(await send(0)).toEqual(first);
    expect(await started.api.transfer("ada", "grace", 0)).toBe(200);
  });

  test("get the largest result, after a restart too", async () => {
    const draw = () => String(Math.random()).padEnd(3888);
    const started = await start(defineFunctions({ draw }));
    const send = copiesOf(started, "draw", []);
    const first = await send(0);
    await started.cluster.member(0).stop();
    started.cluster.member(0).start();
    await started.cluster.ready();
    expect(await send(0)).toEqual(first);
  });

  test("move money once under the faults of quorate/testing", async () => {
    await simulate(
      { seeds: 3 },
      async ({ store, start: startProgram, heal }) => {
        const paid = new Set<number>();
        let calls = 0;
        const programs = ["one", "two", "three"].map((name) =>
          startProgram(name, async (own) => {
            while (calls < 60) {
              calls += 1;
              const left = await functionsOf<typeof bank>(own.store).transfer("ada", name, 1);
              expect(paid).not.toContain(left);
              paid.add(left);
              await new Promise((resolve) => setTimeout(resolve, 500));
            }
          }),
        );
        await Promise.all(programs.map(({ done }) => done));
        await heal();
        const moved = OPENING_BALANCE - Number((await store.get("accounts/ada"))?.value);
        expect(moved).toBeGreaterThanOrEqual(paid.size);
        expect(moved).toBeLessThanOrEqual(calls);
      },
      { functions: bank },
    );
  });
});

describe("a declaration", () => {
  const run = (): void => undefined;

  test.for<[() => unknown, RegExp]>([
    [() => defineFunctions({ a: { run } as never }), /"a" must be a function, or the result of/],
    [() => defineFunctions(undefined as never), /a declaration must be an object of functions/],
    [() => defineFunctions({ a: notes, b: notes }), /declared under two names/],
    // oxlint-disable-next-line no-thenable -- It is the mistake under test.
    [() => defineFunctions({ then: run }), /other than "then"/],
    [() => defineFunctions({ toJSON: run }), /other than "then", "toJSON"/],
    [() => defineFunction({ args: z.string() as never, run }), /one schema for each argument/],
    [() => defineFunction({ readonly: true, run } as never), /unknown option "readonly"/],
    [() => defineJob({ concurrency: 0, run }), /concurrency must be an integer/],
    [() => defineJob({ codec: z.string() as never, run }), /codec must be a codec/],
    [() => defineJob(run as never), /options must be an object/],
    [() => defineSchedule({ times: "0 3 * * *" as never, run }), /must be a Cron/],
    [() => defineSchedule({ times: { nextRun: () => null }, run }), /never comes/],
  ])("rejects a mistake at once: %#", ([declare, message]) => {
    expect(declare).toThrow(message);
  });

  test("must contain the job that a function adds", async () => {
    const { api } = await start(defineFunctions({ add: (tx) => tx.addJob(notes, { id: "" }) }));
    await expect(api.add()).rejects.toThrow(/also passed to defineFunctions/);
  });
});

describe("runJobs", () => {
  test("runs jobs and ticks, with its env, until it is stopped", async () => {
    const ticked = vi.fn();
    const often = defineSchedule({
      times: { nextRun: (after) => new Date(after.getTime() + 20) },
      run: (_tick, { env }) => void ticked(env),
    });
    const functions = defineFunctions({ ...bank.definitions, often });
    const { store, api } = await start(functions);
    const jobs = await runJobs(store.namespace("ignored/"), functions, { env: "the env" });
    await api.mail({ id: "1" });
    await expect.poll(() => store.get("mailed/1")).toBeDefined();
    await expect.poll(() => ticked.mock.calls.slice(0, 2)).toEqual([["the env"], ["the env"]]);
    await jobs.stop();
    expect(await store.count({ prefix: "notes/alive/" })).toBe(0);
  });

  test("with untilEmpty runs what is due, and ends", async () => {
    const { store, api } = await start(bank);
    await api.mail({ id: "now" });
    await api.mail({ id: "later" }, { delaySeconds: 3600 });
    await (
      await runJobs(store, bank, { untilEmpty: true })
    ).done;
    expect(await store.count({ prefix: "mailed/" })).toBe(1);
    expect(await new JobQueue(store, "notes").counts()).toMatchObject({ ready: 0, later: 1 });
  });
});
