/**
 * The table of all commands. Parsing, help and completion read it, and nothing else declares a
 * command's name or flags. The commands that etcdctl has use its names and flags.
 */
import { MEASURES } from "../../shared/api/activity.ts";
import { type Command, type CommandFlag, type CommandTable, flag } from "./command.ts";
import { PROJECT_COMMANDS } from "./project-commands.ts";

const CONSISTENCY = flag(
  "consistency",
  "text",
  "l: linearizable. s: serializable, which any member serves locally and may be stale",
  { default: "l", choices: ["l", "s"] },
);
const PREFIX = flag("prefix", "boolean", "all keys with the prefix KEY");
const FROM_KEY = flag("from-key", "boolean", "all keys from KEY on");
const PREVIOUS = flag("prev-kv", "boolean", "also print the previous value");
const CLUSTER = flag("cluster", "boolean", "query all members, not only the endpoints");
const PEER_URLS = flag(
  "peer-urls",
  "text",
  "URLs at which the other members reach it, separated by commas",
);

const ENDPOINTS = flag(
  "endpoints",
  "list",
  "members to connect to, as host:port or URL, separated by commas",
  {
    default: "127.0.0.1:2379",
  },
);
const DISCOVERY: readonly CommandFlag[] = [
  flag("discovery-srv", "text", "domain whose DNS SRV records name the members", { short: "d" }),
  flag("discovery-srv-name", "text", "service name in those records"),
  flag("insecure-discovery", "boolean", "=false: use only the members with TLS that DNS names", {
    default: "true",
  }),
];
const TLS: readonly CommandFlag[] = [
  flag("cacert", "text", "CA certificates that verify the server"),
  flag("cert", "text", "client certificate"),
  flag("key", "text", "private key of --cert"),
  flag(
    "insecure-skip-tls-verify",
    "boolean",
    "don't verify the server's certificate; for tests only",
  ),
  flag("insecure-transport", "boolean", "=false: use TLS for endpoints without a scheme", {
    default: "true",
  }),
];

const EDGE: readonly CommandFlag[] = [
  flag("edge", "text", "URL of an edge, to use instead of members"),
  flag("store", "text", "a named store of the edge, instead of its default store"),
  flag(
    "token",
    "text",
    "QUORATE_SECRET of the members or the edge, or a JWT that the edge accepts",
  ),
];
const SIGN_IN: readonly CommandFlag[] = [
  flag("user", "text", "name, or name:password"),
  flag("password", "text", "password of --user"),
  flag("auth-jwt-token", "text", "token to use instead of --user"),
];

const timeFlags = (commandTimeout: string): readonly CommandFlag[] => [
  flag("dial-timeout", "duration", "how long to try to connect", { default: "2s" }),
  flag("command-timeout", "duration", "time limit of one request", { default: commandTimeout }),
  flag("keepalive-time", "duration", "ping a member that is silent for this long; at least 6s", {
    default: "6s",
  }),
  flag("keepalive-timeout", "duration", "reconnect if a ping gets no response for this long", {
    default: "3s",
  }),
];

/** The flags of every command that connects to a cluster. */
export const CLIENT_FLAGS: readonly CommandFlag[] = [
  ENDPOINTS,
  ...DISCOVERY,
  ...EDGE,
  flag("write-out", "text", "output format", {
    short: "w",
    default: "simple",
    choices: ["fields", "json", "protobuf", "simple", "table"],
  }),
  flag("hex", "boolean", "print bytes in hexadecimal"),
  ...TLS,
  ...SIGN_IN,
  ...timeFlags("5s"),
];

/** Flags of etcdctl that are accepted for its scripts' sake: this client limits no message's size. */
export const IGNORED_FLAGS: readonly CommandFlag[] = [
  flag("max-request-bytes", "integer", ""),
  flag("max-recv-bytes", "integer", ""),
  flag("debug", "boolean", ""),
];

/** The flags of the restore commands. */
const RESTORED_MEMBER: readonly CommandFlag[] = [
  flag("data-dir", "text", "data directory of the new member (NAME.etcd)"),
  flag("wal-dir", "text", "its write-ahead log's directory, if that is separate"),
  flag("name", "text", "its name", { default: "default" }),
  flag("initial-cluster", "text", "all members of the new cluster: NAME=URL,..."),
  flag("initial-cluster-token", "text", "distinguishes new clusters", {
    default: "etcd-cluster",
  }),
  flag("initial-advertise-peer-urls", "text", "URLs at which other members reach this one", {
    default: "http://localhost:2380",
  }),
];
const BUMP: readonly CommandFlag[] = [
  flag("bump-revision", "integer", "raise the revision by this, above all that clients have seen"),
  flag("mark-compacted", "boolean", "force watchers to reload; goes with --bump-revision"),
];

