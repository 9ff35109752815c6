/**
 * The components of the OpenAPI document: JSON Schemas for request and response bodies, and the
 * headers. The suites in `test/edge` validate every response against them.
 *
 * Every object has a name here, which becomes the name of its type in a generated client.
 */
import { KEY_SYNTAX } from "./http/idempotency-key.ts";
import { KEY_SCHEMA, LEASE_ID_SCHEMA, TTL_SCHEMA, integerFrom } from "./http/params.ts";
import type { Parameter } from "./http/params.ts";
import { JURISDICTION_NAMES } from "./settings/location.ts";
import { QUOTA_BYTES_MAX, QUOTA_BYTES_MIN, VOTERS_MAX } from "./settings/variables.ts";

const text = { type: "string" };
const count = integerFrom(0);
const texts = { type: "array", items: text };
const flag = { type: "boolean", default: false };

type Name =
  | "Problem"
  | "Entry"
  | "Page"
  | "Lease"
  | "Store"
  | "StoreOptions"
  | "Voters"
  | "VotersGoal"
  | "VotersProgress"
  | "Transaction"
  | "Condition"
  | "Operation"
  | "Result"
  | "Outcome"
  | "PutOperation"
  | "GetOperation"
  | "DeleteOperation"
  | "PutResult"
  | "GetResult"
  | "DeleteResult"
  | "TxnResult"
  | "Written"
  | "Deleted"
  | "Sum"
  | "FunctionResult"
  | "LeaseOptions"
  | "LeaseKey"
  | "WatchUrl"
  | "Health"
  | "VoterCounts"
  | "Voter"
  | "ErasedVoters"
  | "ForkSource"
  | "StorePage"
  | "StoreDeletion";

export const schemaOf = (name: Name): object => ({ $ref: `#/components/schemas/${name}` });

const listOf = (name: Name): object => ({ type: "array", items: schemaOf(name) });

function objectOf(properties: object, required: readonly string[] = []): object {
  return { type: "object", ...(required.length === 0 ? {} : { required }), properties };
}

/** The edge rejects unknown fields in a request. A response may gain fields in a later release. */
function requestOf(properties: object, required: readonly string[] = []): object {
  return { ...objectOf(properties, required), additionalProperties: false };
}

const KEY = {
  key: { ...KEY_SCHEMA, description: "The key, in the request's encoding." },
  keyBase64: { ...text, description: "Replaces `key` if the key is not UTF-8." },
};
const VALUE = { value: text, valueBase64: text };

/** The forms in which a transaction selects keys. Exactly one must be used. */
const SELECTOR = {
  ...KEY,
  prefix: text,
  prefixBase64: text,
  from: text,
  fromBase64: text,
  to: { ...KEY_SCHEMA, description: "The exclusive end of the range that starts at `from`." },
  toBase64: text,
  all: { ...flag, description: "All keys." },
};

const STORE_OPTIONS = {
  voters: integerFrom(1, VOTERS_MAX),
  regions: { ...texts, description: "The voters' location hints." },
  jurisdiction: text,
  quotaBytes: count,
  tenant: { ...text, description: "The tenant whose limit the store counts against." },
  from: schemaOf("ForkSource"),
};

const VOTER = objectOf(
  {
    name: text,
    id: { ...text, description: "The member id in hexadecimal." },
    role: { ...text, enum: ["leader", "follower", "learner"] },
    state: {
      ...text,
      enum: ["up", "lost", "unreachable"],
      description: "A lost voter's storage is empty, so it can never vote again.",
    },
    region: text,
    appliedIndex: count,
    reason: { ...text, description: "Why it is not up, or could not confirm a read." },
  },
  ["name", "id", "role", "state"],
);

