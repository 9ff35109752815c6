/**
 * The messages of etcd's API that commands send and receive, as tables of field names, numbers and
 * types. The TypeScript types, the protobuf codec (`protobuf.ts`) and the JSON output derive from
 * them.
 *
 * The tables duplicate the generated descriptors, because loading those with their runtime costs
 * about 180 ms of CPU, which would double the time of `quorate get`.
 * `test/unit/node-runner/network/client/messages.test.ts` checks that both agree.
 */
import type { Bytes } from "../../../shared/base/bytes.ts";

interface Scalars {
  readonly bytes: Bytes;
  readonly string: string;
  readonly bool: boolean;
  /** An enum value or a 32-bit number. */
  readonly uint32: number;
  readonly int64: bigint;
  readonly uint64: bigint;
}

export type Scalar = keyof Scalars;
export type FieldType = Scalar | Message;

/** A field's number and type. A type in brackets marks a repeated field. */
export type Field = readonly [number: number, type: FieldType | readonly [FieldType]];

/** A message's fields, in the order of their numbers. */
export interface Message {
  readonly [name: string]: Field;
}

type ValueOf<Type> = Type extends Scalar
  ? Scalars[Type]
  : Type extends readonly [infer Item]
    ? readonly ValueOf<Item>[]
    : Type extends Message
      ? Reply<Type>
      : never;

type Embedded<Type extends Message> = {
  [Name in keyof Type]: Type[Name][1] extends Scalar | readonly [unknown] ? never : Name;
}[keyof Type];

/** A received message. Every field is present, except embedded messages that weren't sent. */
export type Reply<Type extends Message> = {
  readonly [Name in Exclude<keyof Type, Embedded<Type>>]: ValueOf<Type[Name][1]>;
} & { readonly [Name in Embedded<Type>]?: ValueOf<Type[Name][1]> };

type Given<Type> = Type extends readonly [infer Item]
  ? readonly Given<Item>[]
  : Type extends Message
    ? Request<Type>
    : ValueOf<Type>;

/** A message to send. A field that is left out has its zero value. */
export type Request<Type extends Message> = {
  readonly [Name in keyof Type]?: Given<Type[Name][1]> | undefined;
};

export const HEADER = {
  cluster_id: [1, "uint64"],
  member_id: [2, "uint64"],
  revision: [3, "int64"],
  raft_term: [4, "uint64"],
} as const satisfies Message;

/** A reply that has only a header. */
export const HEADER_ALONE = { header: [1, HEADER] } as const satisfies Message;
const NOTHING = {} as const satisfies Message;

export const KEY_VALUE = {
  key: [1, "bytes"],
  create_revision: [2, "int64"],
  mod_revision: [3, "int64"],
  version: [4, "int64"],
  value: [5, "bytes"],
  lease: [6, "int64"],
} as const satisfies Message;

/** The names of the enums' values, by number. */
export const SORT_ORDERS = ["none", "ascend", "descend"] as const;
export const SORT_TARGETS = ["key", "version", "create", "mod", "value"] as const;
export const COMPARE_RESULTS = ["equal", "greater", "less", "notEqual"] as const;
export const COMPARE_TARGETS = ["version", "create", "mod", "value", "lease"] as const;

const RANGE = {
  key: [1, "bytes"],
  range_end: [2, "bytes"],
  limit: [3, "int64"],
  revision: [4, "int64"],
  sort_order: [5, "uint32"],
  sort_target: [6, "uint32"],
  serializable: [7, "bool"],
  keys_only: [8, "bool"],
  count_only: [9, "bool"],
  min_mod_revision: [10, "int64"],
  max_mod_revision: [11, "int64"],
  min_create_revision: [12, "int64"],
  max_create_revision: [13, "int64"],
} as const satisfies Message;

export const RANGE_REPLY = {
  header: [1, HEADER],
  kvs: [2, [KEY_VALUE]],
  more: [3, "bool"],
  count: [4, "int64"],
} as const satisfies Message;

const PUT = {
  key: [1, "bytes"],
  value: [2, "bytes"],
  lease: [3, "int64"],
  prev_kv: [4, "bool"],
  ignore_value: [5, "bool"],
  ignore_lease: [6, "bool"],
} as const satisfies Message;

export const PUT_REPLY = {
  header: [1, HEADER],
  prev_kv: [2, KEY_VALUE],
} as const satisfies Message;

const DELETE = {
  key: [1, "bytes"],
  range_end: [2, "bytes"],
  prev_kv: [3, "bool"],
} as const satisfies Message;

export const DELETE_REPLY = {
  header: [1, HEADER],
  deleted: [2, "int64"],
  prev_kvs: [3, [KEY_VALUE]],
} as const satisfies Message;

