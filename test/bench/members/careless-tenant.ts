/**
 * The careless tenant of `tenants.ts`, as a process of its own. It may use the prefix `a/`. Told the
 * name of a habit, it repeats that habit's request until it is told to stop.
 */
import { randomBytes } from "node:crypto";
import { create, toBinary } from "@bufbuild/protobuf";
import {
  Auth,
  Lease,
  PutRequestSchema,
  TxnRequestSchema,
} from "../../../shared/api/gen/etcdserverpb/rpc_pb.js";
import { EMPTY, concatBytes, prefixEnd, utf8, type Bytes } from "../../../shared/base/bytes.ts";
import type { KeyRange } from "../../../shared/base/key-value.ts";
import { messageOf } from "../../../shared/base/message-of.ts";
import { putOpOf } from "../../../shared/peer/proto/requests.ts";
import { connect } from "../../../shared/sdk/client/index.ts";
import { encodeCbor } from "../../../shared/wire/cbor.ts";
import { decodeReplyBatch, encodeCallFrame, joinFrames } from "../../../shared/wire/link-codec.ts";
import { LINK_VERSION, type LinkCallFrame } from "../../../shared/wire/link.ts";
import {
  READ_LEASES,
  READ_LEASE_SECONDS,
  encodeReadLease,
} from "../../../shared/wire/read-lease.ts";
import { EtcdClient, type TxnInit } from "../../support/clients/etcd-client.ts";
import { GrpcChannel } from "../../support/clients/rpc-channel.ts";
import { sleep } from "../load/run.ts";

export interface Access {
  /** The member's `host:port`, and the password of its user `a`. */
  readonly address: string;
  readonly password: string;
  /** The edge's URL, and the tenant's JWT. */
  readonly edge: string;
  readonly jwt: string;
}

export interface Outcome {
  readonly requests: number;
  /** The error of the last request, or "served". */
  readonly last: string;
}

/** The tenant's connections. */
class Tenant {
  readonly access: Access;
  readonly channel: GrpcChannel;
  readonly client: EtcdClient;
  readonly call = { metadata: { token: "" }, timeoutMilliseconds: 60_000 };
  hasFilled = false;

  constructor(access: Access) {
    this.access = access;
    this.channel = new GrpcChannel(access.address);
    this.client = new EtcdClient(this.channel);
  }

  /** Returns a request that sends the transaction, which is encoded once. */
  txn(init: TxnInit | Bytes): Request {
    const bytes =
      init instanceof Uint8Array
        ? init
        : toBinary(TxnRequestSchema, create(TxnRequestSchema, init));
    return () => this.channel.unaryBytes("/etcdserverpb.KV/Txn", bytes, this.call);
  }

  /** Puts keys under the prefix, unless an earlier habit has. Returns their range. */
  async fill(prefix: string, keys: number, valueBytes = 0): Promise<KeyRange> {
    const range = { key: utf8(prefix), rangeEnd: prefixEnd(utf8(prefix)) ?? EMPTY };
    const { count } = await this.client.range({ ...range, countOnly: true }, this.call);
    const [value, perTxn] = [new Uint8Array(valueBytes), valueBytes === 0 ? 125 : 1];
    for (let from = Number(count); from < keys; from += perTxn) {
      const success = times(perTxn, (at) => putOp(`${prefix}${from + at}`, value));
      await this.client.txn({ success }, this.call);
      this.hasFilled = true;
    }
    return range;
  }

  /** Signs in through the TypeScript client, which uses a link. */
  store() {
    const { address, password } = this.access;
    return connect({ endpoints: `http://${address}`, user: "a", password });
  }
}

type Request = () => Promise<unknown>;

interface Habit {
  /** Where both tenants connect. */
  readonly at: "member" | "edge";
  /** Requests start at this rate. If absent, each follows the response to the one before. */
  readonly perSecond?: number;
  prepare(tenant: Tenant): Request | Promise<Request>;
}

