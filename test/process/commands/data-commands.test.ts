/** Tests the commands that etcdctl lacks: history, restore, export, import, locks, doctor and top. */
import { spawn } from "node:child_process";
import { once } from "node:events";
import { join } from "node:path";
import { writeFileSync } from "node:fs";
import { afterAll, beforeAll, expect, onTestFinished, test } from "vitest";
import { Child } from "../../support/processes/child.ts";
import { MAIN, startQuorate } from "../../support/processes/cluster.ts";
import type { Cluster, Member } from "../../support/processes/cluster.ts";
import { runQuorate } from "../../support/processes/command.ts";
import type { Run } from "../../support/processes/command.ts";
import { eventually } from "../../support/processes/eventually.ts";
import { makeTempDir, removeTempDir } from "../../support/processes/temp-dir.ts";

let cluster: Cluster;
beforeAll(async () => {
  cluster = await startQuorate();
});
afterAll(() => cluster.stop());

const endpoints = () => `--endpoints=${cluster.addresses[0]}`;
const run = (line: string, how?: Run) => runQuorate([...line.split(" "), endpoints()], how);

/** The output of a command that must succeed. */
async function said(line: string, how?: Run): Promise<string> {
  const { code, out, err } = await run(line, how);
  expect([code, line, code === 0 ? "" : err]).toEqual([0, line, ""]);
  return out.toString();
}

const revision = async (): Promise<number> => {
  const reply = JSON.parse(await said("get nothing -w json")) as { header: { revision: number } };
  return reply.header.revision;
};

test("history shows a key through changes, deletion and compaction; restore brings back a value", async () => {
  const first = (await revision()) + 1;
  for (const line of ["put h/a 1", "put h/a 2", "del h/a", "put h/b other", "put h/a 3"]) {
    await said(line);
  }
  const rows = (text: string) => text.split("\n").map((line) => line.split(/ {2,}/));
  expect(rows(await said("history h/a"))).toEqual([
    ["REVISION", "CHANGE", "VALUE"],
    [String(first), "created", '"1"'],
    [String(first + 1), "changed", '"2"'],
    [String(first + 2), "deleted"],
    [String(first + 4), "created", '"3"'],
    [""],
  ]);

  await said("del h/a");
  expect(await said(`restore h/a@${first + 1}`)).toContain("has the value of revision");
  expect(await said("get h/a --print-value-only")).toBe("2\n");
  expect(await said(`restore h/a@${first + 1}`)).toContain("already");
  const missing = await run(`restore h/a@${first + 2}`);
  expect([missing.code, missing.err]).toEqual([1, expect.stringContaining("quorate history h/a")]);

  // What was there at the compaction is still known.
  await said(`compaction ${first + 4}`);
  const left = rows(await said("history h/ --prefix")).slice(1, 4);
  expect(left.map(([at, change, key]) => [at, change, key])).toEqual([
    [String(first + 3), "created", '"h/b"'],
    [String(first + 4), "created", '"h/a"'],
    [String(first + 5), "deleted", '"h/a"'],
  ]);
  const compacted = await run(`restore h/a@${first}`);
  expect(compacted.err).toContain("has been compacted");
  const survivor = await said(`get h/b --rev=${first + 4} --print-value-only`);
  await said("del h/b");
  await said(`restore h/b@${first + 3}`);
  expect(await said("get h/b --print-value-only")).toBe(survivor);
});

test("export and import keep any bytes and leases; an import may be repeated", async () => {
  const lease = /lease (\w+)/.exec(await said("lease grant 600"))?.[1] ?? "";
  await said("txn", { input: '\nput "x/\\xff\\x00" "\\xfe\\n\\"é"\nput x/empty ""\n\n\n' });
  await said(`put x/leased 1 --lease=${lease}`);
  await said("put x/large", { input: "a\n".repeat(400_000) });
  const exported = await said("export x/ --prefix");
  expect(exported.split("\n").filter((line) => line.length < 100)).toEqual([
    '{"key":"x/empty","value":""}',
    expect.stringMatching(`^{"lease":"${lease}","ttl":(600|5\\d\\d)}$`),
    `{"key":"x/leased","value":"1","lease":"${lease}"}`,
    '{"key":{"base64":"eC//AA=="},"value":{"base64":"/goiw6k="}}',
    "",
  ]);

  const before = await said("get x/ --prefix --hex");
  await said("del x/ --prefix");
  await said(`lease revoke ${lease}`);
  expect(await said("import --dry-run", { input: exported })).toContain("4 keys would be written");
  expect(await said("get x/ --prefix")).toBe("");

  const folder = makeTempDir("export");
  try {
    const file = join(folder, "keys.jsonl");
    writeFileSync(file, exported);
    expect(await said(`import ${file}`)).toBe("4 keys written, 0 as they were\n");
    await said("put x/empty changed");
    expect(await said(`import ${file}`)).toBe("1 keys written, 3 as they were\n");
  } finally {
    removeTempDir(folder);
  }
  expect(await said("get x/ --prefix --hex")).toBe(before);
  const withoutTtl = (text: string) => text.replace(/"ttl":\d+/, "");
  expect(withoutTtl(await said("export x/ --prefix"))).toBe(withoutTtl(exported));

  const wrong = await run("import", { input: '{"key":"x/new","value":"1"}\n{"key":"x/b"}\n' });
  expect([wrong.code, wrong.err]).toEqual([3, expect.stringContaining("line 2")]);
  expect(wrong.err).toContain("Nothing was written.");
  expect((await run("import no-such-file")).err).toMatch(
    /^Error: no-such-file can't be read: .*'$/m,
  );
  expect(await said("get x/new --print-value-only")).toBe("");
});

