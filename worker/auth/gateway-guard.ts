/**
 * Authorizes calls of etcd's JSON gateway at the edge. A request is parsed as a member would parse
 * it, admitted as the equivalent link request, and serialized again, so that exactly what was
 * checked is sent. Calls without such an equivalent (members, alarms, etcd's users) need an
 * administrator.
 */
import { create, toJsonString } from "@bufbuild/protobuf";
import type { DescMessage, MessageShape } from "@bufbuild/protobuf";
import { messageOf } from "../../shared/base/message-of.ts";
import { rpcError } from "../../shared/api/errors.ts";
import {
  DeleteRangeRequestSchema,
  LeaseGrantRequestSchema,
  LeaseKeepAliveRequestSchema,
  LeaseRevokeRequestSchema,
  LeaseTimeToLiveRequestSchema,
  PutRequestSchema,
  RangeRequestSchema,
  TxnRequestSchema,
  WatchRequestSchema,
} from "../../shared/api/gen/etcdserverpb/rpc_pb.js";
import { messageFromJson } from "../../shared/api/message-json.ts";
import { checkItems } from "../../shared/api/protobuf-items.ts";
import { itemLimit, type ItemLimit } from "../../shared/api/request-items.ts";
import { deleteRangeOpOf, putOpOf, rangeOpOf, txnOpOf } from "../../shared/peer/proto/requests.ts";
import type { LinkRequest } from "../../shared/wire/link.ts";
import { HttpError } from "../http/problem.ts";
import type { Gate } from "./gate.ts";

/** Authorizes one JSON message, and returns the text to forward. */
type Guard = (gate: Gate, text: string, limit: ItemLimit) => string;

function guard<Schema extends DescMessage>(
  schema: Schema,
  check: (gate: Gate, message: MessageShape<Schema>) => MessageShape<Schema>,
): Guard {
  return (gate, text, limit) =>
    toJsonString(schema, check(gate, parseMessage(schema, text, limit)));
}

/** Parses a call's body as a member would. Throws 400. */
export function parseMessage<Schema extends DescMessage>(
  schema: Schema,
  text: string,
  limit: ItemLimit,
): MessageShape<Schema> {
  checkItems(schema, text, limit);
  try {
    // Unknown fields are dropped: a newer member might act on them, and they can't be checked.
    return messageFromJson(schema, text);
  } catch (error) {
    const reason = messageOf(error);
    throw new HttpError(400, `the body is not a valid JSON message for this call: ${reason}`);
  }
}

/** Makes a guard that authorizes a message as a link request, and forwards it unchanged. */
function asRequest<Schema extends DescMessage>(
  schema: Schema,
  requestOf: (message: MessageShape<Schema>) => LinkRequest,
): Guard {
  return guard(schema, (gate, message) => {
    gate.admitUnreviewed(requestOf(message));
    return message;
  });
}

const revoke = asRequest(LeaseRevokeRequestSchema, ({ ID: id }) => ({ method: "leaseRevoke", id }));
const timeToLive = asRequest(LeaseTimeToLiveRequestSchema, ({ ID: id, keys }) => ({
  method: "leaseTimeToLive",
  id,
  keys,
}));

const GUARDS: Readonly<Record<string, Guard>> = {
  "kv/range": asRequest(RangeRequestSchema, (message) => ({
    method: "range",
    op: rangeOpOf(message),
    serializable: message.serializable,
  })),
  "kv/put": asRequest(PutRequestSchema, (message) => ({ method: "put", op: putOpOf(message) })),
  "kv/deleterange": asRequest(DeleteRangeRequestSchema, (message) => ({
    method: "deleteRange",
    op: deleteRangeOpOf(message),
  })),
  "kv/txn": asRequest(TxnRequestSchema, (message) => ({
    method: "txn",
    op: txnOpOf(message),
    serializable: false,
  })),
  "lease/grant": guard(LeaseGrantRequestSchema, (gate, { ID, TTL }) => {
    const authorized = gate.admitUnreviewed({ method: "leaseGrant", id: ID, ttlSeconds: TTL });
    const id = authorized.method === "leaseGrant" ? authorized.id : ID;
    return create(LeaseGrantRequestSchema, { ID: id, TTL });
  }),
  "lease/revoke": revoke,
  "kv/lease/revoke": revoke,
  "lease/timetolive": timeToLive,
  "kv/lease/timetolive": timeToLive,
  "lease/keepalive": asRequest(LeaseKeepAliveRequestSchema, ({ ID: id }) => ({
    method: "leaseKeepAlive",
    ids: [id],
  })),
  watch: guard(WatchRequestSchema, (gate, message) => {
    const { requestUnion } = message;
    if (requestUnion.case !== "createRequest") return message;
    gate.admitWatch(requestUnion.value);
    return message;
  }),
};

/**
 * Returns the text to forward for a request, or for one message of a stream. Throws if it is
 * denied.
 */
export function authorizeGateway(
  gate: Gate,
  pathname: string,
  text: string,
  limit = itemLimit(),
): string {
  if (gate.validGrant().admin) return text;
  const path = pathname.replace(/^\/v3\//, "");
  const check = Object.hasOwn(GUARDS, path) ? GUARDS[path] : undefined;
  if (check === undefined) throw rpcError("permissionDenied");
  return check(gate, text, limit);
}
