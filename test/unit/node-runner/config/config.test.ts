/** Flags, environment and config file of `quorate`: etcd's rules, and errors that name the flag. */
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { expect, test } from "vitest";
import { parseDuration } from "../../../../shared/base/duration.ts";
import { bootstrapIdentity } from "../../../../node-runner/storage/data-dir/cluster-identity.ts";
import { configOf } from "../../../support/config-of.ts";
import { makeTempDir, removeTempDir } from "../../../support/processes/temp-dir.ts";

test("no flag at all gives etcd's defaults", () => {
  const config = configOf([]);
  expect(config.dataDir).toBe("default.etcd");
  expect(config.listenClientUrls).toEqual([
    { kind: "tcp", host: "localhost", port: 2379, tls: false },
  ]);
  expect(config.initialCluster.get("default")).toEqual(["http://localhost:2380"]);
  expect(config.heartbeatMilliseconds).toBe(100);
  expect(config.progressNotifyMilliseconds).toBe(600_000);
});

test("flags come as --flag=value, --flag value and bare booleans", () => {
  const config = configOf(["--name=a", "--data-dir", "/tmp/x", "--strict-reconfig-check"]);
  expect(config).toMatchObject({ name: "a", dataDir: "/tmp/x" });
  expect(config.initialCluster.has("a")).toBe(true);
});

const REGISTRY = ["--discovery-token=x", "--discovery-endpoints=h:1"];

test.each([
  [["--frob=1"], "unknown flag --frob; `quorate help flags`"],
  [["--listen-client-url=http://x:1"], "did you mean --listen-client-urls?"],
  [["--data-dri=x"], "did you mean --data-dir?"],
  [["gte", "a"], '"gte" is neither a flag nor a command; did you mean get?'],
  [["--discovery-token=x"], "both --discovery-token and --discovery-endpoints must be set"],
  [["--discovery-endpoints=h:1"], "both --discovery-token and --discovery-endpoints must be set"],
  [
    ["--discovery-srv=x", "--initial-cluster=default=http://h:1"],
    "choose either --initial-cluster or --discovery-srv",
  ],
  [["--discovery-srv=x", ...REGISTRY], "choose either --discovery-srv or --discovery-endpoints"],
  [[...REGISTRY, "--initial-cluster-state=existing"], "is for new clusters"],
  [[...REGISTRY, "--discovery-cert=x"], "--discovery-cert and --discovery-key go together"],
  [[...REGISTRY, "--discovery-user=x"], "--discovery-user needs a password"],
  [[...REGISTRY, "--discovery-password=x"], "--discovery-password needs --discovery-user"],
  [["--discovery-token=x", "--discovery-endpoints=::1:1"], "in brackets, as in [::1]:1"],
  [["--enable-log-rotation"], "--log-outputs requires a single file path"],
  [["--enable-log-rotation", "--log-outputs=a.log,b.log"], "requires a single file path"],
  [["--log-outputs=default,a.log"], '"default" can\'t be combined'],
  [["frob"], '"frob" is neither a flag'],
  [["--name=a", "doctor"], '"doctor" is a command: put it first'],
  [["--name"], "--name needs a value"],
  [["--listen-peer-urls=ftp://x:1"], '--listen-peer-urls: "ftp://x:1" has the scheme "ftp"'],
  [["--listen-peer-urls=http://x"], "names no port"],
  [["--listen-peer-urls=nonsense"], "is no URL"],
  [["--listen-peer-urls=10.0.0.1:2380"], "has no scheme: write http://10.0.0.1:2380"],
  [["--listen-peer-urls=localhost:2380"], "has no scheme: write http://localhost:2380"],
  [["--heartbeat-interval=100ms"], "a whole number of milliseconds"],
  [["--quota-backend-bytes=8GB"], "a whole number of bytes"],
  [["--enable-v2=false"], "unknown flag --enable-v2: newer versions of etcd"],
  [["--experimental-enable-v2v3=/v2"], "unknown flag --experimental-enable-v2v3: newer versions"],
  [["--listen-peer-urls=http://::1:2380"], "in brackets, as in http://[::1]:2380"],
  [["--listen-peer-urls=https://fe80::7:2380/"], "as in https://[fe80::7]:2380"],
  [["--listen-peer-urls=http://::1"], "as in http://[::1]:PORT"],
  [["--initial-cluster=default=http://2001:db8::1:2380"], "as in http://[2001:db8::1]:2380"],
  [["--listen-peer-urls=http://h:1/path"], "has a path"],
  [["--election-timeout=400"], "must be at least 5 times --heartbeat-interval"],
  [["--snapshot-count=ten"], '--snapshot-count is "ten": it must be a whole number'],
  [["--watch-progress-notify-interval=5"], "a duration such as"],
  [["--initial-cluster=b=http://localhost:2380"], "doesn't name this member"],
  [["--name="], "--name is empty"],
  [["--log-level=loud"], "must be one of debug, info, warn, error, dpanic, panic, fatal"],
  [["--strict-reconfig-check=perhaps"], "must be true or false"],
  [["--listen-client-urls=http://localhost:1"], "--advertise-client-urls is required"],
  [["--config-file=/does/not/exist"], "can't be read"],
  [["--auto-compaction-retention=soon"], "a number of hours or a duration"],
  [["--auto-compaction-mode=revision", "--auto-compaction-retention=1h"], "number of revisions"],
  [["--auto-compaction-mode=size"], "must be one of periodic, revision"],
  [["--feature-gates=Frob=true"], '--feature-gates: "Frob" is not a feature gate'],
  [["--feature-gates=CompactHashCheck"], "must be CompactHashCheck=true or"],
])("%j is refused with a text that names the flag", (args, text) => {
  expect(() => configOf(args)).toThrow(text);
});

