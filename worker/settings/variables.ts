/**
 * The table of the Worker's variables: name, default, parser and help. `settings.ts` parses them, and
 * `docs/reference/settings.md` is generated from this table, so a help text is Markdown for that page.
 */
import { LIMITS } from "../../shared/base/limits.ts";
import { BackupError } from "../../shared/peer/backup/bucket.ts";
import { Cipher } from "../../shared/peer/backup/cipher.ts";
import { DEFAULT_RETENTION, RETENTION_EXPECTED } from "../../shared/peer/backup/settings.ts";
import { CALLER_DEFAULTS } from "../../shared/peer/service/auth/named-limits.ts";
import { parseHostedMembers } from "./hosted-members.ts";
import { JURISDICTION_NAMES } from "./location.ts";
import {
  anyText,
  clusterId,
  duration,
  headerName,
  integer,
  list,
  misconfigured,
} from "./parsers.ts";
import { onOrOff, optional, origins, secureUrl, type Parser } from "./parsers.ts";

export interface Variable {
  readonly name: string;
  /** The default, as a user would write it. */
  readonly usual?: string | number;
  readonly parse: Parser<unknown>;
  /** It is set with `wrangler secret put`. */
  readonly isSecret?: true;
  /** The flag of Node members that takes its place: in front of them the variable has no effect. */
  readonly flag?: string;
  readonly help: string;
}

type Table = Readonly<Record<string, Variable>>;

const MIB = 1024 * 1024;
const DAY_MILLISECONDS = 86_400_000;

export const VOTERS_MAX = 7;
export const CLUSTER_NAME = /^[\w.-]{1,100}$/;

/** The empty tables alone take about 80 KB. */
export const QUOTA_BYTES_MIN = 256 * 1024;
/** A Durable Object holds 10 GB, and the Raft log and the tombstones of deletes need room too. */
export const QUOTA_BYTES_MAX = 8192 * MIB;

/** A larger response to a write doesn't fit in a Durable Object's memory. */
const WRITE_RESPONSE_BYTES_MAX = LIMITS.durableWriteBounds.response.bytes;

const milliseconds = integer({ max: LIMITS.edgeTimeoutMillisecondsMax });
const shards = integer({ max: 1024 });

const ACCESS = {
  secret: {
    name: "QUORATE_SECRET",
    parse: anyText,
    isSecret: true,
    help: "what callers present to the edge, and the edge to the members. Without it or JWT keys, the edge serves loopback only",
  },
  secretAlso: {
    name: "QUORATE_SECRET_ALSO",
    parse: anyText,
    isSecret: true,
    help: "a second accepted secret, during a [rotation](../operate/security.md#rotate-a-secret)",
  },
  jwtKeys: {
    name: "QUORATE_JWT_KEYS",
    parse: anyText,
    isSecret: true,
    help: "the JWK or JWK set that verifies callers' [tokens](tokens.md). A provider's set works as published: keys that can't verify tokens, such as RSA keys under 2048 bits, are ignored and logged",
  },
  jwksUrl: {
    name: "QUORATE_JWKS_URL",
    parse: optional(secureUrl),
    help: "where an [identity provider](../edge/identity-providers.md) publishes the keys that verify its tokens. It can be set beside `QUORATE_JWT_KEYS`",
  },
  jwtIssuer: {
    name: "QUORATE_JWT_ISSUER",
    parse: anyText,
    help: "the issuer that tokens must name",
  },
  jwtAudience: {
    name: "QUORATE_JWT_AUDIENCE",
    parse: anyText,
    help: "the audience that tokens must name",
  },
  jwtHeader: {
    name: "QUORATE_JWT_HEADER",
    parse: optional(headerName),
    help: "the header in which a proxy such as [Cloudflare Access](../edge/identity-providers.md#cloudflare-access) adds the caller's token",
  },
  origins: {
    name: "QUORATE_ORIGINS",
    parse: origins,
    help: "allowed browser origins, such as `https://app.example.com`. `*` allows all; there are no other wildcards",
  },
  servesAnonymous: {
    name: "QUORATE_ANONYMOUS",
    usual: "on",
    parse: onOrOff,
    help: "`off` demands the edge's secret or a token for `/health` and for a user's sign-in, the only [requests without credentials](../operate/security.md#requests-without-credentials) that reach the store",
  },
  hasConsole: {
    name: "QUORATE_CONSOLE",
    usual: "on",
    parse: onOrOff,
    help: "`off` disables the console at `/console`",
  },
} as const satisfies Table;