const COMPARE = {
  result: [1, "uint32"],
  target: [2, "uint32"],
  key: [3, "bytes"],
  version: [4, "int64"],
  create_revision: [5, "int64"],
  mod_revision: [6, "int64"],
  value: [7, "bytes"],
  lease: [8, "int64"],
  range_end: [64, "bytes"],
} as const satisfies Message;

/** Exactly one field is set. Commands send no nested transactions. */
const OPERATION = {
  request_range: [1, RANGE],
  request_put: [2, PUT],
  request_delete_range: [3, DELETE],
} as const satisfies Message;

const OPERATION_REPLY = {
  response_range: [1, RANGE_REPLY],
  response_put: [2, PUT_REPLY],
  response_delete_range: [3, DELETE_REPLY],
} as const satisfies Message;

const TXN = {
  compare: [1, [COMPARE]],
  success: [2, [OPERATION]],
  failure: [3, [OPERATION]],
} as const satisfies Message;

export const TXN_REPLY = {
  header: [1, HEADER],
  succeeded: [2, "bool"],
  responses: [3, [OPERATION_REPLY]],
} as const satisfies Message;

const WATCH_CREATE = {
  key: [1, "bytes"],
  range_end: [2, "bytes"],
  start_revision: [3, "int64"],
  progress_notify: [4, "bool"],
  prev_kv: [6, "bool"],
} as const satisfies Message;

export const WATCH = {
  create_request: [1, WATCH_CREATE],
  progress_request: [3, NOTHING],
} as const satisfies Message;

export const EVENT_TYPE = { put: 0, delete: 1 } as const;

export const EVENT = {
  type: [1, "uint32"],
  kv: [2, KEY_VALUE],
  prev_kv: [3, KEY_VALUE],
} as const satisfies Message;

export const WATCH_REPLY = {
  header: [1, HEADER],
  watch_id: [2, "int64"],
  created: [3, "bool"],
  canceled: [4, "bool"],
  compact_revision: [5, "int64"],
  cancel_reason: [6, "string"],
  fragment: [7, "bool"],
  events: [11, [EVENT]],
} as const satisfies Message;

const LEASE = { ID: [1, "int64"] } as const satisfies Message;

export const LEASE_REPLY = {
  header: [1, HEADER],
  ID: [2, "int64"],
  TTL: [3, "int64"],
} as const satisfies Message;

const TIME_TO_LIVE_REPLY = {
  header: [1, HEADER],
  ID: [2, "int64"],
  TTL: [3, "int64"],
  grantedTTL: [4, "int64"],
  keys: [5, ["bytes"]],
} as const satisfies Message;

export const MEMBER = {
  ID: [1, "uint64"],
  name: [2, "string"],
  peerURLs: [3, ["string"]],
  clientURLs: [4, ["string"]],
  isLearner: [5, "bool"],
} as const satisfies Message;

export const MEMBERS_REPLY = {
  header: [1, HEADER],
  members: [2, [MEMBER]],
} as const satisfies Message;

export const MEMBER_ADD_REPLY = {
  header: [1, HEADER],
  member: [2, MEMBER],
  members: [3, [MEMBER]],
} as const satisfies Message;

const MEMBER_ADD = { peerURLs: [1, ["string"]], isLearner: [2, "bool"] } as const satisfies Message;
const MEMBER_ID = { ID: [1, "uint64"] } as const satisfies Message;

/** The names of the alarm types, by number. */
export const ALARMS = ["NONE", "NOSPACE", "CORRUPT"] as const;

const ALARM = {
  action: [1, "uint32"],
  memberID: [2, "uint64"],
  alarm: [3, "uint32"],
} as const satisfies Message;

export const ALARM_REPLY = {
  header: [1, HEADER],
  alarms: [2, [{ memberID: [1, "uint64"], alarm: [2, "uint32"] }]],
} as const satisfies Message;

export const STATUS_REPLY = {
  header: [1, HEADER],
  version: [2, "string"],
  dbSize: [3, "int64"],
  leader: [4, "uint64"],
  raftIndex: [5, "uint64"],
  raftTerm: [6, "uint64"],
  raftAppliedIndex: [7, "uint64"],
  errors: [8, ["string"]],
  dbSizeInUse: [9, "int64"],
  isLearner: [10, "bool"],
  storageVersion: [11, "string"],
  dbSizeQuota: [12, "int64"],
  downgradeInfo: [13, { enabled: [1, "bool"], targetVersion: [2, "string"] }],
} as const satisfies Message;

export const HASH_REPLY = {
  header: [1, HEADER],
  hash: [2, "uint32"],
  compact_revision: [3, "int64"],
  hash_revision: [4, "int64"],
} as const satisfies Message;

export const DOWNGRADE_REPLY = {
  header: [1, HEADER],
  version: [2, "string"],
} as const satisfies Message;

