/** Operations that carry their view: one transaction over several namespaces and codecs. */
import { describe, expect, expectTypeOf, test } from "vitest";
import { cbor } from "../../../../shared/sdk/client/cbor.ts";
import {
  JobQueue,
  atomically,
  connect,
  get,
  json,
  nested,
  put,
  remove,
  schema,
} from "../../../../shared/sdk/client/index.ts";
import type { Store } from "../../../../shared/sdk/client/index.ts";
import { memoryOutbox, openOutbox } from "../../../../shared/sdk/replica/outbox/outbox.ts";
import { caseStores } from "../../../support/peers/case-stores.ts";
import { useVirtualTime } from "../../../support/virtual-time.ts";

useVirtualTime();

interface Booking {
  readonly guest: string;
}
interface Mail {
  readonly to: string;
  readonly seen: Set<number>;
}

/** Like zod's objects, it strips the fields that it doesn't know. */
const BOOKING = schema<Booking>({
  "~standard": {
    version: 1,
    vendor: "test",
    validate: (value) => ({ value: { guest: (value as Booking).guest } }),
  },
});
const MAIL: Mail = { to: "ada@example.com", seen: new Set([7]) };

const cases = caseStores();

function views(store: Store<string> = cases.connect()) {
  return {
    store,
    bookings: store.namespace("bookings/").as(BOOKING),
    counters: store.namespace("counters/").as(json<number>()),
    mails: new JobQueue(store.namespace("jobs/").as(cbor<Mail>()), "mails"),
  };
}

async function drained<Value>(queue: JobQueue<Value>): Promise<Value[]> {
  const seen: Value[] = [];
  await queue.work(({ value }) => void seen.push(value), { untilEmpty: true }).done;
  return seen;
}

describe("txn", () => {
  test("writes a booking, a counter and a job, each in its own namespace and codec", async () => {
    const { store, bookings, counters, mails } = views();
    const { revision } = await bookings.txn({
      do: [put("9am", { guest: "Ada" }), counters.op.increment("all", 2), mails.job(MAIL)],
    });
    expect(await bookings.count({ all: true })).toBe(1);
    expect((await store.get("bookings/9am"))?.value).toBe('{"guest":"Ada"}');
    expect((await counters.get("all"))?.toJSON()).toMatchObject({
      value: 2,
      modRevision: revision,
    });
    expect(await drained(mails)).toEqual([MAIL]);
  });

  test("compares and returns entries in each operation's view, in both branches", async () => {
    const { bookings, counters } = views();
    await bookings.put("9am", { guest: "Ada" });
    await counters.put("all", 1);
    const attempt = () =>
      bookings
        .txn()
        .if(counters.op.key("all").exists())
        .do(get("9am"), counters.op.remove("all", { previous: true }))
        .else(counters.op.put("all", 5), counters.op.get({ all: true }))
        .commit();
    const [first, second] = [await attempt(), await attempt()];
    if (!first.succeeded || second.succeeded) expect.unreachable("the first removes the counter");
    expectTypeOf(first.results[0].entry?.value).toEqualTypeOf<Booking | undefined>();
    expectTypeOf(first.results[1].previous[0]?.value).toEqualTypeOf<number | undefined>();
    expect(first.results[0].entry?.value).toEqual({ guest: "Ada" });
    expect(first.results[1].previous.map(({ key, value }) => [key, value])).toEqual([["all", 1]]);
    expect(second.results[1].entries.map(({ key, value }) => [key, value])).toEqual([["all", 5]]);
  });

  test("gives a nested transaction's plain operations the view that built it", async () => {
    const { store, bookings, counters } = views();
    const inner = counters.op.nested({
      do: [put("all", 3), bookings.op.put("9am", { guest: "Ada" }), nested({ do: [get("all")] })],
    });
    const { results } = await store.txn({ do: [inner] });
    expect(JSON.stringify(results)).toContain('"entry":{"key":"all","value":3,');
    const { entries } = await store.list({ all: true });
    expect(entries.map(({ key }) => key)).toEqual(["bookings/9am", "counters/all"]);
  });

  test("checks each value against its own view's type", () => {
    const { bookings, counters } = views();
    // @ts-expect-error a counter is a number
    counters.op.put("all", { guest: "Ada" });
    // @ts-expect-error a plain put has the type of the view that commits it
    bookings.txn().do(put("all", 1));
    expect(() => counters.op.increment("all", 0.5)).toThrow("by must be an integer");
  });

  test("takes the operations of another client, unless that is for another named store", async () => {
    const { mails } = views();
    await cases.connect({ namespace: "elsewhere/" }).txn({ do: [mails.job(MAIL)] });
    expect(await drained(mails)).toEqual([MAIL]);

    await using acme = connect({ edge: "http://127.0.0.1:1", store: "acme" });
    const text = 'cannot span stores: a view of the default store is used in the store "acme"';
    const { counters } = views();
    await expect(acme.txn({ do: [mails.job(MAIL)] })).rejects.toThrow(text);
    await expect(acme.txn({ if: [counters.op.key("all").exists()] })).rejects.toThrow(text);
    await expect(atomically(acme, (tx) => tx.do(mails.job(MAIL)))).rejects.toThrow(text);
    await expect(atomically(acme, (tx) => tx.in(counters).get("all"))).rejects.toThrow(text);
  });
});