const MEMBERS = {
  peers: { name: "QUORATE_PEERS", parse: list, help: "the client URLs of Node members" },
  clusterId: {
    name: "QUORATE_CLUSTER_ID",
    parse: optional(clusterId),
    help: "the ID of their cluster. The edge then uses [no member of another](../edge/deploy.md#pin-the-cluster)",
  },
  user: {
    name: "QUORATE_USER",
    parse: anyText,
    help: "the [user](../operate/security.md#users-and-roles) as which the edge calls the members",
  },
  password: {
    name: "QUORATE_PASSWORD",
    parse: anyText,
    isSecret: true,
    help: "that user's password",
  },
  timeoutMilliseconds: {
    name: "QUORATE_TIMEOUT_MS",
    usual: 5000,
    parse: milliseconds,
    help: "the default timeout of the HTTP API and of service bindings. If it is set, also that of `openStore`",
  },
  hedgeMilliseconds: {
    name: "QUORATE_HEDGE_MS",
    usual: 30,
    parse: (text: string, name: string) => (text === "off" ? undefined : milliseconds(text, name)),
    help: "the minimum delay before a slow read is also sent to a second member; `off` disables hedging",
  },
  probesEachWrite: {
    name: "QUORATE_PROBE_EACH_WRITE",
    usual: "on",
    parse: onOrOff,
    help: "`off` saves [a write through the JSON gateway](routes.md#retries-at-the-json-gateway) one round trip, but the first write after a member has stopped may fail",
  },
} as const satisfies Table;

const SERVERLESS = {
  cluster: {
    name: "QUORATE_CLUSTER",
    usual: "quorate",
    parse: clusterName,
    help: "the default store's name. Another name is another, empty store",
  },
  voters: {
    name: "QUORATE_VOTERS",
    usual: 1,
    parse: integer({ max: VOTERS_MAX }),
    help: `the number of [voters](../serverless/voters.md) of a **new** store, up to ${VOTERS_MAX}`,
  },
  regions: {
    name: "QUORATE_VOTER_REGIONS",
    parse: list,
    help: "[location hints](../serverless/voters.md#regions) for **new** voters",
  },
  jurisdiction: {
    name: "QUORATE_JURISDICTION",
    parse: optional(jurisdiction),
    help: `restricts voters, replicas and lease hubs to one of \`${JURISDICTION_NAMES.join("`, `")}\`. It can't change after the store is created`,
  },
  tickMilliseconds: {
    name: "QUORATE_TICK_MS",
    // The tick is longer than on Node, because each one is a billed call to every other voter.
    usual: 250,
    parse: integer({ min: 10, max: 10_000 }),
    help: "the heartbeat interval while the store is awake; the election timeout is ten times that. For a member beside Node members the default is their 100",
  },
  quotaBytes: {
    name: "QUORATE_QUOTA_BYTES",
    usual: LIMITS.quotaBytes,
    parse: integer({ min: QUOTA_BYTES_MIN, max: QUOTA_BYTES_MAX, advice: " (256 KiB to 8 GiB)" }),
    help: "the most [space](../serverless/storage.md) that keys, values, history and leases may take in each voter, from 256 KiB to 8 GiB",
  },
  retentionMilliseconds: {
    name: "QUORATE_RETENTION",
    parse: optional(
      duration({
        max: 3650 * DAY_MILLISECONDS,
        expected:
          "a duration from 1s to 3650d, such as 90s, 15m, 12h or 30d. Leave it unset to keep history as long as there is room",
      }),
    ),
    help: "older history is compacted: from `1s` to `3650d`, such as `15m` or `1h30m`. Without it, history is compacted only to make room",
  },
  hasChecksums: {
    name: "QUORATE_CHECKSUMS",
    parse: optional(onOrOff),
    help: "`on` gives every store [checksums](../operate/upgrades.md#checksums-for-existing-data), after which it can't roll back to 0.4.0. Without it only a new default store gets them, and with `off` none does",
  },
  hasRelays: {
    name: "QUORATE_RELAYS",
    usual: "on",
    parse: onOrOff,
    help: "`off` sends every call and socket straight to a voter, however busy it is, and starts no [relay](../serverless/scaling.md#without-relays)",
  },
  storesPerTenant: {
    name: "QUORATE_STORES_PER_TENANT",
    usual: 100,
    // Each creation counts the tenant's stores, which bounds the limit.
    parse: integer({ min: 0, max: 100_000 }),
    help: "the [named stores](../serverless/stores.md#tokens-and-limits) that one tenant may create",
  },
  backupRetentionMilliseconds: {
    name: "QUORATE_BACKUP_RETENTION",
    usual: DEFAULT_RETENTION,
    parse: duration({ expected: RETENTION_EXPECTED }),
    help: "how far back the [continuous backup](../operate/backup.md) can restore any moment",
  },
  backupKey: {
    name: "QUORATE_BACKUP_KEY",
    parse: optional(checkedBy((key) => new Cipher(key))),
    isSecret: true,
    help: "encrypts the backup: 32 bytes in base64 or hexadecimal",
  },
  backupKeysAlso: {
    name: "QUORATE_BACKUP_KEY_ALSO",
    parse: optional(checkedBy((keys) => new Cipher(undefined, keys))),
    isSecret: true,
    help: "the backup's [earlier keys](../operate/backup.md#change-the-key), separated by commas",
  },
} as const satisfies Table;

