/**
 * Tests requests that cover more keys than a member's heap could hold as objects.
 *
 * @module-tag long
 * @module-tag extended
 */
import { hash } from "node:crypto";
import { create, toJsonString } from "@bufbuild/protobuf";
import type { DescMessage, MessageInitShape } from "@bufbuild/protobuf";
import { afterEach, expect, test } from "vitest";
import { errorText } from "../../../shared/api/errors.ts";
import {
  DeleteRangeRequestSchema,
  TxnRequestSchema,
  TxnResponseSchema,
} from "../../../shared/api/gen/etcdserverpb/rpc_pb.js";
import { utf8 } from "../../../shared/base/bytes.ts";
import { startQuorate, type Cluster } from "../../support/processes/cluster.ts";
import { EtcdClient } from "../../support/clients/etcd-client.ts";
import { GrpcChannel } from "../../support/clients/rpc-channel.ts";

const HEAP_MEBIBYTES = 100;
const PUTS_PER_TXN = 1000;

const keyOf = (at: number): Uint8Array => utf8(`k${String(at).padStart(9, "0")}`);
const ALL = { key: keyOf(0), rangeEnd: utf8("l") };

let cluster: Cluster | undefined;

afterEach(() => cluster?.stop());

/** Returns a client of a member that has at least `count` keys. */
async function memberWith(count: number, value = new Uint8Array()): Promise<EtcdClient> {
  cluster = await startQuorate({
    flags: [`--max-txn-ops=${PUTS_PER_TXN}`, `--max-request-bytes=${2 ** 24}`],
    env: { NODE_OPTIONS: `--max-old-space-size=${HEAP_MEBIBYTES} --max-semi-space-size=1` },
  });
  const client = new EtcdClient(new GrpcChannel(cluster.addresses[0] ?? ""));
  for (let from = 0; from < count; from += PUTS_PER_TXN) {
    const success = Array.from({ length: PUTS_PER_TXN }, (_, at) => ({
      request: { case: "requestPut" as const, value: { key: keyOf(from + at), value } },
    }));
    await client.txn({ success });
  }
  return client;
}

/** Returns the JSON gateway's response text. */
async function post<Schema extends DescMessage>(
  route: string,
  schema: Schema,
  request: MessageInitShape<Schema>,
): Promise<string> {
  const body = toJsonString(schema, create(schema, request));
  const url = `http://${cluster?.addresses[0]}/v3/kv/${route}`;
  return (await fetch(url, { method: "POST", body })).text();
}

test("one delete removes them all, and a watcher gets every event", async () => {
  const count = 150_000;
  const client = await memberWith(count);
  const watch = client.watch();
  await watch.created(ALL);
  const patience = { timeoutMilliseconds: 60_000 };
  const returning = client.deleteRange({ ...ALL, prevKv: true }, patience);
  await expect(returning).rejects.toThrow(errorText("requestTooLarge"));
  expect((await client.deleteRange(ALL, patience)).deleted).toBe(BigInt(count));
  let events = 0;
  for (let fragment = true; fragment;) {
    const response = await watch.next(60_000);
    events += response.events.length;
    ({ fragment } = response);
  }
  expect(events).toBe(count);
  client.close();
}, 120_000);

test("a read-only transaction returns its whole result, and is refused if it also writes", async () => {
  const [keys, ranges] = [50_000, 10];
  const client = await memberWith(keys);
  const success = Array.from({ length: ranges }, () => ({
    request: { case: "requestRange" as const, value: ALL },
  }));
  const { responses } = await client.txn({ success }, { timeoutMilliseconds: 60_000 });
  const read = responses.map(
    ({ response }) => response.case === "responseRange" && response.value.kvs.length,
  );
  expect(read).toEqual(Array.from({ length: ranges }, () => keys));
  const put = { request: { case: "requestPut" as const, value: { key: utf8("m") } } };
  await expect(client.txn({ success: [...success, put] })).rejects.toThrow(
    errorText("requestTooLarge"),
  );
  await client.txn({ success: [...success.slice(0, 2), put] }, { timeoutMilliseconds: 60_000 });
  client.close();
}, 120_000);

test("the JSON gateway serves such a transaction too, with the fields that gRPC has", async () => {
  const client = await memberWith(50_000);
  const none = { key: utf8("m"), rangeEnd: utf8("n") };
  const kinds = [none, ALL, { key: keyOf(7) }, { ...ALL, limit: 2n }, { ...ALL, countOnly: true }];
  const ranges = [...kinds, ...Array.from({ length: 8 }, () => ALL), none];
  const success = ranges.map((value) => ({ request: { case: "requestRange" as const, value } }));
  const text = await post("txn", TxnRequestSchema, { success });
  const byGrpc = await client.txn({ success }, { timeoutMilliseconds: 60_000 });
  client.close();
  const expected = toJsonString(TxnResponseSchema, byGrpc, { useProtoFieldName: true });
  // A difference between texts of 40 MB is too long to print.
  expect(hash("sha256", text)).toBe(hash("sha256", expected));
}, 120_000);

// Values are stored off the heap, but their JSON text would be on it, and is larger than the heap.
test("the JSON gateway serves writes that return many values", async () => {
  const keys = 10_000;
  const value = new Uint8Array(10_000).fill(7);
  const client = await memberWith(keys, value);
  const base64 = Buffer.from(value).toString("base64");
  const whole = (kvs: { value: string }[]) => kvs.filter((kv) => kv.value === base64).length;

  const put = { request: { case: "requestPut" as const, value: { key: utf8("m") } } };
  const read = { request: { case: "requestRange" as const, value: ALL } };
  const { responses } = JSON.parse(await post("txn", TxnRequestSchema, { success: [put, read] }));
  expect(whole(responses[1].response_range.kvs)).toBe(keys);

  const text = await post("deleterange", DeleteRangeRequestSchema, { ...ALL, prevKv: true });
  expect(whole(JSON.parse(text).prev_kvs)).toBe(keys);
  client.close();
}, 120_000);