export const SCHEMAS = {
  StoreOptions: requestOf({
    ...STORE_OPTIONS,
    jurisdiction: { ...text, enum: JURISDICTION_NAMES },
    quotaBytes: integerFrom(QUOTA_BYTES_MIN, QUOTA_BYTES_MAX),
  }),
  ForkSource: {
    ...requestOf({ store: text, revision: integerFrom(1) }),
    description: "The source of a fork. Without `store` it is the default store.",
  },
  StorePage: objectOf({ stores: listOf("Store"), cursor: text }, ["stores"]),
  StoreDeletion: objectOf({ name: text, state: { ...text, enum: ["deleted", "deleting"] } }, [
    "name",
    "state",
  ]),
  Store: objectOf(
    {
      name: text,
      state: { ...text, enum: ["creating", "ready", "deleting"] },
      generation: count,
      createdAt: { ...text, format: "date-time" },
      ...STORE_OPTIONS,
      copiedBytes: { ...count, description: "The progress of a fork." },
      waiting: { ...text, description: "Why a creation or deletion is not finished." },
      bytes: { ...count, description: "What counts against the quota." },
      lastUsedAt: { ...text, format: "date-time" },
    },
    ["name", "state", "generation", "createdAt", "voters", "regions"],
  ),
  Voter: VOTER,
  Voters: objectOf(
    {
      cluster: text,
      clusterId: { ...text, description: "The cluster id in hexadecimal." },
      jurisdiction: text,
      available: { type: "boolean", description: "Whether a quorum confirmed a read just now." },
      voters: listOf("Voter"),
      problems: { ...texts, description: "What an operator has to act on, with the remedy." },
      notes: { ...texts, description: "Warnings, such as a setting that has no effect." },
    },
    ["cluster", "clusterId", "available", "voters", "problems", "notes"],
  ),
  VotersGoal: requestOf({
    count: { ...STORE_OPTIONS.voters, description: "The default is the count that was last set." },
    replace: { ...texts, description: "The voters that must leave. Lost ones always do." },
    regions: { ...texts, description: "Location hints for new voters." },
  }),
  VotersProgress: objectOf(
    {
      done: { type: "boolean" },
      steps: { ...texts, description: "What this request did, in order." },
      waiting: { ...text, description: "What the change is waiting for, unless it is done." },
    },
    ["done", "steps"],
  ),
  ErasedVoters: objectOf({ erased: texts }, ["erased"]),
  Health: objectOf(
    {
      healthy: { type: "boolean" },
      revision: count,
      raftTerm: count,
      voters: schemaOf("VoterCounts"),
      problems: texts,
    },
    ["healthy", "revision", "raftTerm"],
  ),
  VoterCounts: objectOf({ up: count, total: count }, ["up", "total"]),
  Problem: objectOf(
    {
      type: text,
      title: { ...text, description: "What is wrong, and what to do." },
      status: { type: "integer" },
      code: { type: "integer", description: "The gRPC status code." },
      grpcStatus: { ...text, description: "The name of the gRPC status." },
      errorCode: { ...text, description: "The specific error, such as `compacted`." },
      retryable: { type: "boolean", description: "A retry is safe and may succeed." },
      outcome: {
        ...text,
        enum: ["none", "unknown"],
        description: "`unknown` if the write may have been applied.",
      },
      problems: {
        type: "array",
        items: text,
        description: "From /healthz, for an administrator: why the edge can't use its members.",
      },
      data: { description: "The data of a function's error, as any JSON value." },
      revision: {
        ...count,
        description: "In a 404 or 412: the store's revision at the time of the check.",
      },
      current: {
        description: "In a 412: the key's current state, or null if it does not exist.",
        oneOf: [schemaOf("Entry"), { type: "null" }],
      },
    },
    ["type", "title", "status", "retryable", "outcome"],
  ),
  Entry: objectOf(
    {
      ...KEY,
      ...VALUE,
      createRevision: count,
      modRevision: {
        ...count,
        description: "The revision of the last change. Use it in `If-Match`.",
      },
      version: {
        ...count,
        description: "The number of writes since the key was created, starting at 1.",
      },
      lease: { ...text, description: "The lease id in decimal. Absent if the key has no lease." },
    },
    ["createRevision", "modRevision", "version"],
  ),
  Page: objectOf(
    {
      revision: {
        ...count,
        description: "The revision at which all pages of the listing are read.",
      },
      count: { ...count, description: "The number of keys in the range, from this page on." },
      more: {
        type: "boolean",
        description: "Whether more keys follow. Pass `cursor` to get them.",
      },
      cursor: text,
      kvs: listOf("Entry"),
    },
    ["revision", "count", "more", "kvs"],
  ),
  Written: objectOf({ revision: count }, ["revision"]),
  Deleted: objectOf({ revision: count, deleted: count, previous: listOf("Entry") }, [
    "revision",
    "deleted",
  ]),
  Sum: objectOf({ revision: count, value: text }, ["revision", "value"]),
  FunctionResult: objectOf({ revision: count, result: {} }, ["revision"]),
  WatchUrl: objectOf({ url: { ...text, format: "uri-reference" } }, ["url"]),
  LeaseOptions: requestOf({ ttl: TTL_SCHEMA, id: LEASE_ID_SCHEMA }, ["ttl"]),
  LeaseKey: objectOf(KEY),
  Lease: objectOf(
    {
      id: { ...text, description: "The lease id in decimal." },
      ttl: { ...count, description: "The remaining TTL in seconds." },
      grantedTtl: { ...count, description: "The TTL in seconds that each renewal restores." },
      keys: listOf("LeaseKey"),
    },
    ["id", "ttl"],
  ),
  Transaction: requestOf({
    if: {
      ...listOf("Condition"),
      description: "Conditions that must all hold. An empty list holds.",
    },
    do: { ...listOf("Operation"), description: "Runs if the conditions hold. `then` is an alias." },
    // oxlint-disable-next-line no-thenable -- a name in a schema: nothing awaits it
    then: listOf("Operation"),
    else: { ...listOf("Operation"), description: "Runs if a condition fails." },
  }),
  Condition: requestOf(
    {
      ...KEY,
      target: {
        ...text,
        enum: ["version", "create", "mod", "value", "lease"],
        description: "The field to compare. A key that does not exist has `version` 0.",
      },
      is: {
        ...text,
        enum: ["=", "!=", ">", "<"],
        "x-enum-varnames": ["Equal", "NotEqual", "Greater", "Less"],
        default: "=",
      },
      value: {
        oneOf: [text, integerFrom(Number.MIN_SAFE_INTEGER)],
        description: "The value to compare with.",
      },
      valueBase64: text,
    },
    ["target"],
  ),
  Operation: {
    ...requestOf({
      put: schemaOf("PutOperation"),
      get: schemaOf("GetOperation"),
      delete: schemaOf("DeleteOperation"),
      txn: schemaOf("Transaction"),
    }),
    minProperties: 1,
    maxProperties: 1,
  },
  PutOperation: requestOf({
    ...KEY,
    ...VALUE,
    lease: LEASE_ID_SCHEMA,
    ttl: { ...TTL_SCHEMA, description: "The key's TTL in seconds." },
    adds: { ...flag, description: "Adds the value, an integer, to the key's current value." },
    previous: flag,
  }),
  GetOperation: requestOf({
    ...SELECTOR,
    limit: count,
    revision: count,
    keysOnly: flag,
    countOnly: flag,
  }),
  DeleteOperation: requestOf({ ...SELECTOR, previous: flag }),
  PutResult: objectOf({ previous: schemaOf("Entry") }),
  GetResult: objectOf({ kvs: listOf("Entry"), count, more: { type: "boolean" } }, [
    "kvs",
    "count",
    "more",
  ]),
  DeleteResult: objectOf({ deleted: count, previous: listOf("Entry") }, ["deleted"]),
  TxnResult: objectOf({ succeeded: { type: "boolean" }, results: listOf("Result") }, [
    "succeeded",
    "results",
  ]),
  Result: {
    ...objectOf({
      put: schemaOf("PutResult"),
      get: schemaOf("GetResult"),
      delete: schemaOf("DeleteResult"),
      txn: schemaOf("TxnResult"),
    }),
    description: "One result, under the name of its operation.",
    minProperties: 1,
    maxProperties: 1,
  },
  Outcome: objectOf(
    {
      revision: count,
      succeeded: { type: "boolean", description: "Whether the conditions held." },
      results: listOf("Result"),
    },
    ["revision", "succeeded", "results"],
  ),
} as const satisfies Record<Name, object>;

