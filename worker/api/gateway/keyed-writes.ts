/**
 * Writes of the JSON gateway that have an `Idempotency-Key`. A member's gateway can't deduplicate, so the
 * edge makes the equivalent call on the link (`api/idempotency.ts`), and responds in the gateway's form.
 */
import { create, toJson } from "@bufbuild/protobuf";
import type { DescMessage, MessageInitShape, MessageShape } from "@bufbuild/protobuf";
import { KV, Lease } from "../../../shared/api/gen/etcdserverpb/rpc_pb.js";
import {
  deleteRangeMessage,
  headerMessage,
  keyValueMessage,
  opResultMessage,
} from "../../../shared/peer/proto/replies.ts";
import {
  deleteRangeOpOf,
  isSerializableTxn,
  putOpOf,
  txnOpOf,
} from "../../../shared/peer/proto/requests.ts";
import type { LinkHeader } from "../../../shared/wire/link.ts";
import { parseMessage } from "../../auth/gateway-guard.ts";
import type { Exchange } from "../exchange.ts";
import { writerOf } from "../idempotency.ts";
import type { Writer } from "../idempotency.ts";

/** Performs the write whose JSON is `body`. */
type KeyedWrite = (exchange: Exchange, body: string) => Promise<Response>;

type HeaderOf = (header: LinkHeader) => ReturnType<typeof headerMessage>;

function keyed<Input extends DescMessage, Output extends DescMessage>(
  { input, output }: { readonly input: Input; readonly output: Output },
  write: (
    request: MessageShape<Input>,
    writer: Writer,
    headerOf: HeaderOf,
  ) => Promise<MessageInitShape<Output>>,
): KeyedWrite {
  return async (exchange, body) => {
    const request = parseMessage(input, body, exchange.config.settings.itemLimit);
    const reply = await write(request, writerOf(exchange, body), (header) => {
      const { welcome } = exchange.upstream.route;
      const clusterId = welcome?.clusterId ?? 0n;
      const memberId = welcome?.server === "member" ? welcome.memberId : 0n;
      return headerMessage({ ...header, clusterId, memberId });
    });
    const json = toJson(output, create(output, reply), { useProtoFieldName: true });
    return Response.json(json, { headers: { "cache-control": "no-store" } });
  };
}

/** Returns undefined for a call that the link lacks, such as a change of a user. */
export function keyedWriteAt(pathname: string): KeyedWrite | undefined {
  switch (pathname) {
    case "/v3/kv/put":
      return keyed(KV.method.put, async (request, writer, headerOf) => {
        const { header, previous } = await writer.call({ method: "put", op: putOpOf(request) });
        return { header: headerOf(header), ...(previous && { prevKv: keyValueMessage(previous) }) };
      });
    case "/v3/kv/deleterange":
      return keyed(KV.method.deleteRange, async (request, writer, headerOf) => {
        const response = await writer.call({ method: "deleteRange", op: deleteRangeOpOf(request) });
        return deleteRangeMessage(headerOf(response.header), response);
      });
    case "/v3/kv/txn":
      return keyed(KV.method.txn, async (request, writer, headerOf) => {
        const txn = { op: txnOpOf(request), serializable: isSerializableTxn(request) };
        const { header, succeeded, results } = await writer.call({ method: "txn", ...txn });
        return { header: headerOf(header), succeeded, responses: results.map(opResultMessage) };
      });
    case "/v3/lease/grant":
      return keyed(Lease.method.leaseGrant, async ({ ID, TTL }, writer, headerOf) => {
        const granted = await writer.call({ method: "leaseGrant", id: ID, ttlSeconds: TTL });
        return {
          header: headerOf(granted.header),
          ID: granted.id,
          TTL: BigInt(granted.ttlSeconds),
        };
      });
    case "/v3/lease/revoke":
    case "/v3/kv/lease/revoke":
      return keyed(Lease.method.leaseRevoke, async ({ ID }, writer, headerOf) => {
        const { header } = await writer.call({ method: "leaseRevoke", id: ID });
        return { header: headerOf(header) };
      });
    default:
      return undefined;
  }
}