test("history shows all of a revision that arrives in several responses", async () => {
  const names = Array.from({ length: 4000 }, (_, at) => `wide/${at}/${"k".repeat(1500)}`);
  await said("import", { input: JSON.stringify(names.map((key) => ({ key, value: "v" }))) });
  await said("del wide/ --prefix");
  expect((await said("history wide/ --prefix")).match(/ deleted /g)).toHaveLength(names.length);
});

test("import gives keys their TTL, and keeps to a server's lower limits", async () => {
  const strict = await startQuorate({ flags: ["--max-txn-ops=3", "--max-request-bytes=2000"] });
  const at = (line: string, how?: Run) =>
    runQuorate([...line.split(" "), `--endpoints=${strict.addresses[0]}`], how);
  try {
    const keys = Array.from({ length: 10 }, (_, index) => ({
      key: `k${index}`,
      value: "v".repeat(900),
    }));
    const expiring = [
      { key: "ttl", value: "", ttl: 5000 },
      { key: "expired", value: "", expiration: 1 },
    ];
    const imported = await at("import", { input: JSON.stringify([...keys, ...expiring]) });
    expect(imported.out.toString()).toBe("11 keys written, 0 as they were, 1 expired\n");
    // An export contains the remaining TTL.
    const exported = async () => (await at("export ttl")).out.toString();
    await expect.poll(exported, { timeout: 20_000, interval: 500 }).toMatch(/"ttl":49\d\d}/);
    const unknownLease = await at("import", { input: '{"key":"YQ==","version":1,"lease":7}' });
    expect([unknownLease.code, unknownLease.err]).toEqual([
      3,
      expect.stringContaining("has the lease"),
    ]);
  } finally {
    await strict.stop();
  }
});

test("txn accepts a last line without a newline", async () => {
  await said("txn", { input: 'mod("late") > "0"\r\n\r\n\r\nput late yes' });
  expect(await said("get late --print-value-only")).toBe("yes\n");
});

test("lock doesn't run its program if its lease was revoked while it waited", async () => {
  const start = (...args: string[]): Promise<Child> =>
    Child.start({ command: process.execPath, args: [MAIN, "lock", "lost", ...args, endpoints()] });
  const holder = await start();
  try {
    await holder.logged("lost/");
    const waiting = run("lock lost --ttl=600 echo ran");
    const lease = async () => /waits \(1\), (\w+)/.exec(await said("locks lost"))?.[1];
    await expect.poll(lease).toBeDefined();
    await said(`lease revoke ${await lease()}`);
    await holder.stop();
    const { code, out, err } = await waiting;
    expect([code, out.toString(), err]).toEqual([
      1,
      "",
      "Error: the session's lease has expired\n",
    ]);
  } finally {
    await holder.stop();
  }
});

test("lock says why its program can't be run, and releases the lock", async () => {
  const { code, err } = await run("lock absent no-such-program");
  expect(code).toBe(1);
  expect(err).toBe("Error: no-such-program can't be run: spawn no-such-program ENOENT\n");
  expect(await said("locks absent")).not.toContain("holds");
});

test("a command that finds no member explains how to start one", async () => {
  const { code, err } = await runQuorate(["get", "a", "--endpoints=127.0.0.1:1"]);
  expect(code).toBe(1);
  expect(err).toContain("no endpoint can be reached (127.0.0.1:1: ");
  expect(err).toContain(
    "`quorate` starts one on port 2379; --endpoints=HOST:PORT names another.\n",
  );
});

test("lock warns when its lease is lost while its program runs", async () => {
  const args = [MAIN, "lock", "warned", "--ttl=15", endpoints(), "sleep", "60"];
  const holder = await Child.start({ command: process.execPath, args });
  try {
    const lease = async () => /holds, (\w+)/.exec(await said("locks warned"))?.[1];
    await expect.poll(lease).toBeDefined();
    await said(`lease revoke ${await lease()}`);
    await holder.logged("others may hold it now while sleep runs");
  } finally {
    await holder.stop();
  }
});