const TIMELINE = flag(
  "timeline",
  "text",
  "only this history of the backup; `backup list` shows all",
);
const SCRATCH = flag("scratch-dir", "text", "where the log is replayed (the temporary directory)");
const BACKUP_OUTPUT = flag("write-out", "text", "output format", {
  short: "w",
  default: "simple",
  choices: ["json", "simple", "table"],
});
const BACKUP_URL =
  "URL is s3://BUCKET/PREFIX or file:///PATH. S3 needs AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY or a\n" +
  "role, and AWS_REGION or AWS_ENDPOINT_URL. An encrypted backup needs QUORATE_BACKUP_KEY, and its\n" +
  "earlier keys in QUORATE_BACKUP_KEY_ALSO.\n";

/** Returns all flags that the command takes. */
export function flagsOf(command: Command): readonly CommandFlag[] {
  const hasThem = command.isClient || command.ignoresClientFlags === true;
  return hasThem ? [...command.flags, ...CLIENT_FLAGS, ...IGNORED_FLAGS] : command.flags;
}

const client = (
  name: string,
  takes: string,
  help: string,
  load: Command["load"],
  flags: readonly CommandFlag[] = [],
  more?: string,
): Command => ({ name, takes, help, load, flags, isClient: true, ...(more && { more }) });

const keys = () => import("./commands/keys/keys.ts");
const jobs = () => import("./commands/app/jobs.ts");
const leases = () => import("./commands/leases/leases.ts");
const voters = () => import("./commands/cluster/voters.ts");
const stores = () => import("./commands/cluster/stores.ts");
const members = () => import("./commands/cluster/members.ts");
const endpoints = () => import("./commands/cluster/endpoints.ts");
const lock = () => import("./commands/leases/lock.ts");
const snapshot = () => import("./commands/backup/snapshot.ts");
const backup = () => import("./commands/backup/backup.ts");
const users = () => import("./commands/cluster/users.ts");
const downgrade = () => import("./commands/cluster/downgrade.ts");
const history = () => import("./commands/keys/history.ts");
const check = () => import("./commands/diagnostics/check.ts");

const VOTER_CHANGE = [
  flag("regions", "text", "location hints for new voters, such as weur,eeur"),
  flag("timeout", "duration", "stop waiting for the change after this time", { default: "1h" }),
];
const STORE_WAIT = flag("timeout", "duration", "stop waiting after this time", { default: "1h" });
const RESUMABLE =
  "The store keeps serving. If the command is interrupted, run it again to continue.\n";

const RANGE = "KEY [RANGE_END]";

/** The exit code for wrong usage of the commands that differ from etcdctl's, or that it lacks. */
const USAGE_CODE = 2;

const INTERACTIVE = flag(
  "interactive",
  "boolean",
  "prompt for the password; =false: read it from standard input",
  {
    default: "true",
  },
);

const checkFlags = (prefix: string): readonly CommandFlag[] => [
  flag("load", "text", "size of the load", { default: "s", choices: ["s", "m", "l", "xl"] }),
  flag("prefix", "text", "prefix to write below; it must hold no keys", { default: prefix }),
  flag("auto-compact", "boolean", "compact the history afterwards"),
  flag("auto-defrag", "boolean", "defragment afterwards"),
];

const GET = client(
  "get",
  RANGE,
  "reads a key, or a range of keys",
  async () => (await keys()).get,
  [
    PREFIX,
    FROM_KEY,
    flag("rev", "integer", "read at this revision"),
    flag("limit", "integer", "return at most this many keys"),
    flag("keys-only", "boolean", "print keys without values"),
    flag("count-only", "boolean", "count the keys; needs --write-out=fields"),
    flag("print-value-only", "boolean", "print values without keys"),
    flag("sort-by", "text", "field to sort by", {
      choices: ["CREATE", "KEY", "MODIFY", "VALUE", "VERSION"],
    }),
    flag("order", "text", "sort order", { choices: ["ASCEND", "DESCEND"] }),
    CONSISTENCY,
    flag("min-create-rev", "integer", "only keys created at this revision or later"),
    flag("max-create-rev", "integer", "only keys created at this revision or before"),
    flag("min-mod-rev", "integer", "only keys changed at this revision or later"),
    flag("max-mod-rev", "integer", "only keys changed at this revision or before"),
    flag("stream", "boolean", "has no effect: responses of any size are accepted"),
  ],
);

