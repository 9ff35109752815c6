/** A revision that is too large for one response, as the client and the edge's feed get it. */
import { setImmediate as nextTurn } from "node:timers/promises";
import { afterAll, beforeAll, expect, test } from "vitest";
import { textOf, utf8 } from "../../../shared/base/bytes.ts";
import { LIMITS } from "../../../shared/base/limits.ts";
import { type LinkPort, serveLink } from "../../../shared/peer/link/link-service.ts";
import { OWN_CALL, type Services, type WatchCreate } from "../../../shared/peer/services.ts";
import { connect, type Watch } from "../../../shared/sdk/client/index.ts";
import { encodeCbor } from "../../../shared/wire/cbor.ts";
import { decodeReplyBatch } from "../../../shared/wire/link-codec.ts";
import type { LinkWatchResponse } from "../../../shared/wire/link.ts";
import { EVERYTHING } from "../../../worker/auth/grant.ts";
import { Upstream } from "../../../worker/upstream/upstream.ts";
import { carry } from "../../../worker/api/watch/watch-carrier.ts";
import { watchRequest } from "../../support/clients/watch-request.ts";
import { startInProcessCluster } from "../../support/peers/in-process-cluster.ts";
import type { InProcessCluster } from "../../support/peers/in-process-cluster.ts";
import { Endpoint, memoryPlatform } from "../../support/peers/memory-link.ts";
import { useVirtualTime } from "../../support/virtual-time.ts";
import { deleteOp, putOp } from "../peer/driven-cluster.ts";
import { configOver } from "../../support/peers/edge-config.ts";
import { READERS_BYTES_MAX } from "../../../worker/http/slow-readers.ts";

useVirtualTime();

/** With their previous values, their deletions exceed a link's response and the edge's budget. */
const KEYS = Array.from({ length: 26 }, (_, at) => `k${10 + at}`);
const VALUE = "v".repeat(1_400_000);
const PATIENCE = { timeout: 20_000 };

let cluster: InProcessCluster;
let services: Services;
let revision: number;

beforeAll(async () => {
  expect(KEYS.length * VALUE.length).toBeGreaterThan(READERS_BYTES_MAX);
  cluster = startInProcessCluster({ members: 1 });
  await cluster.ready();
  ({ services } = cluster.member(0).peer);
  for (const key of KEYS) await services.kv.put(putOp(key, VALUE), OWN_CALL);
  ({ revision } = (await services.kv.deleteRange(deleteOp("k", "l"), OWN_CALL)).header);
  await services.kv.put(putOp("kz", ""), OWN_CALL);
});
afterAll(() => cluster.stop());

/** Returns an endpoint whose member sees each watch request as `change` makes it. */
function endpointWith(change: (create: WatchCreate, nth: number) => WatchCreate) {
  const asked: WatchCreate[] = [];
  const open: Services["watch"]["open"] = (sink, call) => {
    const stream = services.watch.open(sink, call);
    const create = stream.create.bind(stream);
    stream.create = (request) => create(change(request, asked.push(request)));
    return stream;
  };
  const endpoint = new Endpoint<Services>({ ...services, watch: { open } });
  return { endpoint, asked, platform: memoryPlatform({ "http://peer": endpoint }) };
}

/** The keys up to the last put's. A dash follows each that has `more`. */
async function keysFrom(watch: Watch<string>, each = (): void => undefined): Promise<string> {
  let keys = "";
  for await (const { key, more } of watch) {
    keys += `${key}${more ? "-" : " "}`;
    if (key === "kz") break;
    each();
  }
  return keys;
}

test("the client resumes within it after pauses and disconnects", async () => {
  const { endpoint, asked, platform } = endpointWith((create) => create);
  const store = connect({ endpoints: ["http://peer"], platform });
  const watch = store.watch({ prefix: "k" }, { fromRevision: revision, previous: true });
  let taken = 0;
  const keys = await keysFrom(watch, () => {
    taken += 1;
    if (taken === 7) endpoint.cutAll();
  });
  expect(keys).toBe(`${KEYS.join("-")} kz `);
  expect(asked.some(({ afterKey }) => afterKey !== undefined)).toBe(true);
  store.close();
});

test("the client drops what an older member repeats of it", async () => {
  const { asked, platform } = endpointWith((create, nth) =>
    nth === 1 ? create : { ...create, afterKey: undefined, resumable: false },
  );
  const store = connect({ endpoints: ["http://peer"], platform });
  const options = { fromRevision: revision, previous: true, bufferBytesMax: 1 };
  const watch = store.watch({ from: "k32", to: "l" }, options);
  expect(await keysFrom(watch)).toBe("k32-k33-k34-k35 kz ");
  expect(asked[1]?.afterKey).toEqual(utf8("k33"));
  store.close();
});

