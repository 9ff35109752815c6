/**
 * Tests startup, shutdown and signals of real members: their log, leadership handover on shutdown,
 * and the executable.
 */
import { readdirSync, readFileSync, statSync, writeFileSync } from "node:fs";
import { get, type IncomingMessage } from "node:http";
import { join } from "node:path";
import { fileURLToPath } from "node:url";
import { afterEach, expect, test } from "vitest";
import { Maintenance } from "../../../shared/api/gen/etcdserverpb/rpc_pb.js";
import { textOf, utf8 } from "../../../shared/base/bytes.ts";
import { LIMITS } from "../../../shared/base/limits.ts";
import { Child } from "../../support/processes/child.ts";
import { MAIN, startQuorate, type Cluster, type Member } from "../../support/processes/cluster.ts";
import { EtcdClient, withClient } from "../../support/clients/etcd-client.ts";
import { base64, postFetch } from "../../support/clients/json-api.ts";
import { errorLines, logLines } from "../../support/processes/process-log.ts";
import { freePorts } from "../../support/processes/ports.ts";
import { GrpcChannel } from "../../support/clients/rpc-channel.ts";
import { makeTempDir, removeTempDir } from "../../support/processes/temp-dir.ts";

/**
 * The shutdown timeout is long enough for any machine. A shutdown that hangs is then forced, and
 * logs so.
 */
const PATIENCE = { QUORATE_STOP_MILLISECONDS: "60000" };
const FORCED = "graceful shutdown timed out";

let cluster: Cluster | undefined;

afterEach(async () => {
  for (const member of cluster?.members ?? []) member.child.kill("SIGCONT");
  await cluster?.stop();
  cluster = undefined;
});

async function start(options: Parameters<typeof startQuorate>[0]): Promise<Cluster> {
  cluster = await startQuorate({ env: PATIENCE, ...options });
  return cluster;
}

/** Returns the leader's id as `member` knows it, or 0n if there is none. */
async function leaderAt(member: Member): Promise<{ leader: bigint; own: bigint }> {
  const { leader, header } = await withClient(member, (client) => client.status());
  return { leader, own: header?.memberId ?? 0n };
}

async function leaderOf(members: readonly Member[]): Promise<Member> {
  let found: Member | undefined;
  const look = async (): Promise<Member | undefined> => {
    for (const member of members) {
      const { leader, own } = await leaderAt(member);
      if (leader === own) found = member;
    }
    return found;
  };
  await expect.poll(look).toBeDefined();
  return found as Member;
}

/** Sends SIGTERM and expects a graceful shutdown. */
async function terminate(member: Member): Promise<void> {
  member.child.kill("SIGTERM");
  await member.child.ended();
  expect(member.child.exitCode).toBe(0);
  expect(member.child.log).not.toContain(FORCED);
}

const put = (member: Member, key: string) =>
  withClient(member, (client) =>
    client.put({ key: utf8(key), value: utf8(key) }, { timeoutMilliseconds: 60_000 }),
  );

test.each([1, 3])(
  "start and stop write JSON lines alone, none of level error (%i members, debug)",
  async (members) => {
    const { members: all } = await start({ members, flags: ["--log-level=debug"] });
    for (const member of all) await put(member, member.name);
    for (const member of all) await terminate(member);
    for (const member of all) {
      const texts = logLines(member.child.log).map(({ msg }) => msg);
      expect(texts).toContain("serving client traffic");
      expect(texts).toContain("ready to serve client requests");
      expect(errorLines(member.child.log)).toEqual([]);
      const [first] = logLines(member.child.log);
      expect(first).toMatchObject({ "snapshot-catchup-entries": 5000, name: member.name });
      expect(first?.ts).toMatch(/^\d{4}-\d\d-\d\dT\d\d:\d\d:\d\d\.\d{6}Z$/);
    }
  },
);

test("a file of --log-outputs has every line, and why a start failed", async () => {
  const folder = makeTempDir("log");
  const path = join(folder, "member.log");
  try {
    const { members } = await start({ flags: [`--log-outputs=stdout,${path}`] });
    const member = members[0] as Member;
    await terminate(member);
    expect(readFileSync(path, "utf8")).toBe(member.child.log);
    const flags = [...member.flags, "--log-level=fatal", "--wal-dir=/dev/null/wal"];
    const failing = await Child.start({ command: process.execPath, args: [MAIN, ...flags] });
    await failing.ended();
    expect(failing.exitCode).toBe(1);
    expect(logLines(failing.log).map(({ msg }) => msg)).toEqual(["failed to start"]);
    expect(readFileSync(path, "utf8")).toBe(member.child.log + failing.log);
  } finally {
    removeTempDir(folder);
  }
});

