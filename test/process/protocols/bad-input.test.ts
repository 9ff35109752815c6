/**
 * Tests real processes with invalid configuration, wrong or damaged data, or members from another
 * cluster. Each exits quickly with one clear error line, or keeps running.
 */
import { readdirSync, readFileSync, statSync, truncateSync, writeFileSync } from "node:fs";
import { createServer } from "node:net";
import { once } from "node:events";
import { join } from "node:path";
import { afterEach, beforeEach, describe, expect, test } from "vitest";
import { Child } from "../../support/processes/child.ts";
import { BUNDLED, MAIN, startQuorate } from "../../support/processes/cluster.ts";
import type { Cluster, Member, Program } from "../../support/processes/cluster.ts";
import { base64, postFetch } from "../../support/clients/json-api.ts";
import { freePorts } from "../../support/processes/ports.ts";
import { errorLines, logLines } from "../../support/processes/process-log.ts";
import { makeTempDir, removeTempDir } from "../../support/processes/temp-dir.ts";

/** The timeout of a failing start, generous for a busy machine. */
const REFUSAL_MILLISECONDS = 90_000;

let directory: string;
let children: Child[];

beforeEach(() => {
  directory = makeTempDir("bad-input");
  children = [];
});

afterEach(async () => {
  await Promise.all(children.map((child) => child.stop()));
  removeTempDir(directory);
});

async function spawn(args: readonly string[], program: Program = BUNDLED): Promise<Child> {
  const { command, env = {} } = program;
  const child = await Child.start({
    command,
    args: [...program.args, ...args],
    env,
    cwd: directory,
  });
  children.push(child);
  return child;
}

/** Runs a start that must fail with exit code 1 and exactly one error line, and returns that line. */
async function refusal(args: readonly string[], program: Program = BUNDLED): Promise<string> {
  const child = await spawn(args, program);
  const timer = setTimeout(() => child.kill("SIGKILL"), REFUSAL_MILLISECONDS);
  await child.ended();
  clearTimeout(timer);
  expect([child.exitCode, child.log]).toEqual([1, child.log]);
  const errors = errorLines(child.log);
  expect(errors.map(({ msg }) => msg)).toHaveLength(1);
  return errors[0]?.error ?? "";
}

/** The flags of a single member with these URLs. */
function memberFlags(urls: { client: string; peer: string; dataDir?: string }): string[] {
  return [
    `--data-dir=${urls.dataDir ?? join(directory, "data")}`,
    `--listen-client-urls=${urls.client}`,
    `--advertise-client-urls=${urls.client}`,
    `--listen-peer-urls=${urls.peer}`,
    `--initial-advertise-peer-urls=${urls.peer}`,
    `--initial-cluster=default=${urls.peer}`,
  ];
}

async function freeUrls(): Promise<{ client: string; peer: string }> {
  const [client, peer] = await freePorts(2);
  return { client: `http://127.0.0.1:${client}`, peer: `http://127.0.0.1:${peer}` };
}

describe("a wrong flag is named", () => {
  test.each([
    [["--frob"], "unknown flag --frob"],
    [["--frob=1", "--name=x"], "unknown flag --frob"],
    [["--name"], "--name needs a value"],
    [["--discovery-token=x"], "both --discovery-token and --discovery-endpoints must be set"],
    [["--heartbeat-interval=x"], '--heartbeat-interval is "x"'],
    [["--log-level=loud"], "--log-level"],
    [["--enable-grpc-gateway=perhaps"], "--enable-grpc-gateway"],
    [["--warning-unary-request-duration=5"], "--warning-unary-request-duration"],
    [["--election-timeout=100"], "--election-timeout"],
    [["--config-file=absent.yaml"], "--config-file absent.yaml can't be read"],
    [["--initial-cluster=a=http://127.0.0.1:1"], "--initial-cluster doesn't name this member"],
    [["--initial-cluster=nothing"], "--initial-cluster"],
    [["--listen-client-urls=http://127.0.0.1:1"], "--advertise-client-urls is required"],
  ])("%j", async (args, text) => {
    expect(await refusal(args)).toContain(text);
    expect(readdirSync(directory)).toEqual([]);
  });

  test.each(["127.0.0.1:1", "ftp://127.0.0.1:1", "http://127.0.0.1", "http://127.0.0.1:99999"])(
    "--listen-client-urls=%s",
    async (url) => {
      const text = await refusal(memberFlags({ client: url, peer: "http://127.0.0.1:1" }));
      expect(text).toContain("--listen-client-urls");
      expect(text).toContain(url);
    },
  );
});

