/** A page gets the errors that a function throws on purpose. For any other it gets an id in the log. */
import * as fc from "fast-check";
import { expect, test } from "vitest";
import { z } from "zod";
import { textOf, utf8 } from "../../../../shared/base/bytes.ts";
import { Scheduler } from "../../../../shared/functions/scheduler.ts";
import { RUNTIME_TIMERS } from "../../../../shared/functions/timers.ts";
import type { FunctionTx } from "../../../../shared/sdk/client/functions/definitions.ts";
import {
  RpcError,
  defineFunction,
  defineFunctions,
  schema,
} from "../../../../shared/sdk/client/index.ts";

type Body = (secret: string, tx: FunctionTx) => unknown;

const PAGE = { subject: "ada", tenant: "ada", isAdmin: false };

async function call(body: Body, secret: string, caller: typeof PAGE | undefined) {
  let logged = "";
  const peek = defineFunction({
    readOnly: true,
    run: async (tx) => {
      await body(secret, tx);
    },
  });
  const runner = defineFunctions({ peek }).serve({
    scheduler: new Scheduler(),
    timers: RUNTIME_TIMERS,
    onError: (summary, error) => (logged = `${summary}: ${String(error)}`),
  });
  const port = { timeoutMilliseconds: 10_000, call: () => Promise.reject(new Error("no store")) };
  const { outcome } = await runner.run(
    { method: "run", name: "peek", args: utf8("[]"), caller },
    port,
  );
  return { shown: textOf(outcome), logged };
}

const ACCIDENTS: Readonly<Record<string, Body>> = {
  "JSON.parse": (secret) => JSON.parse(secret) as unknown,
  BigInt: (secret) => BigInt(secret),
  RegExp: (secret) => new RegExp(`(${secret}`),
  "a missing object": (secret) => (undefined as unknown as Record<string, string>)[secret],
  "a time zone": (secret) => new Intl.DateTimeFormat("en", { timeZone: secret }),
  structuredClone: (secret) => structuredClone(Symbol(secret)),
  "a schema": (secret) => z.strictObject({}).parse({ [secret]: 1 }),
  "a codec": (secret, tx) => tx.as(schema(z.strictObject({}))).put("a", { [secret]: 1 } as never),
  "an argument check": (secret, tx) => tx.put("a", "", { ttl: secret as never }),
};

test.each(Object.entries(ACCIDENTS))("%s quotes a secret only in the log", async (_, body) => {
  const property = fc.property(fc.stringMatching(/^sk_[a-z0-9]{6}$/), async (secret) => {
    const { shown, logged } = await call(body, secret, PAGE);
    expect(shown).not.toContain(secret);
    expect(logged).toContain(secret);
    expect(logged).toContain(/\(error \w+\)/.exec(shown)?.[0] ?? "an id");
    expect((await call(body, secret, undefined)).shown).toContain(secret);
    expect((await call(body, secret, { ...PAGE, isAdmin: true })).shown).toContain(secret);
  });
  await fc.assert(property, { numRuns: 5 });
});

class SoldOut extends Error {}

test.each([
  new Error("sold out"),
  new SoldOut("sold out"),
  new RpcError("invalidArgument", "sold out"),
])("a deliberate error keeps its message (%#)", async (thrown) => {
  expect((await call(() => Promise.reject(thrown), "", PAGE)).shown).toContain('"sold out"');
});