const LIMITING = {
  ratePerSecond: {
    name: "QUORATE_RATE_PER_SECOND",
    parse: optional(integer({ max: 1_000_000 })),
    help: "requests per caller and isolate; each call on a link is one. Reruns of live functions have the same rate, counted apart",
  },
  watchesPerCaller: {
    name: "QUORATE_MAX_WATCHES_PER_CALLER",
    // An app has a few watches per page.
    usual: 10_000,
    parse: integer({ min: 0 }),
    help: "a [limit per caller](../operate/security.md#limits-per-caller) of open watches; 0 means none",
  },
  liveFunctionsPerCaller: {
    name: "QUORATE_MAX_LIVE_FUNCTIONS_PER_CALLER",
    // A user may have twenty tabs with ten each.
    usual: 200,
    parse: integer({ min: 0 }),
    help: "the same for [live functions](../client/live-functions.md)",
  },
  writeBytesPerCaller: {
    name: "QUORATE_MAX_WRITE_BYTES_PER_CALLER",
    // This is about what one isolate can forward.
    usual: 64 * MIB,
    parse: integer({ min: 0 }),
    help: "the same for written bytes per second",
  },
  leasesPerCaller: {
    name: "QUORATE_MAX_LEASES_PER_CALLER",
    usual: CALLER_DEFAULTS.leases,
    parse: integer({ min: 0 }),
    flag: "--max-leases-per-caller",
    help: "the same for a tenant's leases",
  },
  requestBytesMax: {
    name: "QUORATE_MAX_REQUEST_BYTES",
    usual: LIMITS.requestBytesMax,
    parse: integer({
      // A request must fit in one frame of a link.
      max: LIMITS.edgeRequestBytesMax,
      advice: ": the link protocol carries no more; send larger requests to Node members by gRPC",
    }),
    help: "the largest request, up to 3.5 MiB. In front of Node members, set it to their `--max-request-bytes`, and send larger requests to them by gRPC",
  },
  txnOpsMax: {
    name: "QUORATE_MAX_TXN_OPS",
    usual: LIMITS.txnOpsMax,
    parse: integer({ max: 1_000_000 }),
    help: "operations per transaction. In front of Node members, set it to their `--max-txn-ops` if that is above 2000: the edge's [limit of items](../operate/limits.md#items-of-a-request) follows from it",
  },
  writeResponseBytesMax: {
    name: "QUORATE_MAX_WRITE_RESPONSE_BYTES",
    usual: WRITE_RESPONSE_BYTES_MAX,
    parse: integer({
      max: WRITE_RESPONSE_BYTES_MAX,
      advice: ": a larger response doesn't fit in a Durable Object's memory",
    }),
    flag: "--max-write-response-bytes",
    help: "the keys and values that [a write may return](../operate/large-writes.md#what-a-write-may-read). The default is also the maximum",
  },
  writeScannedRowsMax: {
    name: "QUORATE_MAX_WRITE_SCANNED_ROWS",
    usual: LIMITS.durableWriteBounds.scannedRows,
    parse: integer({}),
    flag: "--max-write-scanned-rows",
    help: "the rows that a write's compares and ranges may scan",
  },
  watchesMax: {
    name: "QUORATE_MAX_WATCHES",
    usual: LIMITS.durableWatchesMax,
    parse: integer({}),
    flag: "--max-watches-per-connection",
    help: "the [watches](../operate/limits.md#watches) of one member. The default takes under half of the 128 MB that Cloudflare allows",
  },
  stallMilliseconds: {
    name: "QUORATE_STALL_MS",
    usual: 60_000,
    parse: integer({ max: DAY_MILLISECONDS }),
    help: "disconnects a client that reads nothing for this long while data is waiting",
  },
} as const satisfies Table;