const PUT = client(
  "put",
  "KEY [VALUE]",
  "writes a key",
  async () => (await keys()).put,
  [
    flag("ttl", "integer", "TTL in seconds, as a lease of the key's own that can be renewed"),
    flag("durable-ttl", "integer", "TTL in seconds that no restart or leader change extends"),
    flag("lease", "text", "ID of the lease to attach the key to", { default: "0" }),
    PREVIOUS,
    flag("ignore-value", "boolean", "keep the current value"),
    flag("ignore-lease", "boolean", "keep the current lease"),
  ],
  "Without VALUE, the value is read from standard input: cat FILE | quorate put KEY\n" +
    "A value that begins with - goes after --: quorate put -- KEY -x\n",
);

const DELETE = client(
  "del",
  RANGE,
  "deletes a key, or a range of keys",
  async () => (await keys()).del,
  [
    PREFIX,
    FROM_KEY,
    flag("range", "boolean", "delete up to RANGE_END without the 2 s warning"),
    PREVIOUS,
  ],
);

const RAW = flag("raw", "boolean", "write a collection's keys too, which its indexes then miss");
const MODULE = flag(
  "module",
  "text",
  "a file that exports the collection, if the store doesn't declare it",
);

const YES = flag("yes", "boolean", "delete without asking", { short: "y" });
const WITHOUT_JOBS = flag(
  "without-jobs",
  "boolean",
  "leave out jobs, dead letters and schedules, so that a copy doesn't run them",
);
const ALL_QUEUES = "Without QUEUE, it reads the names of all keys to find the queues.\n";