test("a member without a terminal survives SIGHUP, and the loss of its log's reader", async () => {
  // With this flag, every call is logged.
  const { members } = await start({ flags: ["--warning-unary-request-duration=1ns"] });
  const member = members[0] as Member;
  member.child.kill("SIGHUP");
  member.child.stopReading();
  for (const key of ["a", "b", "c"]) await put(member, key);
  await member.child.stop();
  expect(member.child.exitCode).toBe(0);
});

test("open watches and connections don't hold up a stop", async () => {
  const { members } = await start({});
  const member = members[0] as Member;
  const clients = Array.from({ length: 5 }, () => new EtcdClient(new GrpcChannel(member.address)));
  try {
    for (const client of clients) await client.watch().created({ key: utf8("x") });
    const idle = await fetch(`http://${member.address}/v3/watch`, {
      method: "POST",
      body: JSON.stringify({ create_request: { key: base64("x") } }),
    });
    expect(idle.status).toBe(200);
    // A supervisor and the parent may both send a signal. These two differ, so they can't merge.
    member.child.kill("SIGINT");
    await terminate(member);
  } finally {
    for (const client of clients) client.close();
  }
});

test("SIGTERM twice, from a supervisor and from the parent, is one graceful shutdown", async () => {
  // Sent from outside, the second signal could merge with the first or arrive after the exit.
  const resend = `process.once("SIGTERM", () => process.nextTick(() => {
    process.kill(process.pid, "SIGTERM");
    process.stdout.write("sent SIGTERM again\\n");
  }));`;
  const args = ["--import", `data:text/javascript,${encodeURIComponent(resend)}`, MAIN];
  const program = { label: "quorate", command: process.execPath, args };
  const member = (await start({ program })).members[0] as Member;
  await put(member, "k");
  await terminate(member);
  expect(member.child.log).toContain("sent SIGTERM again");
  expect(member.child.log.split('"msg":"stopping"')).toHaveLength(2);
});

test("a leader that is stopped transfers its leadership first (3 members)", async () => {
  // Without a handover the election would take at least 5 s. The leader waits half of that for its
  // successor.
  const { members } = await start({ members: 3, flags: ["--election-timeout=5000"] });
  for (let round = 0; round < 3; round += 1) {
    const leader = await leaderOf(members);
    const { own: former } = await leaderAt(leader);
    const [witness, other] = members.filter((member) => member !== leader) as [Member, Member];
    const stopping = terminate(leader);
    // This write is in flight during the handover. It must reach the next leader without a client
    // retry.
    const meanwhile = put(other, `meanwhile ${round}`);
    await stopping;
    expect(leader.child.log).toContain("handed the lead over");
    await expect
      .poll(async () => [0n, former].includes((await leaderAt(witness)).leader))
      .toBe(false);
    await meanwhile;
    await put(other, `round ${round}`);
    await leader.start();
  }
  for (const member of members) expect(errorLines(member.child.log)).toEqual([]);
});

/** Makes a call with a short timeout, and returns undefined if it fails. */
const attempt = <Result>(member: Member, call: (client: EtcdClient) => Promise<Result>) =>
  withClient(member, call).catch(() => undefined);

const ATTEMPT = { timeoutMilliseconds: 3000 };

test("a paused leader is replaced, and serves no stale read when it resumes (3 members)", async () => {
  const { members } = await start({ members: 3 });
  const paused = await leaderOf(members);
  const rest = members.filter((member) => member !== paused);
  paused.child.kill("SIGSTOP");
  const key = utf8("key");
  const write = (member: Member, value: string) =>
    expect
      .poll(() => attempt(member, (client) => client.put({ key, value: utf8(value) }, ATTEMPT)), {
        timeout: 60_000,
      })
      .toBeDefined();
  await write(rest[0] as Member, "while paused");
  paused.child.kill("SIGCONT");
  // The old leader still believes that it leads, but must return the new write.
  const read = () => attempt(paused, (client) => client.range({ key }, ATTEMPT));
  let answer = await read();
  for (let count = 0; answer === undefined && count < 60; count += 1) answer = await read();
  expect(answer?.kvs.map(({ value }) => textOf(value))).toEqual(["while paused"]);
  await write(paused, "afterwards");
  expect(errorLines(paused.child.log)).toEqual([]);
});