test("etcd's flags for unsupported features are accepted with their inactive values", () => {
  const asked = ["--logger=zap", "--pre-vote", "--unsafe-no-fsync=false", "--discovery-srv="];
  expect(configOf(asked, { ETCD_LOGGER: "zap" }).warnings).toEqual([]);
  const others = ["--max-snapshots=10", "--memory-mlock", "--v2-deprecation=gone", "--name=x"];
  const { warnings, shown } = configOf(others, { ETCD_MAX_WALS: "3" });
  expect(warnings).toEqual([
    "--max-snapshots is deprecated in 3.6 and will be decommissioned in 3.8.",
    "--memory-mlock has no effect in quorate",
    expect.stringContaining("The default value is enforced, ignoring user input"),
    "--max-wals has no effect in quorate",
  ]);
  expect(shown).toMatchObject({ "pre-vote": true, "v2-deprecation": "write-only" });
});

test("an empty list of members is a cluster of one, and worth a warning", () => {
  const { warnings, initialCluster } = configOf(["--name=a", "--initial-cluster="]);
  expect([...initialCluster.keys()]).toEqual(["a"]);
  expect(warnings).toEqual([expect.stringContaining("--initial-cluster is empty")]);
  expect(configOf(["--name=a"]).warnings).toEqual([]);
});

test("the environment serves each flag; both at once are refused; unknown ones are a warning", () => {
  expect(configOf([], { ETCD_NAME: "e" }).name).toBe("e");
  expect(() => configOf(["--name=f"], { ETCD_NAME: "e" })).toThrow("--name and ETCD_NAME");
  expect(configOf([], { ETCD_FROB: "1", ETCD_NAMES: "a" }).warnings).toEqual([
    "unrecognized environment variable ETCD_FROB",
    "unrecognized environment variable ETCD_NAMES; did you mean ETCD_NAME?",
  ]);
});

test("an error in a YAML file is reported in one line, and an oddity as a warning", () => {
  const folder = makeTempDir("config");
  const path = join(folder, "quorate.yaml");
  try {
    writeFileSync(path, "name: a\n{");
    expect(() => configOf([`--config-file=${path}`])).toThrow(
      /can't be read: [^\n]* at line 2, column \d+$/,
    );
    writeFileSync(path, "name: !odd a\n");
    const { name, warnings } = configOf([`--config-file=${path}`]);
    expect(name).toBe("a");
    expect(warnings).toEqual([expect.stringMatching(/quorate\.yaml: [^\n]*!odd[^\n]*$/)]);
  } finally {
    removeTempDir(folder);
  }
});