export const COMMAND_GROUPS: Readonly<Record<string, readonly Command[]>> = {
  "Your project": PROJECT_COMMANDS,
  "Your app's functions, jobs and data": [
    client(
      "run",
      "[NAME [JSON]]",
      "calls a function and prints its result, or lists the functions",
      async () => (await import("./commands/app/run.ts")).run,
      [],
      "JSON is an array of the arguments, or else the only argument: quorate run pay '[\"ada\", 10]'\n" +
        "It waits a minute, unless --command-timeout is set. Node members need the --edge that has the functions.\n",
    ),
    client(
      "jobs list",
      "[QUEUE]",
      "counts each queue's jobs by state",
      async () => (await jobs()).list,
      [],
      ALL_QUEUES,
    ),
    client(
      "jobs dead",
      "[QUEUE]",
      "lists dead letters, grouped by error",
      async () => (await jobs()).dead,
      [],
      ALL_QUEUES,
    ),
    client(
      "jobs retry",
      "[QUEUE]",
      "retries all dead letters",
      async () => (await jobs()).retry,
      [flag("error", "text", "only those whose error contains this text")],
      ALL_QUEUES,
    ),
    {
      ...client(
        "reset",
        "",
        "deletes all data and jobs of a store, after asking",
        async () => (await import("./commands/app/reset.ts")).reset,
        [YES],
        "Schedules, workers, quotas, users and the history stay.\n",
      ),
      needsFullName: true,
    },
  ],
  "Keys and leases": [
    GET,
    { ...PUT, flags: [...PUT.flags, RAW] },
    { ...DELETE, flags: [...DELETE.flags, RAW] },
    client(
      "incr",
      "KEY [BY]",
      "adds 1 or BY to a number atomically, and prints the sum",
      async () => (await import("./commands/keys/incr.ts")).incr,
      [RAW],
      "A missing key counts as 0. An existing key keeps its lease. BY may be negative.\n",
    ),
    client(
      "txn",
      "",
      "reads a transaction from standard input",
      async () => (await import("./commands/keys/txn.ts")).txnOf([GET, PUT, DELETE]),
      [flag("interactive", "boolean", "prompt for each part", { short: "i" }), RAW],
      "The input has three parts; an empty line ends each. The first part compares, the second has the\n" +
        "requests for when all comparisons hold, the third those for when one doesn't:\n\n" +
        '  value("color") = "blue"\n  mod("color") > "7"\n\n  put color "dark green"\n\n  get color\n\n\n' +
        "You can compare version, create, mod, value and lease, with =, !=, < and >.\n",
    ),
    client(
      "watch",
      "[KEY [RANGE_END]] [-- PROGRAM [ARGUMENT]...]",
      "prints changes as they happen",
      async () => (await import("./commands/keys/watch.ts")).watch,
      [
        PREFIX,
        flag("rev", "integer", "start at this revision"),
        PREVIOUS,
        flag("progress-notify", "boolean", "also print periodic progress notifications"),
        flag("interactive", "boolean", "read `watch KEY` and `progress` from standard input", {
          short: "i",
        }),
      ],
      "PROGRAM runs for each change. It finds ETCD_WATCH_EVENT_TYPE, ETCD_WATCH_KEY, ETCD_WATCH_VALUE\n" +
        "(quoted) and ETCD_WATCH_REVISION in its environment. Without KEY, ETCDCTL_WATCH_KEY and\n" +
        "ETCDCTL_WATCH_RANGE_END say what to watch.\n",
    ),
    client(
      "lease grant",
      "SECONDS",
      "grants a lease with this TTL",
      async () => (await leases()).grant,
    ),
    client(
      "lease revoke",
      "ID",
      "revokes a lease and deletes its keys",
      async () => (await leases()).revoke,
    ),
    client(
      "lease timetolive",
      "ID",
      "shows how long a lease has left",
      async () => (await leases()).timeToLive,
      [flag("keys", "boolean", "also list its keys")],
    ),
    client("lease list", "", "lists the leases", async () => (await leases()).list),
    client(
      "lease keep-alive",
      "ID",
      "renews a lease until it is stopped",
      async () => (await import("./commands/leases/lease-keep-alive.ts")).keepAlive,
      [flag("once", "boolean", "renew it once")],
    ),
    client(
      "quota set",
      "PREFIX",
      "limits the bytes and keys below a prefix",
      async () => (await import("./commands/keys/quotas.ts")).set,
      [
        flag("max-bytes", "text", "most bytes of keys and values, such as 500000, 10MB or 2GiB"),
        flag("max-keys", "text", "most keys"),
      ],
      "It replaces both limits: one that is left out is lifted. Without either, the prefix is only\n" +
        "measured. Writes that would exceed a limit are refused; reads and deletes always work.\n",
    ),
    client(
      "quota list",
      "[PREFIX]",
      "lists the quotas and their usage",
      async () => (await import("./commands/keys/quotas.ts")).list,
    ),
    client(
      "quota delete",
      "PREFIX",
      "removes a quota, and keeps the keys",
      async () => (await import("./commands/keys/quotas.ts")).remove,
    ),
    client(
      "collection check",
      "[PREFIX]",
      "checks a collection's indexes against its records, or records against new code",
      async () => (await import("./commands/keys/collections.ts")).check,
      [
        flag(
          "module",
          "text",
          "a file that exports the collection, whose functions are checked too",
        ),
        flag("records-only", "boolean", "only check that --module can read and index the records"),
      ],
      "It only reads, and writes may go on. It exits with 1 if it finds a problem. Without --module,\n" +
        "it expects the entries that each record had when it was written.\n" +
        "Before a deploy, pass --module without PREFIX: that is --records-only for all its collections.\n",
    ),
    client(
      "collection repair",
      "PREFIX",
      "builds a collection's indexes, and corrects their entries",
      async () => (await import("./commands/keys/collections.ts")).repair,
      [MODULE],
      "Queries and writes may go on. Without --module, the store does it in the background.\n",
    ),
    client(
      "history",
      RANGE,
      "lists a key's changes since the last compaction",
      async () => (await history()).history,
      [PREFIX],
    ),
    client(
      "restore",
      "KEY@REVISION",
      "restores a key's value from a revision, even after a delete",
      async () => (await history()).restore,
      [RAW],
    ),
    client(
      "compaction",
      "REVISION",
      "discards the history before a revision",
      async () => (await keys()).compaction,
      [flag("physical", "boolean", "wait until the members have removed it")],
    ),
    {
      ...client(
        "purge",
        "TEXT...",
        "removes deleted data from the members' storage, with all history",
        async () => (await import("./commands/keys/purge.ts")).purge,
        [YES],
        "Delete the records first. Each TEXT is something that must be gone, such as a user's address.\n",
      ),
      needsFullName: true,
    },
  ],
  "Locks and elections": [
    client(
      "lock",
      "NAME [PROGRAM [ARGUMENT]...]",
      "holds a lock until it is stopped, or while PROGRAM runs",
      async () => (await lock()).lock,
      [
        flag(
          "ttl",
          "integer",
          "TTL of the session: seconds until a dead holder's lock is released",
          {
            default: "10",
          },
        ),
        flag("owner", "text", "a label that the command locks shows, with the time"),
      ],
      "PROGRAM finds ETCD_LOCK_KEY and ETCD_LOCK_REV in its environment. Put -- before one with flags.\n",
    ),
    client(
      "elect",
      "NAME [PROPOSAL]",
      "campaigns in an election, and leads until it is stopped",
      async () => (await lock()).elect,
      [flag("listen", "boolean", "only observe the leader", { short: "l" })],
    ),
    client(
      "locks",
      "[NAME]",
      "lists the holders and the waiters of each lock and election",
      async () => (await import("./commands/leases/locks.ts")).locks,
    ),
  ],
  "The cluster": [
    client(
      "doctor",
      "",
      "checks the cluster for common faults, and says what to do",
      async () => (await import("./commands/diagnostics/doctor.ts")).doctor,
    ),
    client(
      "top",
      "",
      "shows members, and the callers and keys behind their load",
      async () => (await import("./commands/diagnostics/top.ts")).top,
      [
        flag("interval", "duration", "refresh interval", { default: "1s" }),
        flag("once", "boolean", "print one screen and exit"),
        flag("by", "text", "what ranks callers and keys", { default: "calls", choices: MEASURES }),
        flag("space", "boolean", "print once, with the keys that take the most space"),
        flag("locks", "boolean", "print once, with the locks that block others longest"),
      ],
    ),
    client(
      "endpoint health",
      "",
      "checks that the endpoints serve requests",
      async () => (await endpoints()).health,
      [CLUSTER],
    ),
    client(
      "endpoint status",
      "",
      "shows leader, size and progress",
      async () => (await endpoints()).status,
      [CLUSTER],
    ),
    client(
      "endpoint hashkv",
      "",
      "shows a hash of the whole history",
      async () => (await endpoints()).hashKv,
      [CLUSTER, flag("rev", "integer", "up to this revision")],
    ),
    client("member list", "", "lists the members", async () => (await members()).list, [
      CONSISTENCY,
    ]),
    client("member add", "NAME", "adds a member", async () => (await members()).add, [
      PEER_URLS,
      flag("learner", "boolean", "add it as a learner, without a vote"),
    ]),
    client("member remove", "ID", "removes a member", async () => (await members()).remove),
    client(
      "member update",
      "ID",
      "changes a member's peer URLs",
      async () => (await members()).update,
      [PEER_URLS],
    ),
    client(
      "member promote",
      "ID",
      "promotes a learner to a voter",
      async () => (await members()).promote,
    ),
    {
      ...client(
        "member change",
        "",
        "changes several members in one step",
        async () => (await import("./commands/cluster/member-change.ts")).memberChange,
        [
          flag("add", "list", "peer URLs of a new member, separated by commas"),
          flag("add-learner", "list", "peer URLs of a new learner, separated by commas"),
          flag("promote", "list", "ID of a learner to promote"),
          flag("remove", "list", "ID of a member to remove"),
        ],
      ),
      usageCode: USAGE_CODE,
    },
    client(
      "move-leader",
      "ID",
      "transfers leadership to a member",
      async () => (await members()).moveLeader,
    ),
    client("alarm list", "", "lists the alarms", async () => (await members()).alarmList),
    client("alarm disarm", "", "clears all alarms", async () => (await members()).alarmDisarm),
    client(
      "defrag",
      "",
      "returns unused space to the file system",
      async () => (await endpoints()).defrag,
      [CLUSTER],
    ),
    client(
      "downgrade validate",
      "VERSION",
      "checks whether the release before can still read the data",
      async () => (await downgrade()).validate,
    ),
    client(
      "downgrade enable",
      "VERSION",
      "starts the downgrade of an etcd cluster; Quorate only validates it",
      async () => (await downgrade()).enable,
    ),
    client("downgrade cancel", "", "cancels a downgrade", async () => (await downgrade()).cancel),
    client(
      "upgrade finalize",
      "",
      "turns on all features of this release, which can end the rollback",
      async () => (await downgrade()).finalize,
    ),
  ],
  "Voters of a serverless store": [
    client(
      "voters list",
      "",
      "checks each voter; exits with 1 on a problem",
      async () => (await voters()).list,
    ),
    client(
      "voters set",
      "COUNT",
      "adds or removes voters until there are COUNT",
      async () => (await voters()).set,
      VOTER_CHANGE,
      RESUMABLE,
    ),
    client(
      "voters replace",
      "[NAME]...",
      "replaces the named voters, and all lost ones",
      async () => (await voters()).replace,
      VOTER_CHANGE,
      RESUMABLE,
    ),
    client(
      "voters erase",
      "CLUSTER",
      "deletes the data of a former QUORATE_CLUSTER for good",
      async () => (await voters()).erase,
    ),
  ],
  "Named stores": [
    client(
      "stores list",
      "[PREFIX]",
      "lists an edge's stores, with size and last use",
      async () => (await stores()).list,
      [flag("no-usage", "boolean", "omit size and last use, which cost a call to each store")],
    ),
    client("stores show", "NAME", "describes one store", async () => (await stores()).describe),
    client(
      "stores create",
      "NAME",
      "creates or forks a store, or changes its quota",
      async () => (await stores()).create,
      [
        flag("voters", "integer", "number of voters"),
        flag("regions", "text", "their location hints, such as weur,eeur"),
        flag("jurisdiction", "text", "where its data must stay, such as eu"),
        flag("quota-bytes", "integer", "most bytes that keys and history may take"),
        flag("tenant", "text", "the tenant whose limit it counts against"),
        flag("from", "text", "fork this store"),
        flag("from-default", "boolean", "fork the default store"),
        flag("rev", "integer", "fork at this revision, not the current one"),
        STORE_WAIT,
      ],
      "The defaults are the Worker's settings.\n",
    ),
    client(
      "stores delete",
      "NAME",
      "erases a store with all its data",
      async () => (await stores()).remove,
      [STORE_WAIT],
    ),
  ],
  "Users and roles": [
    client("auth enable", "", "enables authentication", async () => (await users()).enable),
    client("auth disable", "", "disables authentication", async () => (await users()).disable),
    client(
      "auth status",
      "",
      "shows whether authentication is enabled",
      async () => (await users()).status,
    ),
    client("user add", "NAME[:PASSWORD]", "creates a user", async () => (await users()).userAdd, [
      INTERACTIVE,
      flag("new-user-password", "text", "the password"),
      flag("no-password", "boolean", "the user authenticates only by certificate"),
    ]),
    client("user delete", "NAME", "deletes a user", async () => (await users()).userDelete),
    client("user get", "NAME", "shows a user's roles", async () => (await users()).userGet, [
      flag("detail", "boolean", "also show the roles' permissions"),
    ]),
    client("user list", "", "lists the users", async () => (await users()).userList),
    client("user passwd", "NAME", "sets a password", async () => (await users()).userPassword, [
      INTERACTIVE,
    ]),
    client("user grant-role", "USER ROLE", "grants a role to a user", async () => {
      return (await users()).userGrantRole;
    }),
    client("user revoke-role", "USER ROLE", "revokes a role from a user", async () => {
      return (await users()).userRevokeRole;
    }),
    client("role add", "NAME", "creates a role", async () => (await users()).roleAdd),
    client("role delete", "NAME", "deletes a role", async () => (await users()).roleDelete),
    client("role get", "NAME", "shows a role's permissions", async () => (await users()).roleGet),
    client("role list", "", "lists the roles", async () => (await users()).roleList),
    client(
      "role grant-permission",
      `NAME read|write|readwrite ${RANGE}`,
      "grants a role access to a range of keys",
      async () => (await users()).grantPermission,
      [PREFIX, FROM_KEY],
    ),
    client(
      "role revoke-permission",
      `NAME ${RANGE}`,
      "revokes a role's access to a range of keys",
      async () => (await users()).revokePermission,
      [PREFIX, FROM_KEY],
    ),
  ],
  "Backup and copies": [
    client(
      "export",
      `[${RANGE}]`,
      "writes keys or a collection's records as JSON lines, all of one revision",
      async () => (await import("./commands/import-export/export.ts")).exportKeys,
      [
        PREFIX,
        flag("rev", "integer", "export at this revision"),
        WITHOUT_JOBS,
        flag("collection", "text", "export the records of the collection with this name or prefix"),
        flag(
          "module",
          "text",
          "a file that exports the collection, whose codec decodes the records",
        ),
      ],
      "Bytes that aren't UTF-8 are base64. Leases are written too, with the time that they have left.\n",
    ),
    client(
      "import",
      "[FILE]",
      "writes keys or a collection's records from a file; it is safe to repeat",
      async () => (await import("./commands/import-export/import.ts")).importKeys,
      [
        flag("dry-run", "boolean", "only count what would be written"),
        flag(
          "replace",
          "boolean",
          "delete the store's other data, or the other records of --collection, after asking",
        ),
        YES,
        WITHOUT_JOBS,
        flag("deno-kv-database", "text", "import Deno KV's file into /deno-kv/NAME (default)"),
        flag(
          "kv-namespace",
          "text",
          "import Workers KV's bulk JSON for the binding with this namespace",
        ),
        RAW,
        flag(
          "stream",
          "boolean",
          "write keys as they arrive, without checking the whole input first",
        ),
        flag(
          "collection",
          "text",
          "import JSON or CSV records into the collection with this name or prefix",
        ),
        MODULE,
        flag(
          "id-field",
          "text",
          "the field or column with each record's ID, if it isn't id or _id",
        ),
        flag("generate-ids", "boolean", "derive each record's ID from its content"),
        flag(
          "top-level",
          "boolean",
          "take a JSON object's own fields as the records, not those within one of them",
        ),
        flag("column", "list", "NAME=TYPE reads a CSV column as text, number, boolean or json"),
        flag("decimal", "text", "the decimal mark of a CSV file's numbers", {
          choices: ["point", "comma"],
        }),
        flag("encoding", "text", "the records' encoding, if it isn't UTF-8 or UTF-16"),
      ],
      "Without FILE, it reads standard input. Keys that already have the same value aren't written.\n" +
        'It reads the output of `quorate export`, `etcdctl get -w json` and `consul kv export`,\nWorkers KV\'s bulk JSON, Deno KV\'s SQLite file, and lines such as {"key":"a","value":"b","ttl":60}.\n',
    ),
    client(
      "snapshot save",
      "FILE",
      "saves a snapshot of a member, or of the store behind an edge",
      async () => {
        return (await snapshot()).snapshotSave;
      },
      [
        flag("salvage", "boolean", "skips what is damaged, and lists it"),
        flag("data-dir", "text", "with --salvage: reads this directory of a stopped member"),
        flag("wal-dir", "text", "with --data-dir: the member's log, if it is elsewhere"),
      ],
    ),
    {
      name: "snapshot status",
      takes: "FILE",
      help: "shows what a snapshot holds",
      flags: [
        flag("write-out", "text", "output format", {
          short: "w",
          default: "simple",
          choices: ["fields", "json", "simple", "table"],
        }),
      ],
      isClient: false,
      usageCode: USAGE_CODE,
      load: async () => (await snapshot()).snapshotStatus,
    },
    {
      name: "snapshot restore",
      takes: "FILE",
      help: "restores a snapshot, also etcd's, to a data directory or a serverless store",
      flags: [
        ...RESTORED_MEMBER,
        flag("skip-hash-check", "boolean", "accept a file whose hash is missing or wrong"),
        ...BUMP,
        flag(
          "edge",
          "text",
          "restore into the empty serverless store at this URL, not to a directory",
        ),
        flag("store", "text", "restore into this named store of the edge, which is created"),
        flag("token", "text", "the edge's secret"),
        ...TLS.filter(({ name }) => name !== "insecure-transport"),
        ...timeFlags("2m"),
      ],
      isClient: false,
      usageCode: USAGE_CODE,
      load: async () => (await snapshot()).snapshotRestore,
    },
    {
      name: "backup list",
      takes: "URL",
      help: "shows which moments the backups at or below a URL can restore",
      flags: [TIMELINE, BACKUP_OUTPUT],
      more: BACKUP_URL,
      isClient: false,
      usageCode: USAGE_CODE,
      load: async () => (await backup()).backupList,
    },
    {
      name: "backup verify",
      takes: "URL",
      help: "replays a whole backup; exits with 1 on a problem",
      flags: [TIMELINE, SCRATCH, BACKUP_OUTPUT],
      more: BACKUP_URL,
      isClient: false,
      usageCode: USAGE_CODE,
      load: async () => (await backup()).backupVerify,
    },
    {
      name: "backup restore",
      takes: "URL",
      help: "restores any moment of a backup, or puts the keys of a prefix back",
      flags: [
        flag(
          "at",
          "text",
          "the moment: a time such as 2026-03-14T09:30:00Z, Unix seconds, or an age such as 15m",
        ),
        flag("revision", "integer", "the moment, as a revision"),
        flag(
          "allow-earlier",
          "boolean",
          "if the backup lacks the moment, take the last one before",
        ),
        TIMELINE,
        SCRATCH,
        ...RESTORED_MEMBER,
        ...BUMP,
        flag("output", "text", "write a snapshot file in etcd's format, not a directory"),
        flag("all-stores", "boolean", "restore every named store in the bucket, at --edge"),
        flag("prefix", "text", "put only the keys with this prefix back, into the running store"),
        flag("delete-newer", "boolean", "with --prefix: delete the keys that the backup lacks"),
        flag("dry-run", "boolean", "with --prefix: only list what would change"),
        flag("yes", "boolean", "with --prefix: don't ask"),
        ENDPOINTS,
        ...DISCOVERY,
        ...EDGE,
        ...TLS,
        ...SIGN_IN,
        ...timeFlags("2m"),
      ],
      more:
        "Without --at or --revision, it restores the newest moment. The target is a data directory, --output,\n" +
        "the empty serverless store at --edge, or with --prefix the running store at --endpoints or --edge.\n" +
        BACKUP_URL,
      isClient: false,
      usageCode: USAGE_CODE,
      load: async () => (await backup()).backupRestore,
    },
    {
      name: "make-mirror",
      takes: "SOURCE DESTINATION",
      help: "copies keys to another cluster, and replicates their changes",
      flags: [
        flag("prefix", "text", "only keys with this prefix"),
        flag("dest-prefix", "text", "replaces --prefix at the destination"),
        flag("no-dest-prefix", "boolean", "remove --prefix at the destination"),
        flag("rev", "integer", "skip the initial copy, and resume after this revision"),
        flag("max-txn-ops", "integer", "most operations in one transaction", { default: "128" }),
        flag("endpoints", "list", "members of the source, instead of SOURCE"),
        ...DISCOVERY,
        ...EDGE,
        ...TLS,
        ...SIGN_IN,
        ...[...EDGE, ...TLS, ...SIGN_IN.slice(0, 2)].map((each) => ({
          ...each,
          name: `dest-${each.name}`,
          help: `--${each.name} for the destination`,
        })),
        ...timeFlags("30s"),
      ],
      more:
        "SOURCE and DESTINATION are URLs of members, separated by commas, or the URL of an edge.\n" +
        "--endpoints or --edge may replace SOURCE, and --dest-edge may replace DESTINATION.\n" +
        "--cacert also applies to the destination, unless --dest-cacert is set.\n",
      isClient: false,
      usageCode: USAGE_CODE,
      load: async () => (await import("./commands/import-export/make-mirror.ts")).makeMirror,
    },
  ],
  Tools: [
    client(
      "check perf",
      "",
      "tests for a minute whether the cluster sustains a load",
      async () => {
        return (await check()).performanceCheck;
      },
      checkFlags("/etcdctl-check-perf/"),
    ),
    client(
      "check datascale",
      "",
      "measures how much memory keys take",
      async () => {
        return (await check()).scaleCheck;
      },
      checkFlags("/etcdctl-check-datascale/"),
    ),
    client(
      "check consistency",
      "",
      "runs transactions, watches, locks and TTLs against a live store, and checks their history",
      async () => (await import("./commands/diagnostics/check-consistency.ts")).checkConsistency,
      [
        flag("duration", "duration", "how long it runs", { default: "1m" }),
        flag("prefix", "text", "prefix to write below", { default: "/quorate-check-consistency/" }),
      ],
      "It injects no faults: deploy or restart while it runs. It deletes its keys, and the report has no secrets.\n",
    ),
    client(
      "check platform",
      "[CHECK...]",
      "tests a serverless deployment against its platform's clock and limits",
      async () => (await import("./commands/diagnostics/check-platform.ts")).checkPlatform,
      [
        flag("backup", "text", "the Worker's backup bucket, as s3://BUCKET, to read a backup back"),
        flag("idle", "duration", "how long a store is left idle, to be evicted", {
          default: "30s",
        }),
        flag("timeout", "duration", "a check fails after this time", { default: "30s" }),
      ],
      "The checks are clock, lock, viewers, voters, eviction, alarm, listing and backup; the default is all.\n" +
        "They run in scratch stores, which are deleted afterwards. The report has no secrets.\n",
    ),
    {
      name: "wal dump",
      takes: "DIRECTORY",
      help: "prints a member's write-ahead log",
      flags: [flag("json", "boolean", "print one JSON object per line")],
      isClient: false,
      usageCode: USAGE_CODE,
      load: async () => (await import("./commands/diagnostics/wal-dump.ts")).walDump,
    },
    {
      name: "completion",
      takes: "bash|zsh|fish",
      help: "prints a script that completes commands in a shell",
      flags: [],
      more: "Bash: source <(quorate completion bash)\n",
      isClient: false,
      ignoresClientFlags: true,
      load: async () => (await import("./completion.ts")).completionWith(COMMAND_TABLE),
    },
    {
      name: "version",
      takes: "",
      help: "prints the versions",
      flags: [],
      isClient: false,
      ignoresClientFlags: true,
      usageCode: USAGE_CODE,
      load: async () => (await import("./commands/diagnostics/version.ts")).version,
    },
    {
      name: "help",
      takes: "[COMMAND | flags]",
      help: "explains a command, or lists a member's flags",
      flags: [],
      isClient: false,
      ignoresClientFlags: true,
      usageCode: USAGE_CODE,
      load: async () => (await import("./help.ts")).helpWith(COMMAND_TABLE),
    },
  ],
};

export const COMMAND_TABLE: CommandTable = { groups: COMMAND_GROUPS, clientFlags: CLIENT_FLAGS };

export const COMMANDS: readonly Command[] = Object.values(COMMAND_GROUPS).flat();