test("the edge's feed passes it on within its budget, also if a member repeats a part", async () => {
  const { platform } = endpointWith((create, nth) =>
    nth === 2 ? { ...create, afterKey: undefined } : create,
  );
  const config = configOver("http://peer", platform);
  const carrier = await carry(
    {
      config,
      upstream: new Upstream(config, EVERYTHING),
      selector: { prefix: "k" },
      watch: { previous: true },
      timeoutMilliseconds: undefined,
      encoding: "utf8",
      start: { revision, delivered: 0 },
      grant: undefined,
    },
    (parts) => parts,
  );
  const { feed, outflow } = carrier;
  const { reader } = outflow;
  const ids: unknown[] = [];
  for (let count = 0; count < KEYS.length + 2; count += 1) {
    const message = await feed.next();
    ids.push(`${message?.event} ${message?.id}`);
  }
  const deletes = KEYS.map((_, at) => `delete ${revision}.${at + 1}`);
  expect(ids).toEqual([`ready ${revision}.0`, ...deletes, `put ${revision + 1}.1`]);
  expect([reader.isOver, reader.bytes]).toEqual([false, 0]);
  outflow.close();
});

test.each([
  ["k11", true, 1],
  ["k13", false, 3],
  ["k105", false, 3],
])("a watch resumes after %s only if that is one of its events", async (key, resumes, count) => {
  const responses: [fragment: boolean, events: number][] = [];
  const stream = services.watch.open(
    { send: ({ fragment, events }) => responses.push([fragment, events.length]) > 0, end() {} },
    OWN_CALL,
  );
  const range = { key: utf8("k10"), rangeEnd: utf8("k13"), startRevision: revision };
  stream.create(watchRequest({ ...range, resumable: true, afterKey: utf8(key) }));
  await expect.poll(() => responses.length).toBe(2);
  expect(responses).toEqual([
    [resumes, 0],
    [false, count],
  ]);
  stream.close();
});

/**
 * A link of a client from before watches were resumable. It watches the large revision, and reports
 * backpressure after each message with events. Its frames are spelled out as that client sent them.
 */
function olderLink(role: 0 | 1) {
  const responses: LinkWatchResponse[] = [];
  const port: LinkPort = {
    send(batch) {
      for (const frame of decodeReplyBatch(batch)) {
        if (frame.kind === "watchResponse") responses.push(frame.response);
      }
      return batch.length < VALUE.length;
    },
    messageBytesMax: LIMITS.linkUnsentBytesMax,
    close() {},
    defer: (run) => void setImmediate(run),
  };
  const options = { clusterId: 1n, memberId: 2n, push: true, accepts: () => true };
  const session = serveLink(services, port, options);
  const [hello, open, create, previousKv] = [0, 3, 4, 8];
  session.receive(
    encodeCbor([
      [hello, 1, role, ""],
      [open, 1, 0],
      [create, 1, utf8("k"), utf8("l"), revision, previousKv, 0],
    ]),
  );
  const keys = () => responses.map(({ events }) => events.map(({ kv }) => textOf(kv.key)));
  return { session, responses, keys };
}

test("older clients get it in one response, one client at a time", async () => {
  const [first, second, third] = [olderLink(0), olderLink(0), olderLink(0)];
  await expect.poll(first.keys, PATIENCE).toEqual([[], KEYS]);
  const whole = first.responses[1];
  expect(whole?.fragment).toBe(false);
  expect(whole?.events.every(({ previous }) => previous?.value.length === VALUE.length)).toBe(true);
  for (let turn = 0; turn < 50; turn += 1) await nextTurn();
  expect([second.keys(), third.keys()]).toEqual([[[]], [[]]]);
  third.session.closed();
  first.session.drained();
  await expect
    .poll(() => [first.keys(), second.keys()], PATIENCE)
    .toEqual([
      [[], KEYS, ["kz"]],
      [[], KEYS],
    ]);
  for (const { session } of [first, second]) session.closed();
});

test("an older edge gets an error that makes it read again, since a Worker can't receive that much", async () => {
  const { session, responses } = olderLink(1);
  await expect.poll(() => responses.length, PATIENCE).toBe(2);
  expect(responses[1]).toMatchObject({ canceled: true, compactRevision: revision + 1, events: [] });
  session.closed();
});