const MIB = 1024 * 1024;
/** The member commits a habit's keys to its database in this time, which isn't the habit's cost. */
const SETTLE_MILLISECONDS = 1500;
const EXPIRING_MILLISECONDS = 20_000;
const LISTED = { key: utf8("a/list/"), rangeEnd: utf8("a/list0") };

const times = <Each>(count: number, make: (at: number) => Each): Each[] =>
  Array.from({ length: count }, (_, at) => make(at));
const putOp = (key: string, value = EMPTY) =>
  ({ request: { case: "requestPut", value: { key: utf8(key), value } } }) as const;
/** Each compare holds for all keys of the range, so none is skipped. */
const rangeCompares = (count: number) =>
  times(count, () => ({ ...LISTED, targetUnion: { case: "version", value: 1n } as const }));
const emptyObjects = (name: string, bytes: number): string =>
  `{"${name}":[${"{},".repeat(bytes / 3)}{}]}`;

/** Returns a POST that rejects with the response's error, also one in a link's frame. */
function post(url: string, body: string | Bytes, authorization?: string): Request {
  const type = typeof body === "string" ? "application/json" : "application/cbor";
  const headers = { "content-type": type, ...(authorization !== undefined && { authorization }) };
  const init = { method: "POST", headers, body: Buffer.from(body) };
  return async () => {
    const response = await fetch(url, init);
    if (!response.ok) {
      const { title, message } = (await response.json()) as { title?: string; message?: string };
      throw new Error(title ?? message);
    }
    const bytes = new Uint8Array(await response.arrayBuffer());
    const last = typeof body === "string" ? undefined : decodeReplyBatch(bytes).at(-1);
    if (last !== undefined && "failure" in last) throw new Error(last.failure.message);
  };
}

const emptyStrings = (): Bytes => encodeCbor(Array<Bytes>(4 * MIB - 5).fill(EMPTY));

/** Returns a request that adds `count` watches to one stream. */
function leakWatches(
  { client, call }: Tenant,
  count: number,
  keyOf: (number: number) => string,
): Request {
  const stream = client.watch({ metadata: call.metadata });
  let leaked = 0;
  const leak = async (): Promise<void> => {
    for (let at = 0; at < count; at += 1) stream.create({ key: utf8(keyOf((leaked += 1))) });
    let reason = "";
    for (let at = 0; at < count; at += 1) reason = (await stream.next()).cancelReason;
    if (reason !== "") throw new Error(reason);
  };
  // A stream has one reader at a time.
  let last = Promise.resolve();
  return () => (last = last.then(leak, leak));
}

/** Makes `count` writes whose TTLs all end within a second, shortly after this returns. */
async function expireSoon(
  count: number,
  write: (ttl: number, number: number) => Promise<unknown>,
): Promise<Request> {
  const deadline = performance.now() + EXPIRING_MILLISECONDS;
  for (let from = 0; from < count; from += 100) {
    const ttl = Math.ceil((deadline - performance.now()) / 1000);
    await Promise.all(times(100, (at) => write(ttl, from + at)));
  }
  const rest = deadline - performance.now() - SETTLE_MILLISECONDS;
  if (rest < SETTLE_MILLISECONDS) throw new Error("the writes took too long for their TTL");
  await sleep(rest);
  return () => Promise.resolve();
}