const NEAR_CALLERS = {
  replicas: {
    name: "QUORATE_REPLICAS",
    parse: list,
    help: "the percent-encoded prefixes that have [replicas](../edge/replicas.md); `*` means all keys. It needs the binding `REPLICA`",
  },
  readLeases: {
    name: "QUORATE_READ_LEASES",
    parse: list,
    help: "the prefixes of `QUORATE_REPLICAS` that use [read leases](../edge/replicas.md#read-leases)",
  },
  replicaShards: {
    name: "QUORATE_REPLICA_SHARDS",
    usual: 1,
    parse: shards,
    help: "replicas per prefix and region",
  },
  replicaWaitMilliseconds: {
    name: "QUORATE_REPLICA_WAIT_MS",
    usual: 1000,
    parse: milliseconds,
    help: "how long the edge waits for a replica before it asks the members",
  },
  hubShards: {
    name: "QUORATE_HUB_SHARDS",
    usual: 1,
    parse: shards,
    help: "[lease hubs](../edge/leases.md) per region",
  },
} as const satisfies Table;

const HOSTED = {
  hostedMembers: {
    name: "QUORATE_MEMBERS",
    parse: parseHostedMembers,
    help: "[members of a Node cluster](../edge/durable-member.md) that run in this Worker, each as `name=https://host:port`",
  },
  peerSecret: {
    name: "QUORATE_PEER_SECRET",
    parse: anyText,
    isSecret: true,
    help: "the same as on the Node members. Without it, only loopback reaches these members",
  },
  peerSecretAlso: {
    name: "QUORATE_PEER_SECRET_ALSO",
    parse: anyText,
    isSecret: true,
    help: "a second accepted peer secret, during a rotation",
  },
  requiresPeerCerts: {
    name: "QUORATE_PEER_CERTS",
    parse: (text: string) => text === "required",
    help: "`required`: Node members must also present a client certificate, which Cloudflare verifies",
  },
} as const satisfies Table;

/** The variables by the reference's headings. */
export const VARIABLE_GROUPS: Readonly<Record<string, Table>> = {
  Access: ACCESS,
  "Calls to members": MEMBERS,
  "Serverless stores": SERVERLESS,
  Limits: LIMITING,
  "Replicas and lease hubs": NEAR_CALLERS,
  "Members beside Node members": HOSTED,
};

/** All variables, by their fields in `Settings`. */
export const VARIABLES = {
  ...ACCESS,
  ...MEMBERS,
  ...SERVERLESS,
  ...LIMITING,
  ...NEAR_CALLERS,
  ...HOSTED,
};

function clusterName(text: string, name: string): string {
  if (CLUSTER_NAME.test(text)) return text;
  throw misconfigured(`${name} is "${text}": use up to 100 letters, digits, ".", "_" and "-"`);
}

function jurisdiction(text: string, name: string): string {
  if (JURISDICTION_NAMES.includes(text)) return text;
  throw misconfigured(`${name} is "${text}"; expected one of ${JURISDICTION_NAMES.join(", ")}`);
}

function checkedBy(open: (text: string) => Cipher): (text: string) => string {
  return (text) => {
    try {
      open(text);
      return text;
    } catch (error) {
      throw error instanceof BackupError ? misconfigured(error.message) : error;
    }
  };
}
