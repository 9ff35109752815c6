/** The uses of the cost gate by gRPC. They use the load generator's client, which allocates little. */
import assert from "node:assert/strict";
import { GrpcConnection } from "../load/grpc-connection.ts";
import * as messages from "../load/messages.ts";
import { LISTED_KEYS, LISTED_PREFIX, READ_KEY, TTL_SECONDS, VALUE, WATCHES } from "./uses.ts";
import { newKey, use, type Use } from "./uses.ts";

/** Calls have a deadline, as those of etcd's clients do. */
const TIMEOUT_MILLISECONDS = 5000;
const LEASE_ID = 0x1234_5678_9abc_def0n;
const GET = messages.rangeTemplate({});
GET.write(READ_KEY, messages.KEY_OFFSET);
const PUT = messages.putTemplate(Buffer.from(VALUE));
const LIST = messages.listRequest(Buffer.from(LISTED_PREFIX));

/** Reads the number that a use checks from a response. */
type Read = (source: Buffer, start: number, end: number) => number;

const keyCount: Read = (source, start, end) => messages.rangeReply(source, start, end).kvs.length;
const eventRevision: Read = (source, start, end) =>
  messages.watchReply(source, start, end).revisions[0] ?? 0;

function unary(
  connection: GrpcConnection,
  path: string,
  message: Buffer,
  read: Read,
): Promise<number> {
  return new Promise((resolve, reject) => {
    let result = 0;
    connection.start({
      path,
      message,
      unary: true,
      onMessage(source, start, end) {
        result = read(source, start, end);
      },
      onEnd: (status, text) => (status === 0 ? resolve(result) : reject(new Error(text))),
    });
    connection.flush();
  });
}

interface OpenStream {
  /** Sends the stream's first message again. */
  repeat(): void;
  /** Waits for this many further responses, and returns the number in the last one. */
  receive(count: number): Promise<number>;
}

async function openStream(
  address: string,
  path: string,
  message: Buffer,
  read: Read,
): Promise<OpenStream> {
  const connection = await GrpcConnection.open(address);
  let missing = 0;
  let done: (result: number) => void;
  connection.start({
    path,
    message,
    unary: false,
    onMessage(source, start, end) {
      missing -= 1;
      if (missing === 0) done(read(source, start, end));
    },
    onEnd: (status, text) => assert.fail(`${path} has ended with status ${status}: ${text}`),
  });
  connection.flush();
  return {
    repeat: () => connection.sendOnNewest(message),
    receive: (count) =>
      new Promise((resolve) => {
        missing = count;
        done = resolve;
      }),
  };
}

export async function grpcUses(address: string): Promise<Use[]> {
  const open = (): Promise<GrpcConnection> => GrpcConnection.open(address, TIMEOUT_MILLISECONDS);
  const shared = await open();
  const range = (message: Buffer, connection = shared): Promise<number> =>
    unary(connection, "/etcdserverpb.KV/Range", message, keyCount);
  const put = (key: string): Promise<number> => {
    PUT.write(key, messages.KEY_OFFSET);
    return unary(shared, "/etcdserverpb.KV/Put", PUT, messages.revisionOfReply);
  };
  return [
    use("get", () => async () => assert.equal(await range(GET), 1)),
    use("put", () => async () => assert((await put(newKey())) > 0)),
    use("listing", () => async () => assert.equal(await range(LIST), LISTED_KEYS)),
    use("renewal", async () => {
      const { grantRequest, keepAliveRequest, remainingTtl } = messages;
      const grant = grantRequest(LEASE_ID, TTL_SECONDS);
      await unary(shared, "/etcdserverpb.Lease/LeaseGrant", grant, remainingTtl);
      const path = "/etcdserverpb.Lease/LeaseKeepAlive";
      const stream = await openStream(address, path, keepAliveRequest(LEASE_ID), remainingTtl);
      await stream.receive(1);
      return async () => {
        stream.repeat();
        assert.equal(await stream.receive(1), TTL_SECONDS);
      };
    }),
    use("connect", () => async () => {
      const connection = await open();
      assert.equal(await range(GET, connection), 1);
      connection.close();
    }),
    use("watch", async () => {
      const key = newKey();
      const requests = Array.from({ length: WATCHES }, (_, position) =>
        messages.watchRequest(Buffer.from(key), position + 1),
      );
      const path = "/etcdserverpb.Watch/Watch";
      const stream = await openStream(address, path, Buffer.concat(requests), eventRevision);
      await stream.receive(WATCHES);
      return async () => {
        const received = stream.receive(WATCHES);
        assert.equal(await put(key), await received);
      };
    }),
  ];
}