test("locks shows who holds a lock, and who waits", async () => {
  const children: Child[] = [];
  const start = async (...args: string[]): Promise<Child> => {
    const child = await Child.start({
      command: process.execPath,
      args: [MAIN, ...args, endpoints()],
    });
    children.push(child);
    return child;
  };
  const states = async () =>
    (await said("locks"))
      .split("\n")
      .filter((line) => line !== "")
      .map((line) => line.split(", ").slice(0, 2));
  try {
    const holder = await start("lock", "jobs/nightly");
    await holder.logged("jobs/nightly/");
    await (await start("elect", "chief", "me")).logged("me");
    await start("lock", "jobs/nightly");
    const all = [
      ["chief", "holds"],
      ["jobs/nightly", "holds"],
      ["jobs/nightly", "waits (1)"],
    ];
    await expect.poll(states).toEqual(all);
    await holder.stop();
    expect(await states()).toEqual(all.slice(0, 2));
  } finally {
    await Promise.all(children.map((child) => child.stop()));
  }
});

test("doctor names what is wrong and what to do; top prints one screen without a terminal", async () => {
  const healthy = await said("doctor");
  expect(healthy).toContain("1 of 1 members respond");
  expect(healthy).toContain("Add two for production.");
  const away = await runQuorate(["doctor", "--endpoints=127.0.0.1:1", "--dial-timeout=100ms"]);
  expect(away.code).toBe(1);
  expect(away.out.toString()).toMatch(/PROBLEM +127\.0\.0\.1:1 doesn't respond/);

  const screen = await said("top --interval=200ms");
  expect(screen).toMatch(/^m1 +leader/m);
});

test("doctor distinguishes a member under two names from two stores with the same ids", async () => {
  const [first] = cluster.members as [Member];
  const alias = first.address.replace("127.0.0.1", "localhost");
  const once = await runQuorate(["doctor", `--endpoints=${first.address},${alias}`]);
  expect(once.out.toString()).toContain("1 of 1 members respond");
  // The ids follow from the advertised peer URL and the token, as on two machines with equal flags.
  const folder = makeTempDir("twins");
  const sockets = ["a", "b"].map((name) => `unix://${folder}/${name}`);
  const twins = await Promise.all(
    sockets.map((socket, at) => {
      const args = [
        MAIN,
        `--data-dir=${folder}/${at}`,
        `--listen-client-urls=${socket}`,
        `--advertise-client-urls=${socket}`,
        `--listen-peer-urls=${socket}-peer`,
        `--initial-advertise-peer-urls=unix://${folder}/peer`,
      ];
      return Child.start({ command: process.execPath, args, readyText: "ready to serve client" });
    }),
  );
  try {
    const { code, out } = await runQuorate(["doctor", `--endpoints=${sockets.join(",")}`]);
    expect(out.toString()).toMatch(/PROBLEM +separate processes have the same member id/);
    expect(code).toBe(1);
  } finally {
    await Promise.all(twins.map((child) => child.stop()));
    removeTempDir(folder);
  }
});

test("doctor asks all members, of which --endpoints names one, also when most are down", async () => {
  const three = await startQuorate({ members: 3 });
  try {
    const [first, ...others] = three.members as [Member, ...Member[]];
    for (const member of others) await member.kill();
    const flags = [`--endpoints=${first.address}`, "--command-timeout=4s"];
    const { code, out } = await runQuorate(["doctor", ...flags]);
    expect(code).toBe(1);
    for (const { address } of others)
      expect(out.toString()).toContain(`${address} doesn't respond`);
    expect(out.toString()).toContain("A majority of the voters must run");
  } finally {
    await three.stop();
  }
});

/** Starts an import whose standard input stays open. */
function openImport(...flags: string[]) {
  const child = spawn(process.execPath, [MAIN, "import", endpoints(), ...flags]);
  onTestFinished(() => void child.kill());
  const running = { input: child.stdin, closed: once(child, "close"), err: "" };
  child.stderr.setEncoding("utf8").on("data", (text: string) => (running.err += text));
  return running;
}

test("an import from an open pipe says what it waits for, and warns once of a comment", async () => {
  const running = openImport();
  running.input.write('{"key":"piped/a","value":"1","comment":"x"}\n'.repeat(2));
  await eventually("the notice appears", async () => expect(running.err).toContain("--stream"));
  expect(await said("get piped/a")).toBe("");
  running.input.end();
  expect(await running.closed).toEqual([0, null]);
  expect(running.err.match(/"comment" is skipped/g)).toHaveLength(1);
  expect(await said("get piped/a --print-value-only")).toBe("1\n");
});

test("import --stream writes keys while its pipe is open, up to a faulty line", async () => {
  const running = openImport("--stream");
  const values = (): Promise<string> => said("get streamed/ --prefix --print-value-only");
  running.input.write('{"key":"streamed/a","value":"1"}\n');
  await eventually("the key is written", async () => expect(await values()).toBe("1\n"));
  running.input.write(
    '{"key":"streamed/b","value":"2"}\nfault\n{"key":"streamed/c","value":"3"}\n',
  );
  expect(await running.closed).not.toContain(0);
  expect(running.err).toMatch(/line 3 can't be imported.*\n2 keys were written/);
  expect(await values()).toBe("1\n2\n");
});