test("a config file replaces flags and environment; its durations may be nanoseconds", () => {
  const folder = makeTempDir("config");
  try {
    const path = join(folder, "c.yaml");
    writeFileSync(path, "name: filed\nwatch-progress-notify-interval: 5000000000\n");
    const config = configOf([`--config-file=${path}`, "--name=flag"], { ETCD_NAME: "env" });
    expect(config).toMatchObject({ name: "filed", progressNotifyMilliseconds: 5000 });
    writeFileSync(
      path,
      [
        "data-dir:",
        "discovery:",
        "discovery-fallback: 'proxy'",
        "discovery-srv:",
        "proxy: 'off'",
        "enable-pprof: true",
        "log-outputs: [stderr]",
        "cipher-suites: [",
        "  TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256,",
        "  TLS_ECDHE_RSA_WITH_AES_256_GCM_SHA384",
        "]",
      ].join("\n"),
    );
    const sample = configOf([`--config-file=${path}`]);
    expect(sample.shown["cipher-suites"]).toMatch(/^TLS_\w+_SHA256,TLS_\w+_SHA384$/);
    expect(sample.warnings.filter((each) => each.includes("has no effect")).length).toBe(1);
    const capitals =
      "Name: a\nLISTEN-PEER-URLS: unix:///a\nPeer-Transport-Security: {Crl-File: c}\n";
    writeFileSync(path, capitals);
    expect(configOf([`--config-file=${path}`])).toMatchObject({
      name: "a",
      listenPeerUrls: [{ path: "/a" }],
      peerTls: { crlFile: "c" },
    });
    for (const value of ["{a: 1}", "[x, {a: 1}]", "[[{toString: 0}]]"]) {
      writeFileSync(path, `name: ${value}\n`);
      expect(() => configOf([`--config-file=${path}`])).toThrow("must be a plain value");
    }
    writeFileSync(path, "nonsense: 1\n");
    expect(() => configOf([`--config-file=${path}`])).toThrow("unknown flag --nonsense");
    writeFileSync(path, "- a\n- b\n");
    expect(() => configOf([`--config-file=${path}`])).toThrow("holds no map");
  } finally {
    removeTempDir(folder);
  }
});

test("a registry's settings come from flags or a section of the file, and its user isn't logged", () => {
  const flags = ["--discovery-user=me:secret", "--discovery-cacert=ca.pem"];
  const expected = {
    token: "x",
    endpoints: [{ name: "h:1", isSecure: true }],
    credentials: { name: "me", password: "secret" },
    callMilliseconds: 5000,
  };
  const config = configOf([...REGISTRY, ...flags]);
  expect(config).toMatchObject({ initialClusterToken: "x", discovery: expected });
  expect(JSON.stringify([Object.values(config.shown), config.warnings])).not.toMatch(/\bsecret\b/);
  const folder = makeTempDir("config");
  try {
    const path = join(folder, "c.yaml");
    const client =
      "{endpoints: [h:1], secure: {cacert: ca.pem}, auth: {username: me, password: secret}}";
    writeFileSync(path, `discovery-config:\n  token: x\n  client: ${client}\n`);
    expect(configOf([`--config-file=${path}`])).toMatchObject({ discovery: expected });
    const withToken = client.replace("secret}", "secret, token: '', Token: jwt}");
    writeFileSync(path, `discovery-config:\n  token: x\n  client: ${withToken}\n`);
    expect(() => configOf([`--config-file=${path}`])).toThrow("client.auth.Token isn't supported");
    writeFileSync(
      path,
      `discovery-config:\n  token: x\n  client: ${withToken.replace("jwt", "null")}\n`,
    );
    expect(configOf([`--config-file=${path}`])).toMatchObject({ discovery: expected });
  } finally {
    removeTempDir(folder);
  }
});

test("the log's outputs are streams or files, each once", () => {
  const { logTargets } = configOf(["--log-outputs=stderr, /dev/stdout,a.log,file:///b.log,a.log"]);
  expect(logTargets).toEqual([
    { kind: "stderr" },
    { kind: "stdout" },
    { kind: "file", path: "a.log" },
    { kind: "file", path: "/b.log" },
  ]);
});

test("durations have Go's syntax", () => {
  expect(parseDuration("1m30s")).toBe(90_000);
  expect(parseDuration("1.5h")).toBe(5_400_000);
  expect(parseDuration("1\u00b5s")).toBe(0.001);
  expect(parseDuration("0")).toBe(0);
  for (const bad of ["", "5", "s", "1x", "1s2"]) expect(parseDuration(bad)).toBeUndefined();
});