export const HABITS: Readonly<Record<string, Habit>> = {
  "a gRPC transaction of 2 MB of empty compares": {
    at: "member",
    prepare: (tenant) => tenant.txn(Buffer.alloc(2_000_000, Uint8Array.of(0x0a, 0))),
  },
  "the same as JSON": {
    at: "member",
    prepare: ({ access, call }) =>
      post(`http://${access.address}/v3/kv/txn`, emptyObjects("compare", 2e6), call.metadata.token),
  },
  "a link's batch of 4 MiB of empty strings": {
    at: "member",
    prepare: ({ access }) => post(`http://${access.address}/link`, emptyStrings()),
  },
  "a read-only transaction of 128 compares over 5000 keys": {
    at: "member",
    async prepare(tenant) {
      await tenant.fill("a/list/", 5000);
      return tenant.txn({ compare: rangeCompares(128) });
    },
  },
  "a write with 16 nested transactions of 64 such compares": {
    at: "member",
    async prepare(tenant) {
      await tenant.fill("a/list/", 5000);
      const nested = (at: number) => ({ compare: rangeCompares(64), success: [putOp(`a/${at}`)] });
      return tenant.txn({
        success: times(16, (at) => ({ request: { case: "requestTxn", value: nested(at) } })),
      });
    },
  },
  "a transaction that reads a value of 1 MiB 512 times": {
    at: "member",
    async prepare(tenant) {
      await tenant.fill("a/large/", 1, MIB);
      const key = utf8("a/large/0");
      const success = times(
        64,
        () => ({ request: { case: "requestRange", value: { key } } }) as const,
      );
      const nested = times(
        8,
        () => ({ request: { case: "requestTxn", value: { success } } }) as const,
      );
      return tenant.txn({ success: [...nested, putOp("a/written")] });
    },
  },
  "100 more watches of one key, never cancelled": {
    at: "member",
    prepare: (tenant) => leakWatches(tenant, 100, () => "a/quiet"),
  },
  "the same, each of a new key": {
    at: "member",
    prepare: (tenant) => leakWatches(tenant, 100, (number) => `a/quiet/${number}`),
  },
  "1000 such watches a second": {
    at: "member",
    perSecond: 100,
    prepare: (tenant) => leakWatches(tenant, 10, (number) => `a/quiet/${number}`),
  },
  "a role's name of 1 MB, with a metric's label of 50 KB": {
    at: "member",
    prepare({ channel, call }) {
      const metadata = { ...call.metadata, "client-api-version": "v".repeat(50_000) };
      const role = "r".repeat(1e6);
      return () => channel.unary(Auth.method.roleGet, { role }, { ...call, metadata });
    },
  },
  "a put behind its own read lease, whose holder is silent": {
    at: "member",
    prepare({ channel, client, call }) {
      const grant = { TTL: BigInt(READ_LEASE_SECONDS) };
      const key = utf8("a/leased");
      const value = encodeReadLease({ state: "asked", key, rangeEnd: EMPTY });
      return async () => {
        const { ID } = await channel.unary(Lease.method.leaseGrant, grant, call);
        await client.put({ key: concatBytes(READ_LEASES, utf8(`${ID}`)), value, lease: ID }, call);
        await client.put({ key }, call);
      };
    },
  },
  "100 sign-ins a second with an outdated password": {
    at: "member",
    perSecond: 100,
    prepare:
      ({ client }) =>
      () =>
        client.authenticate({ name: "a", password: "outdated" }),
  },
  "235 puts a second with TTLs of 1 to 120 s": {
    at: "member",
    perSecond: 235,
    prepare(tenant) {
      const store = tenant.store();
      let count = 0;
      return () => store.put(`a/ttl/${(count += 1)}`, "", { ttl: 1 + (count % 120) });
    },
  },
  "nothing, while its 4000 leases expire at once": {
    at: "member",
    perSecond: 1 / 60,
    prepare: ({ channel, client, call }) =>
      expireSoon(4000, async (ttl, number) => {
        const { ID } = await channel.unary(Lease.method.leaseGrant, { TTL: BigInt(ttl) }, call);
        await client.put({ key: utf8(`a/expiring/${number}`), lease: ID }, call);
      }),
  },
  "nothing, while its 30 000 keys with a TTL expire at once": {
    at: "member",
    perSecond: 1 / 60,
    prepare(tenant) {
      const store = tenant.store();
      return expireSoon(30_000, (ttl, number) => store.put(`a/expiring/${number}`, "", { ttl }));
    },
  },
  "20 ordinary puts at once": {
    at: "member",
    prepare(tenant) {
      const store = tenant.store();
      return () => Promise.all(times(20, (at) => store.put(`a/busy/${at}`, "")));
    },
  },
  "the same, each with a new client id for idempotency": {
    at: "member",
    prepare({ access, call }) {
      const { token } = call.metadata;
      const hello = { kind: "hello", version: LINK_VERSION, role: "client", token } as const;
      const url = `http://${access.address}/link`;
      const op = putOpOf(create(PutRequestSchema, { key: utf8("a/ids") }));
      const putFrame = (id: number): LinkCallFrame => ({
        kind: "call",
        id: id + 1,
        timeoutMilliseconds: 0,
        requireLeader: false,
        request: { method: "put", op },
        // No write is retried, so the floor needn't be a real index.
        identity: { client: randomBytes(16), sequence: 1, floor: Number.MAX_SAFE_INTEGER },
      });
      return () => post(url, joinFrames([hello, ...times(20, putFrame)].map(encodeCallFrame)))();
    },
  },
  "20 puts at once into a full quota": {
    at: "member",
    prepare(tenant) {
      const store = tenant.store();
      return () => Promise.all(times(20, (at) => store.put(`a/full/${at}`, "v".repeat(256))));
    },
  },
  "a link's batch of 4 MiB of empty strings, without a token": {
    at: "edge",
    prepare: ({ access }) => post(`${access.edge}/link`, emptyStrings()),
  },
  "a JSON transaction of 2 MB of empty operations": {
    at: "edge",
    prepare: ({ access }) =>
      post(`${access.edge}/txn`, emptyObjects("do", 2e6), `Bearer ${access.jwt}`),
  },
  "a keepalive of 100 000 lease ids": {
    at: "edge",
    prepare({ access }) {
      const request = { method: "leaseKeepAlive", ids: times(100_000, BigInt) } as const;
      const frames = [
        { kind: "hello", version: LINK_VERSION, role: "client", token: access.jwt },
        { kind: "call", id: 1, timeoutMilliseconds: 0, requireLeader: false, request },
      ] as const;
      return post(`${access.edge}/link`, joinFrames(frames.map(encodeCallFrame)));
    },
  },
  "20 puts at once on a link, at a limit of 500 a second": {
    at: "edge",
    prepare({ access }) {
      const store = connect({ edge: access.edge, token: access.jwt });
      return () => Promise.all(times(20, (at) => store.put(`a/flood/${at}`, "")));
    },
  },
  "a delete that would return 140 MiB": {
    at: "member",
    async prepare(tenant) {
      const range = await tenant.fill("a/large/", 140, MIB);
      return () => tenant.client.deleteRange({ ...range, prevKv: true }, tenant.call);
    },
  },
  "deleting 100 000 keys at once": {
    at: "member",
    perSecond: 1 / 60,
    async prepare(tenant) {
      const range = await tenant.fill("a/many/", 100_000);
      return () => tenant.client.deleteRange(range, tenant.call);
    },
  },
};

/** Says "ready", repeats the request until the next message, and responds with the `Outcome`. */
async function indulge(habit: Habit, access: Access): Promise<void> {
  const tenant = new Tenant(access);
  const { token } = await tenant.client.authenticate({ name: "a", password: access.password });
  tenant.call.metadata.token = token;
  const request = await habit.prepare(tenant);
  if (tenant.hasFilled) await sleep(SETTLE_MILLISECONDS);
  const outcome = { requests: 0, last: "no response yet" };
  process.once("message", () => process.send?.(outcome, () => process.exit()));
  process.send?.("ready");
  for (const begun = performance.now(); ;) {
    outcome.requests += 1;
    const done = request().then(
      () => (outcome.last = "served"),
      (error: unknown) => (outcome.last = messageOf(error)),
    );
    const next = begun + (1000 * outcome.requests) / (habit.perSecond ?? Infinity);
    await (habit.perSecond === undefined ? done : sleep(Math.max(0, next - performance.now())));
  }
}

if (process.argv[1] === import.meta.filename) {
  const [name = "", access = ""] = process.argv.slice(2);
  process.once("disconnect", () => process.exit());
  await indulge(HABITS[name] as Habit, JSON.parse(access) as Access);
}