test("a stale socket file is replaced, but not one in use or another kind of file", async () => {
  const folder = makeTempDir("socket");
  const path = join(folder, "metrics.sock");
  const flags = [`--listen-metrics-urls=unix://${path}`];
  const health = () =>
    new Promise<number | undefined>((resolve, reject) => {
      const answer = ({ statusCode }: IncomingMessage): void => resolve(statusCode);
      get({ socketPath: path, path: "/health" }, answer).on("error", reject);
    });
  try {
    const { members } = await start({ flags });
    const member = members[0] as Member;
    await member.kill();
    expect(statSync(path).isSocket()).toBe(true);
    await member.start();
    expect(await health()).toBe(200);
    await expect(startQuorate({ flags })).rejects.toThrow(`can't listen on unix://${path}`);
    expect(await health()).toBe(200);
    await terminate(member);
    writeFileSync(path, "mine");
    await expect(startQuorate({ flags })).rejects.toThrow(`can't listen on unix://${path}`);
    expect(readFileSync(path, "utf8")).toBe("mine");
  } finally {
    removeTempDir(folder);
  }
});

test("a single member resumes after a pause", async () => {
  const { members } = await start({});
  const member = members[0] as Member;
  await put(member, "before");
  member.child.kill("SIGSTOP");
  const during = put(member, "during");
  await new Promise((resolve) => setTimeout(resolve, 2000));
  member.child.kill("SIGCONT");
  await during;
  const { count } = await withClient(member, (client) =>
    client.range({ key: utf8("a"), rangeEnd: utf8("z") }),
  );
  expect(count).toBe(2n);
});

test("the hash of the whole state is the same after a restart", async () => {
  const { members } = await start({});
  const member = members[0] as Member;
  await put(member, "before");
  const hashes: number[] = [];
  const hash = async () => {
    const answer = await withClient(member, ({ channel }) =>
      channel.unary(Maintenance.method.hash, {}),
    );
    hashes.push(answer.hash);
  };
  // The attributes that the first start publishes may be applied after the first hash.
  for (let count = 0; count < 2; count += 1) {
    await hash();
    await member.stop();
    await member.start();
  }
  await hash();
  expect(hashes[2]).toBe(hashes[1]);
  await put(member, "afterwards");
  await hash();
  expect(hashes[3]).not.toBe(hashes[2]);
});

const EXECUTABLE = fileURLToPath(new URL("../../../node-runner/bin/quorate.js", import.meta.url));

test("the executable is the member's own process, with the tuning flags", async () => {
  const program = { label: "quorate", command: process.execPath, args: [EXECUTABLE] };
  const member = (await start({ program })).members[0] as Member;
  const [first] = logLines(member.child.log);
  expect(first?.["pid"]).toBe(member.child.pid);
  if (process.platform === "linux") {
    const commandLine = readFileSync(`/proc/${member.child.pid}/cmdline`, "utf8");
    expect(commandLine).toContain("--max-semi-space-size");
  }
  await terminate(member);
});

test("the executable hashes passwords, on threads that run its one file", async () => {
  const program = { label: "quorate", command: process.execPath, args: [EXECUTABLE] };
  const member = (await start({ program })).members[0] as Member;
  const body = JSON.stringify({ name: "ann", password: "a password" });
  const { status } = await postFetch(member.address, "/v3/auth/user/add", body);
  expect(status).toBe(200);
  await terminate(member);
});

test("the executable exits with 1 for a wrong flag, and with 0 for --version", async () => {
  for (const [argument, code, text] of [
    ["--frob", 1, "unknown flag --frob"],
    ["--version", 0, "etcd Version: 3.7.1"],
  ] as const) {
    const child = await Child.start({ command: process.execPath, args: [EXECUTABLE, argument] });
    await child.ended();
    expect(child.exitCode).toBe(code);
    await expect.poll(() => child.log).toContain(text);
  }
});

test("a member with many client ports stays within its reserved file descriptors", async () => {
  const urls = (await freePorts(10)).map((port) => `http://127.0.0.1:${port}`);
  const { members } = await start({ flags: [`--listen-metrics-urls=${urls.join()}`] });
  const files = readdirSync(`/proc/${members[0]?.child.pid}/fd`);
  expect(files.length).toBeLessThan(LIMITS.ownFilesMax);
  for (const url of urls) expect((await fetch(`${url}/livez`)).status).toBe(200);
});