test("bootstrap ids are those that etcd computes for the same cluster", () => {
  // A default etcd (one member "default", token "etcd-cluster") calls itself 8e9e05c52164694d in
  // cdf818194e3a8c32.
  const identity = bootstrapIdentity({
    name: "default",
    token: "etcd-cluster",
    initialCluster: new Map([["default", ["http://localhost:2380"]]]),
  });
  expect(identity.memberId.toString(16)).toBe("8e9e05c52164694d");
  expect(identity.clusterId.toString(16)).toBe("cdf818194e3a8c32");
});

test("members begin one cluster, whether or not a slash ends their URLs or the scheme is in capitals", () => {
  const ids = ["http://a:1/,b=http://b:2", "HTTP://a:1,b=http://b:2/"].map((rest) => {
    const config = configOf([
      "--name=b",
      `--initial-cluster=a=${rest}`,
      "--initial-advertise-peer-urls=http://b:2/",
    ]);
    return bootstrapIdentity({ ...config, token: "t" });
  });
  expect(ids[0]).toEqual(ids[1]);
});

test("a second secret is an alternative to the first, and is refused without it", () => {
  const also = { QUORATE_SECRET_ALSO: "s3", QUORATE_PEER_SECRET_ALSO: "" };
  const config = configOf([], { QUORATE_SECRET: "s1", ...also });
  expect(config).toMatchObject({ linkSecretAlso: "s3", peerSecretAlso: undefined });
  expect(() => configOf([], also)).toThrow(
    "QUORATE_SECRET_ALSO is an alternative to QUORATE_SECRET",
  );
});

test("secrets come only from the environment, and aren't logged with the configuration", () => {
  const config = configOf([], { QUORATE_SECRET: "s1", QUORATE_PEER_SECRET: "s2" });
  expect(config).toMatchObject({ linkSecret: "s1", peerSecret: "s2" });
  expect(JSON.stringify(config.shown)).not.toMatch(/s1|s2/);
  expect(configOf([]).linkSecret).toBeUndefined();
});

test("the timeout of a graceful shutdown comes from the environment, in whole milliseconds", () => {
  expect(configOf([])).toMatchObject({ stopMilliseconds: 1400, stopMillisecondsMax: 7000 });
  expect(configOf([], { QUORATE_STOP_MILLISECONDS: "60000" })).toMatchObject({
    stopMilliseconds: 60_000,
    stopMillisecondsMax: 60_000,
  });
  for (const text of ["0", "-1", "1.5", "x", "1e3"]) {
    const wrong = () => configOf([], { QUORATE_STOP_MILLISECONDS: text });
    expect(wrong).toThrow(`QUORATE_STOP_MILLISECONDS is "${text}"`);
  }
});

test("auto-compaction: bare numbers are hours, or revisions; 0 is off", () => {
  const ruleOf = (...args: string[]) => configOf(args).upkeep.autoCompaction;
  expect(ruleOf()).toEqual({ mode: "off" });
  expect(ruleOf("--auto-compaction-retention=2")).toEqual({
    mode: "periodic",
    milliseconds: 7_200_000,
  });
  expect(ruleOf("--auto-compaction-retention=90s")).toMatchObject({ milliseconds: 90_000 });
  expect(ruleOf("--auto-compaction-retention=0s")).toEqual({ mode: "off" });
  const revision = ruleOf("--auto-compaction-mode=revision", "--auto-compaction-retention=1000");
  expect(revision).toEqual({ mode: "revision", keep: 1000 });
});

test("feature gates switch the corruption checks; those without effect are a warning", () => {
  expect(configOf([])).toMatchObject({ initialCorruptCheck: false });
  expect(configOf([]).upkeep.compactHashCheckMilliseconds).toBe(0);
  const config = configOf([
    "--feature-gates=InitialCorruptCheck=true,CompactHashCheck=true,LeaseCheckpoint=true",
    "--corrupt-check-time=4h",
  ]);
  expect(config.initialCorruptCheck).toBe(true);
  expect(config.upkeep).toMatchObject({
    corruptCheckMilliseconds: 14_400_000,
    compactHashCheckMilliseconds: 60_000,
  });
  expect(config.warnings).toEqual(["--feature-gates: LeaseCheckpoint has no effect in quorate"]);
});

test("slow snapshot downloads are aborted only on request", () => {
  expect(configOf([]).upkeep.abortsSlowDownloads).toBe(false);
  expect(configOf(["--abort-slow-snapshot-downloads"]).upkeep.abortsSlowDownloads).toBe(true);
});