/** One chunk of a snapshot stream. */
export const SNAPSHOT_REPLY = {
  blob: [3, "bytes"],
  version: [4, "string"],
} as const satisfies Message;

export const FINALIZE_REPLY = {
  header: [1, HEADER],
  version: [2, "uint32"],
} as const satisfies Message;

const PERMISSION = {
  permType: [1, "uint32"],
  key: [2, "bytes"],
  range_end: [3, "bytes"],
} as const satisfies Message;

const NAME = { name: [1, "string"] } as const satisfies Message;
const ROLE = { role: [1, "string"] } as const satisfies Message;

export interface Method {
  readonly path: string;
  readonly request: Message;
  readonly reply: Message;
  /** The request may be sent again if its response is lost. */
  readonly isIdempotent?: true;
  /** Replaces `--command-timeout`. */
  readonly timeoutMilliseconds?: number;
}

/** The RPCs with a single response. LeaseKeepAlive is used as a stream of one request. */
export const METHODS = {
  range: { path: "etcdserverpb.KV/Range", request: RANGE, reply: RANGE_REPLY, isIdempotent: true },
  put: { path: "etcdserverpb.KV/Put", request: PUT, reply: PUT_REPLY },
  deleteRange: { path: "etcdserverpb.KV/DeleteRange", request: DELETE, reply: DELETE_REPLY },
  txn: { path: "etcdserverpb.KV/Txn", request: TXN, reply: TXN_REPLY },
  compact: {
    path: "etcdserverpb.KV/Compact",
    request: { revision: [1, "int64"], physical: [2, "bool"] },
    reply: HEADER_ALONE,
  },
  leaseGrant: {
    path: "etcdserverpb.Lease/LeaseGrant",
    request: { TTL: [1, "int64"], ID: [2, "int64"] },
    reply: LEASE_REPLY,
  },
  leaseRevoke: { path: "etcdserverpb.Lease/LeaseRevoke", request: LEASE, reply: HEADER_ALONE },
  leaseKeepAlive: {
    path: "etcdserverpb.Lease/LeaseKeepAlive",
    request: LEASE,
    reply: LEASE_REPLY,
    isIdempotent: true,
  },
  leaseTimeToLive: {
    path: "etcdserverpb.Lease/LeaseTimeToLive",
    request: { ID: [1, "int64"], keys: [2, "bool"] },
    reply: TIME_TO_LIVE_REPLY,
    isIdempotent: true,
  },
  leases: {
    path: "etcdserverpb.Lease/LeaseLeases",
    request: NOTHING,
    reply: { header: [1, HEADER], leases: [2, [LEASE]] },
    isIdempotent: true,
  },
  memberList: {
    path: "etcdserverpb.Cluster/MemberList",
    request: { linearizable: [1, "bool"] },
    reply: MEMBERS_REPLY,
    isIdempotent: true,
  },
  memberAdd: {
    path: "etcdserverpb.Cluster/MemberAdd",
    request: MEMBER_ADD,
    reply: MEMBER_ADD_REPLY,
  },
  memberRemove: {
    path: "etcdserverpb.Cluster/MemberRemove",
    request: MEMBER_ID,
    reply: MEMBERS_REPLY,
  },
  memberUpdate: {
    path: "etcdserverpb.Cluster/MemberUpdate",
    request: { ID: [1, "uint64"], peerURLs: [2, ["string"]] },
    reply: MEMBERS_REPLY,
  },
  memberPromote: {
    path: "etcdserverpb.Cluster/MemberPromote",
    request: MEMBER_ID,
    reply: MEMBERS_REPLY,
  },
  memberChange: {
    path: "quoratepb.Cluster/MemberChange",
    request: { add: [1, [MEMBER_ADD]], promote: [2, [MEMBER_ID]], remove: [3, [MEMBER_ID]] },
    reply: { ...MEMBERS_REPLY, added: [3, [MEMBER]] },
    // A member waits for the change for 5 s and two elections.
    timeoutMilliseconds: 120_000,
  },
  alarm: { path: "etcdserverpb.Maintenance/Alarm", request: ALARM, reply: ALARM_REPLY },
  status: {
    path: "etcdserverpb.Maintenance/Status",
    request: NOTHING,
    reply: STATUS_REPLY,
    isIdempotent: true,
  },
  defragment: {
    path: "etcdserverpb.Maintenance/Defragment",
    request: NOTHING,
    reply: HEADER_ALONE,
  },
  hashKv: {
    path: "etcdserverpb.Maintenance/HashKV",
    request: { revision: [1, "int64"] },
    reply: HASH_REPLY,
    isIdempotent: true,
  },
  moveLeader: {
    path: "etcdserverpb.Maintenance/MoveLeader",
    request: { targetID: [1, "uint64"] },
    reply: HEADER_ALONE,
  },
  downgrade: {
    path: "etcdserverpb.Maintenance/Downgrade",
    request: { action: [1, "uint32"], version: [2, "string"] },
    reply: DOWNGRADE_REPLY,
  },
  purge: {
    path: "quoratepb.Maintenance/Purge",
    request: { texts: [1, ["bytes"]], index: [2, "uint64"] },
    reply: { index: [1, "uint64"], pending: [2, "string"] },
    isIdempotent: true,
  },
  finalizeUpgrade: {
    path: "quoratepb.Maintenance/FinalizeUpgrade",
    request: NOTHING,
    reply: FINALIZE_REPLY,
    isIdempotent: true,
  },
  authenticate: {
    path: "etcdserverpb.Auth/Authenticate",
    request: { name: [1, "string"], password: [2, "string"] },
    reply: { header: [1, HEADER], token: [2, "string"] },
    isIdempotent: true,
  },
  authEnable: { path: "etcdserverpb.Auth/AuthEnable", request: NOTHING, reply: HEADER_ALONE },
  authDisable: { path: "etcdserverpb.Auth/AuthDisable", request: NOTHING, reply: HEADER_ALONE },
  authStatus: {
    path: "etcdserverpb.Auth/AuthStatus",
    request: NOTHING,
    reply: { header: [1, HEADER], enabled: [2, "bool"], authRevision: [3, "uint64"] },
    isIdempotent: true,
  },
  userAdd: {
    path: "etcdserverpb.Auth/UserAdd",
    request: {
      name: [1, "string"],
      password: [2, "string"],
      options: [3, { no_password: [1, "bool"] }],
    },
    reply: HEADER_ALONE,
  },
  userGet: {
    path: "etcdserverpb.Auth/UserGet",
    request: NAME,
    reply: { header: [1, HEADER], roles: [2, ["string"]] },
    isIdempotent: true,
  },
  userList: {
    path: "etcdserverpb.Auth/UserList",
    request: NOTHING,
    reply: { header: [1, HEADER], users: [2, ["string"]] },
    isIdempotent: true,
  },
  userDelete: { path: "etcdserverpb.Auth/UserDelete", request: NAME, reply: HEADER_ALONE },
  userChangePassword: {
    path: "etcdserverpb.Auth/UserChangePassword",
    request: { name: [1, "string"], password: [2, "string"] },
    reply: HEADER_ALONE,
  },
  userGrantRole: {
    path: "etcdserverpb.Auth/UserGrantRole",
    request: { user: [1, "string"], role: [2, "string"] },
    reply: HEADER_ALONE,
  },
  userRevokeRole: {
    path: "etcdserverpb.Auth/UserRevokeRole",
    request: { name: [1, "string"], role: [2, "string"] },
    reply: HEADER_ALONE,
  },
  roleAdd: { path: "etcdserverpb.Auth/RoleAdd", request: NAME, reply: HEADER_ALONE },
  roleGet: {
    path: "etcdserverpb.Auth/RoleGet",
    request: ROLE,
    reply: { header: [1, HEADER], perm: [2, [PERMISSION]] },
    isIdempotent: true,
  },
  roleList: {
    path: "etcdserverpb.Auth/RoleList",
    request: NOTHING,
    reply: { header: [1, HEADER], roles: [2, ["string"]] },
    isIdempotent: true,
  },
  roleDelete: { path: "etcdserverpb.Auth/RoleDelete", request: ROLE, reply: HEADER_ALONE },
  roleGrantPermission: {
    path: "etcdserverpb.Auth/RoleGrantPermission",
    request: { name: [1, "string"], perm: [2, PERMISSION] },
    reply: HEADER_ALONE,
  },
  roleRevokePermission: {
    path: "etcdserverpb.Auth/RoleRevokePermission",
    request: { role: [1, "string"], key: [2, "bytes"], range_end: [3, "bytes"] },
    reply: HEADER_ALONE,
  },
} as const satisfies Readonly<Record<string, Method>>;

export type MethodName = keyof typeof METHODS;
export type RequestOf<Name extends MethodName> = Request<(typeof METHODS)[Name]["request"]>;
export type ReplyOf<Name extends MethodName> = Reply<(typeof METHODS)[Name]["reply"]>;

export type ReplyHeader = Reply<typeof HEADER>;
export type Member = Reply<typeof MEMBER>;
export type KeyValue = Reply<typeof KEY_VALUE>;
export type WatchCreate = Request<typeof WATCH_CREATE>;
export type WatchReply = Reply<typeof WATCH_REPLY>;
export type SnapshotReply = Reply<typeof SNAPSHOT_REPLY>;
export type WatchEvent = Reply<typeof EVENT>;
export type Operation = Request<typeof OPERATION>;
export type Comparison = Request<typeof COMPARE>;