describe("atomically", () => {
  test("runs again after a conflict in another view, and adds its job once", async () => {
    const { bookings, counters, mails } = views();
    await counters.put("free", 5);
    let runs = 0;
    await atomically(bookings, async (tx) => {
      const free = (await tx.in(counters).get("free")) ?? 0;
      if ((runs += 1) === 1) await counters.put("free", 3);
      tx.in(counters).put("free", free - 1);
      tx.put("free", { guest: "Ada" });
      tx.do(mails.job(MAIL));
      expect([tx.written, tx.in(counters).touched]).toEqual([["free"], ["free"]]);
    });
    expect(runs).toBe(2);
    expect((await counters.get("free"))?.value).toBe(2);
    expect((await bookings.get("free"))?.value).toEqual({ guest: "Ada" });
    expect(await drained(mails)).toEqual([MAIL]);
  });

  test("two views of one key see each other's writes, and the last write wins", async () => {
    const { store, counters } = views();
    await atomically(store, async (tx) => {
      tx.put("counters/all", "41");
      expect(await tx.in(counters).get("all")).toBe(41);
      tx.do(counters.op.remove("all"));
      expect(await tx.get("counters/all")).toBeUndefined();
      tx.in(counters).put("all", 42);
    });
    expect((await store.get("counters/all"))?.value).toBe("42");
  });

  test("increments add up, are seen by the run's reads, and conflict only if it reads them", async () => {
    const { counters } = views();
    await counters.putMany(Object.entries({ read: 10, unread: 10, reset: 10 }));
    let runs = 0;
    await atomically(counters, async (tx) => {
      runs += 1;
      const { op } = counters;
      tx.do(op.increment("read"), op.increment("read", 2), op.increment("unread"));
      tx.do(remove("reset"), op.increment("reset", 4), put("set", 1), op.increment("set"));
      expect(await tx.get("read")).toBe(13);
      await counters.increment("unread", 100);
    });
    const { entries } = await counters.list({ all: true });
    const values = Object.fromEntries(entries.map(({ key, value }) => [key, value]));
    expect({ runs, ...values }).toEqual({ runs: 1, read: 13, unread: 111, reset: 4, set: 2 });
  });

  test("rejects what it can't buffer", async () => {
    const { store, mails } = views();
    const attempt = (operation: unknown) => atomically(store, (tx) => tx.do(operation as never));
    await expect(attempt(get("a"))).rejects.toThrow("must be a put or a delete");
    await expect(attempt(remove({ prefix: "a" }))).rejects.toThrow("a key must be a string");
    await expect(atomically(store, (tx) => tx.in(mails as never))).rejects.toThrow("a Store");
  });
});

describe("an outbox", () => {
  test("sends the operations of views within its namespace", async () => {
    const { store, bookings, counters } = views();
    await counters.putMany(Object.entries({ "old/1": 1, other: 1 }));
    const notes = new JobQueue(bookings, "notes");
    await using outbox = await openOutbox(store, { name: "ann", storage: memoryOutbox() });
    const write = await outbox.txn({
      if: [counters.op.key("other").exists()],
      do: [
        counters.op.put("all", 1),
        counters.op.remove({ prefix: "old/" }),
        notes.job({ guest: "Ada" }),
      ],
    });
    expect(write.do[0]).toMatchObject({ key: "counters/all", value: "1" });
    expect((await outbox.settled(write)).state).toBe("applied");
    const { entries } = await counters.list({ all: true });
    expect(entries.map(({ key }) => key)).toEqual(["all", "other"]);
    expect(await drained(notes)).toEqual([{ guest: "Ada" }]);
  });

  test("rejects those that it would misplace or change", async () => {
    const { bookings, counters } = views();
    await using outbox = await openOutbox(bookings, { name: "ann", storage: memoryOutbox() });
    const outside = outbox.txn({ do: [counters.op.put("all", 1)] });
    await expect(outside).rejects.toThrow("outside the outbox's namespace");
    const stripped = outbox.txn({ do: [bookings.as(json()).op.put("a", { to: "Ada" })] });
    await expect(stripped).rejects.toThrow("would change a value");
    expect(outbox.pending).toEqual([]);
  });
});