test("--version and --help print to standard output and end with 0", async () => {
  const version = await spawn(["--version"]);
  await version.ended();
  expect(version.exitCode).toBe(0);
  expect(version.log).toMatch(/^etcd Version: 3\.7\.1\nQuorate Version: \d+\.\d+\.\d+.*\n$/);
  const help = await spawn(["--help"]);
  await help.ended();
  expect(help.exitCode).toBe(0);
  for (const flag of ["--name", "--data-dir", "--listen-client-urls", "--initial-cluster"]) {
    expect(help.log).toContain(flag);
  }
});

test.each([
  ["client", []],
  ["peer", []],
  ["client", ["--peer-auto-tls"]],
  ["peer", ["--auto-tls", "--audit-log-outputs=audit.log"]],
] as const)("a busy %s port is named, and leaves no data, with %j", async (which, more) => {
  const urls = await freeUrls();
  const holder = createServer().listen(Number(new URL(urls[which]).port), "127.0.0.1");
  await once(holder, "listening");
  try {
    const flags = memberFlags({ ...urls, dataDir: join(directory, "new") });
    const text = await refusal([...flags, ...more]);
    expect(readdirSync(directory)).toEqual([]);
    expect(text).toContain(`can't listen on ${urls[which]}`);
    expect(text).toContain("EADDRINUSE");
  } finally {
    holder.close();
  }
});

test("a first start may have its audit log and a socket in the new data directory", async () => {
  const dataDir = join(directory, "new");
  const client = `unix://${join(dataDir, "socket")}`;
  const flags = memberFlags({ ...(await freeUrls()), client, dataDir });
  const child = await spawn([...flags, `--audit-log-outputs=${join(dataDir, "audit.log")}`]);
  await expect.poll(() => child.log, { timeout: REFUSAL_MILLISECONDS }).toContain("ready to serve");
});

test("a first start may have its audit log beside a new --wal-dir", async () => {
  const disk = join(directory, "disk");
  const more = [`--wal-dir=${join(disk, "wal")}`, `--audit-log-outputs=${join(disk, "audit.log")}`];
  const child = await spawn([...memberFlags(await freeUrls()), ...more]);
  await expect.poll(() => child.log, { timeout: REFUSAL_MILLISECONDS }).toContain("ready to serve");
});

test("a socket or an audit log in a missing folder is named, and leaves no data", async () => {
  const urls = await freeUrls();
  const client = `unix://${join(directory, "missing", "socket")}`;
  expect(await refusal(memberFlags({ ...urls, client }))).toContain(`can't listen on ${client}`);
  const audit = `--audit-log-outputs=${join(directory, "missing", "audit.log")}`;
  expect(await refusal([...memberFlags(urls), audit])).toContain("audit.log can't be written");
  expect(readdirSync(directory)).toEqual([]);
});

test("a data directory that can't be created is named", async () => {
  const urls = await freeUrls();
  writeFileSync(join(directory, "file"), "");
  const dataDir = join(directory, "file", "data");
  expect(await refusal(memberFlags({ ...urls, dataDir }))).toContain(dataDir);
});

test("a full disk is reported at the start; with free space the member starts", async () => {
  const urls = await freeUrls();
  // The file size limit is 10 MiB (in 512-byte blocks), and the log's first segment needs 64.
  const script = 'ulimit -f 20000; exec "$0" "$@"';
  const text = await refusal(memberFlags(urls), {
    label: "limited",
    command: "/bin/sh",
    args: ["-c", script, process.execPath, MAIN],
  });
  expect(text).toContain(`the write-ahead log in ${join(directory, "data")}`);
  expect(text).toContain("EFBIG");
  const child = await spawn(memberFlags(urls));
  await child.logged("ready to serve client requests");
});

