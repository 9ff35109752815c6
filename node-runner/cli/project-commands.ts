/** The part of the command table for developing and serving an app: `dev`, `init`, `edge`, `grpc-proxy` and `token`. */
import { type Command, flag } from "./command.ts";
import { LIMITS } from "../../shared/base/limits.ts";

/** These commands connect to no cluster. `in` and `to` remain abbreviations of `incr` and `top`. */
const LOCAL = { isClient: false, needsFullName: true, usageCode: 1 } as const;

const TLS_VERSIONS = ["TLS1.2", "TLS1.3"];

export const PROJECT_COMMANDS: readonly Command[] = [
  {
    ...LOCAL,
    name: "dev",
    takes: "",
    help: "runs a cluster and the edge on this machine, until Ctrl-C",
    flags: [
      flag("members", "text", "number of members: 1, 3 or 5 (3; 1 with --serverless)"),
      flag("port", "text", "client port of the first member (2379)"),
      flag("edge-port", "text", "port of the edge (8787, or the next that no member uses)"),
      flag("deno-kv-port", "text", "also serve the edge over HTTP/2, which Deno.openKv needs"),
      flag("grpc-port", "text", "with --serverless: also run grpc-proxy, for etcd's clients"),
      flag("no-edge", "boolean", "members only"),
      flag("serverless", "boolean", "run the members as Durable Objects; needs miniflare"),
      flag("data-dir", "text", "where data and logs are kept (.quorate)"),
    ],
    more:
      "The other members get --port + 20000 and + 30000, or consecutive ports if it is too high for that.\n" +
      "The edge runs in workerd if the project has miniflare or wrangler, and otherwise on Node.\n" +
      "It takes its QUORATE_ settings from .dev.vars. The data is kept for the next start.\n" +
      "Members keep the last 10000 revisions, unless ETCD_AUTO_COMPACTION_RETENTION is set.\n",
    load: async () => (await import("./commands/app/dev.ts")).dev,
  },
  {
    ...LOCAL,
    name: "init",
    takes: "[FOLDER]",
    help: "adds the store to a Cloudflare Worker, or makes a new one",
    flags: [
      flag("backup-bucket", "text", "R2 bucket for continuous backups"),
      flag("beside", "boolean", "make the store a Worker of its own, beside the app"),
      flag("entry", "text", "source file that gets the export, if a build generates the main"),
      flag("dry-run", "boolean", "only list the changes"),
    ],
    more:
      "It adds the binding, the export, local secrets, a first test and their packages.\n" +
      "It overwrites nothing, keeps comments, and changes nothing when it runs again.\n",
    load: async () => (await import("./commands/app/init.ts")).init,
  },
  {
    ...LOCAL,
    name: "edge",
    takes: "",
    help: "serves the edge on Node, in front of the members in QUORATE_PEERS",
    flags: [
      { ...flag("host", "text", "address to listen on; 0.0.0.0 means all"), default: "127.0.0.1" },
      { ...flag("port", "integer", "port to listen on"), default: "8787" },
      flag("base-path", "text", "path below which the routes are served, such as /store"),
      flag(
        "address-header",
        "text",
        "header in which a load balancer reports the caller's address",
      ),
    ],
    more: "The edge's QUORATE_ settings come from the environment. It speaks HTTP without TLS.\n",
    load: async () => (await import("./commands/app/edge.ts")).edge,
  },
  {
    ...LOCAL,
    name: "grpc-proxy",
    takes: "[start]",
    help: "serves etcd's gRPC API and JSON gateway from a serverless store",
    flags: [
      flag("edge", "text", "URL of the store's edge"),
      flag("store", "text", "a named store of the edge, instead of its default store"),
      flag("token", "text", "the edge's QUORATE_SECRET, or a JWT that it accepts"),
      flag("token-file", "text", "file with that token, read again for each connection"),
      flag("listen-addr", "text", "host:port or unix://PATH to listen on", {
        default: "127.0.0.1:2379",
      }),
      flag(
        "advertise-client-url",
        "text",
        "the proxy's address in the member list (--listen-addr)",
      ),
      flag("metrics-addr", "text", "a second address, for /metrics and health only"),
      flag("cert-file", "text", "the proxy's certificate, which turns TLS on"),
      flag("key-file", "text", "private key of --cert-file"),
      flag("trusted-ca-file", "text", "require client certificates from these CAs"),
      flag("client-crl-file", "text", "revoked client certificates"),
      flag("listen-cipher-suites", "text", "cipher suites of TLS 1.2, separated by commas"),
      flag("tls-min-version", "text", "lowest TLS version", { choices: TLS_VERSIONS }),
      flag("tls-max-version", "text", "highest TLS version", { choices: TLS_VERSIONS }),
      flag("cacert", "text", "CA certificates that verify the edge"),
      flag("cert", "text", "client certificate for the edge"),
      flag("key", "text", "private key of --cert"),
      flag(
        "insecure-skip-tls-verify",
        "boolean",
        "don't verify the edge's certificate; for tests only",
      ),
      flag("command-timeout", "duration", "longest time of a call that has no deadline", {
        default: "10s",
      }),
      flag("max-send-bytes", "integer", "the store's request limit, if it was raised", {
        default: String(LIMITS.requestBytesMax),
      }),
      flag("max-concurrent-streams", "integer", "streams of one client connection", {
        default: "4294967295",
      }),
      flag(
        "grpc-keepalive-interval",
        "duration",
        "ping a client that is silent for this long; 0: never",
        { default: "2h" },
      ),
      flag(
        "grpc-keepalive-timeout",
        "duration",
        "disconnect it if the ping gets no response for this long",
        { default: "20s" },
      ),
      flag(
        "watch-progress-notify-interval",
        "duration",
        "time between a quiet watch's notifications",
        { default: "1m" },
      ),
    ],
    more:
      "Each flag has a variable, such as ETCDCTL_TOKEN for --token.\n" +
      "Beyond loopback it needs --trusted-ca-file, or a password for its clients in QUORATE_PROXY_SECRET.\n",
    load: async () => (await import("./commands/app/grpc-proxy.ts")).grpcProxy,
  },
  {
    ...LOCAL,
    name: "token create",
    takes: "",
    help: "prints a JWT that an edge accepts, with permissions by key prefix",
    flags: [
      flag("read", "list", "prefix that it may read and watch; repeatable, and * means all keys"),
      flag("write", "list", "prefix that it may write, which doesn't include reading"),
      flag("admin", "boolean", "allow everything"),
      { ...flag("ttl", "text", "lifetime, such as 90, 15m or 30d"), default: "1h" },
      flag(
        "stores",
        "text",
        "named stores in which it applies, such as acme,room-* (the default one)",
      ),
      flag("subject", "text", "the caller, for rate limits and leases (a random one)"),
      flag("tenant", "text", "whose leases it may use (the subject's)"),
      flag("issuer", "text", "the claim iss (QUORATE_JWT_ISSUER)"),
      flag("audience", "text", "the claim aud (QUORATE_JWT_AUDIENCE)"),
      flag("key-file", "text", "JWK or JWK set with a private key (QUORATE_JWT_KEYS)"),
    ],
    more: "The QUORATE_ settings come from the environment, or else from the project in this folder.\n",
    load: async () => (await import("./commands/app/token.ts")).create,
  },
  {
    ...LOCAL,
    name: "token keygen",
    takes: "",
    help: "prints a new key, as a value for QUORATE_JWT_KEYS",
    flags: [],
    load: async () => (await import("./commands/app/token.ts")).keygen,
  },
];