export const REQUEST_HEADERS = {
  "idempotency-key": {
    description:
      "A unique key, such as a UUID. A retry with it gets the first response and has no effect. Another request with it is a 422. A store keeps only the keys of its latest writes, so retry promptly.",
    schema: { ...text, pattern: KEY_SYNTAX.source },
  },
  "if-match": {
    description: "The ETags of which the key must have one, or * if it must exist.",
    schema: text,
  },
  "if-none-match": {
    description: "The ETags that the key must not have, or * if it must not exist.",
    schema: text,
  },
  "last-event-id": { description: "Resumes after this event.", schema: text },
  "x-quorate-session": { description: "The same as the parameter `session`.", schema: text },
  upgrade: { description: "Asks for a WebSocket.", schema: text },
} as const satisfies Record<string, Parameter>;

export type HeaderName = keyof typeof REQUEST_HEADERS;

function headersOf(descriptions: Readonly<Record<string, string>>): object {
  const described = Object.entries(descriptions).map(([name, description]) => [
    name,
    { description, schema: text },
  ]);
  return Object.fromEntries(described) as object;
}

/** Headers of every response that comes from the cluster. */
export const RESPONSE_HEADERS = headersOf({
  "x-quorate-revision": "The store's revision.",
  "x-quorate-session":
    "A session token. A read that passes it in `session=` sees at least this state.",
  "x-quorate-served-by": "The member or replica that served the request.",
  "x-quorate-age": "The maximum staleness of the response, in milliseconds.",
  "x-quorate-term": "The Raft term.",
});

/** Headers of the response to a put. */
export const PUT_HEADERS = { ...headersOf({ etag: "The key's new ETag." }), ...RESPONSE_HEADERS };

/** Headers of a response that carries one key's value. */
export const KEY_HEADERS = {
  ...headersOf({
    etag: "The key's modRevision in quotes, for If-Match and If-None-Match. A named store prefixes it with its id.",
    "x-quorate-create-revision": "The revision at which the key was created.",
    "x-quorate-version": "The number of writes since the key was created.",
    "x-quorate-lease": "The key's lease, if it has one.",
    "x-quorate-consistency": "The consistency level of the read.",
  }),
  ...RESPONSE_HEADERS,
};