describe("data directories", () => {
  let cluster: Cluster;
  let member: Member;

  beforeEach(async () => {
    cluster = await startQuorate();
    member = cluster.members[0] as Member;
    for (let count = 0; count < 20; count += 1) await put(`k${count}`);
  });

  afterEach(() => cluster.stop());

  async function put(key: string): Promise<void> {
    const body = JSON.stringify({ key: base64(key), value: base64("v".repeat(100)) });
    expect(await postFetch(member.address, "/v3/kv/put", body)).toMatchObject({ status: 200 });
  }

  const count = async (): Promise<unknown> => {
    const body = JSON.stringify({ key: base64("k"), range_end: base64("l"), count_only: true });
    return ((await postFetch(member.address, "/v3/kv/range", body)).body as { count: string })
      .count;
  };

  /** The only segment of the member's log. */
  function segment(): string {
    const wal = join(member.dataDir, "member", "wal");
    const names = readdirSync(wal).filter((name) => /^[0-9a-f]+-[0-9a-f]+\.wal$/.test(name));
    expect(names).toHaveLength(1);
    return join(wal, names[0] as string);
  }

  /** Returns the offsets of the log's records. */
  function records(path: string): number[] {
    const bytes = readFileSync(path);
    const positions: number[] = [];
    for (let at = bytes.indexOf("QREC"); at >= 0; at = bytes.indexOf("QREC", at + 1)) {
      positions.push(at);
    }
    return positions;
  }

  test("is refused while another process uses it, and that process keeps running", async () => {
    const { dataDir } = member;
    const flags = member.flags.map((flag) =>
      flag.startsWith("--listen-client-urls") ? "--listen-client-urls=http://127.0.0.1:0" : flag,
    );
    const text = await refusal(flags);
    expect(text).toContain(`${dataDir}/member is in use by process ${member.child.pid}`);
    expect(await count()).toBe("20");
  });

  test("bytes flipped in the middle of the log: no start, file and offset are named", async () => {
    await member.stop();
    const path = segment();
    const positions = records(path);
    const middle = positions[Math.floor(positions.length / 2)] as number;
    const bytes = readFileSync(path);
    bytes.writeUInt8(bytes.readUInt8(middle + 30) ^ 0xff, middle + 30);
    writeFileSync(path, bytes);
    const text = await refusal(member.flags);
    expect(text).toContain("write-ahead log damaged");
    expect(text).toContain(`file ${path}, offset ${middle}`);
  });

  test("a torn record at the end of the log: it starts, with all data", async () => {
    await member.kill();
    const path = segment();
    const bytes = readFileSync(path);
    const last = records(path).at(-1) as number;
    const length = bytes.readUInt32LE(last + 4);
    const end = Math.ceil((last + 24 + length) / 8) * 8;
    bytes.copy(bytes, end, last, last + 40);
    bytes.writeUInt32LE(bytes.readUInt32LE(last + 8), end + 12);
    bytes.writeBigUInt64LE(bytes.readBigUInt64LE(last + 16) + 1n, end + 16);
    writeFileSync(path, bytes);
    await member.start();
    expect(await count()).toBe("20");
  });

  test("a log that was truncated below its commit index prevents the start", async () => {
    await member.stop();
    const path = segment();
    const early = records(path)[2] as number;
    const { size } = statSync(path);
    truncateSync(path, early);
    truncateSync(path, size);
    expect(await refusal(member.flags)).toMatch(/gone from the log|damaged/);
  });

  test("a damaged identity: no start", async () => {
    await member.stop();
    writeFileSync(join(member.dataDir, "member", "identity.json"), "{}");
    expect(await refusal(member.flags)).toContain("identity.json is damaged");
  });

  test("a damaged database: no start, the file is named", async () => {
    await member.stop();
    const db = join(member.dataDir, "member", "db");
    const file = readdirSync(db, { recursive: true, encoding: "utf8" })
      .map((name) => join(db, name))
      .find((path) => path.endsWith("data.mdb") || path.endsWith(".mdb")) as string;
    const bytes = readFileSync(file);
    writeFileSync(file, bytes.subarray(0, 5000));
    expect(await refusal(member.flags)).toContain(`${file} is damaged`);
    writeFileSync(file, Buffer.alloc(bytes.length, "x"));
    expect(await refusal(member.flags)).toContain(`${file} is damaged`);
  });
});

test("members of clusters with other tokens refuse each other, and say so", async () => {
  const [c1, p1, c2, p2] = (await freePorts(4)).map((port) => `http://127.0.0.1:${port}`);
  const flags = (name: string, urls: { client: string; peer: string }) => [
    ...memberFlags({ ...urls, dataDir: join(directory, name) }).filter(
      (flag) => !flag.startsWith("--initial-cluster="),
    ),
    `--name=${name}`,
    `--initial-cluster=one=${p1},two=${p2}`,
    `--initial-cluster-token=token-${name}`,
  ];
  const one = await spawn(flags("one", { client: c1 as string, peer: p1 as string }));
  const two = await spawn(flags("two", { client: c2 as string, peer: p2 as string }));
  for (const child of [one, two]) {
    await child.logged("refused a peer: cluster ID mismatch");
    expect(child.log).not.toContain("ready to serve client requests");
    expect(child.running).toBe(true);
  }
  const refused = logLines(one.log).find(({ msg }) => msg.startsWith("refused a peer"));
  expect(refused).toMatchObject({
    level: "warn",
    cluster: expect.stringMatching(/^[0-9a-f]+$/),
    advice: expect.stringContaining("decide whose data count"),
  });
});
