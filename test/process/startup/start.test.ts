/**
 * Tests `npm start` as a new user meets it: addresses, the ready line, persistence, a clean
 * shutdown and clear errors.
 */
import { spawn, spawnSync } from "node:child_process";
import { once } from "node:events";
import { readFileSync, writeFileSync } from "node:fs";
import { createServer } from "node:net";
import { join } from "node:path";
import { afterEach, beforeEach, expect, test } from "vitest";
import { Child } from "../../support/processes/child.ts";
import { runQuorate } from "../../support/processes/command.ts";
import { MAIN } from "../../support/processes/cluster.ts";
import { freePorts, isFree, reserve } from "../../support/processes/ports.ts";
import { makeTempDir, removeTempDir } from "../../support/processes/temp-dir.ts";

const ROOT = join(import.meta.dirname, "../../..");

let dataDir: string;
let ports: { client: number; edge: number };

beforeEach(async () => {
  dataDir = makeTempDir("start");
  const [edge] = await freePorts(1);
  ports = { client: await freeMemberPort(), edge: edge as number };
});

afterEach(() => removeTempDir(dataDir));

/** Returns the ports of three members, by the rule in `--help`. */
function memberPorts(first: number): number[] {
  return [first, first + 20_000, first + 30_000].flatMap((each) => [each, each + 1]);
}

/** Waits until all ports are free. Members exit one by one, and each closes its client port first. */
async function expectAllEnded(): Promise<void> {
  for (const port of [...memberPorts(ports.client), ports.edge]) {
    await expect.poll(() => isFree(port), { timeout: 30_000 }).toBe(true);
  }
}

/** Reserves a first client port whose derived ports are free too. */
async function freeMemberPort(): Promise<number> {
  for (let attempt = 0; attempt < 50; attempt += 1) {
    // All of them must be below the ephemeral range, where an outgoing connection may take a port
    // at any time.
    const port = 2400 + Math.floor(Math.random() * 360);
    const wanted = memberPorts(port);
    if (!wanted.every(reserve)) continue;
    const free = await Promise.all(wanted.map(isFree));
    if (free.every(Boolean)) return port;
  }
  throw new Error("no free ports for three members");
}

function start(args: readonly string[], readyText?: string): Promise<Child> {
  return Child.start({
    command: process.execPath,
    args: [join(ROOT, "node-runner", "bin", "start.js"), ...args],
    cwd: ROOT,
    ...(readyText === undefined ? {} : { readyText, readyMilliseconds: 200_000 }),
  });
}

function clusterArgs(): string[] {
  return [`--port=${ports.client}`, `--edge-port=${ports.edge}`, `--data-dir=${dataDir}`];
}

test("three members and the edge start, and a key written through the edge survives a restart", async () => {
  const first = await start(clusterArgs(), "quorate is ready");
  const url = `http://127.0.0.1:${ports.edge}/kv?key=greeting`;
  try {
    for (const text of ["Try:", "curl", "etcdctl", "npm test", "peer3"])
      expect(first.log).toContain(text);
    const statusFor = async (origin: string) =>
      (await fetch(`http://127.0.0.1:${ports.client}/version`, { headers: { origin } })).status;
    expect(await statusFor("http://localhost:5173")).toBe(200);
    expect(await statusFor("https://other.example")).toBe(403);
    const put = await fetch(url, { method: "PUT", body: "hello" });
    expect(put.status).toBe(200);
    expect(await (await fetch(url)).text()).toBe("hello");
    for (const port of [ports.edge, ports.client]) {
      const headers = { accept: "text/html" };
      const page = await fetch(`http://127.0.0.1:${port}/console`, { headers });
      expect(await page.text()).toContain("<title>Quorate</title>");
    }
  } finally {
    first.kill("SIGINT");
  }
  await first.ended();
  expect(first.exitCode).toBe(0);

  const second = await start(clusterArgs(), "quorate is ready");
  try {
    expect(await (await fetch(url)).text()).toBe("hello");
  } finally {
    second.kill("SIGTERM");
    await second.ended();
  }
});

test("a serverless store of three voters keeps them and its data without --members; --grpc-port serves it", async () => {
  const args = ["--serverless", `--edge-port=${ports.edge}`, `--data-dir=${dataDir}`];
  const url = `http://127.0.0.1:${ports.edge}/kv?key=greeting`;
  const first = await start([...args, "--members=3"], "quorate is ready");
  try {
    expect((await fetch(url, { method: "PUT", body: "hello" })).status).toBe(200);
  } finally {
    await first.stop();
  }
  const [grpcPort] = await freePorts(1);
  const second = await start([...args, `--grpc-port=${grpcPort}`], "quorate is ready");
  try {
    expect(second.log).toContain("the store has 3 voters");
    const byGrpc = await runQuorate(["get", "greeting", `--endpoints=127.0.0.1:${grpcPort}`]);
    expect(byGrpc.out.toString()).toBe("greeting\nhello\n");
    expect(await (await fetch(url)).text()).toBe("hello");
  } finally {
    await second.stop();
  }
});

test("a killed member's restart command is printed; all exit when the parent is killed", async () => {
  const child = await start(clusterArgs(), "quorate is ready");
  try {
    const log = readFileSync(join(dataDir, "log", "peer3.log"), "utf8");
    process.kill(Number(/"pid":(\d+)/.exec(log)?.[1]), "SIGKILL");
    await expect.poll(() => child.log).toContain("peer3 ended (SIGKILL)");
    expect(child.log).toContain(`npx quorate --name=peer3 --data-dir=${join(dataDir, "peer3")}`);
  } finally {
    child.kill("SIGKILL");
    await child.ended();
  }
  await expectAllEnded();

  const other = await start(["--members=1", ...clusterArgs()]);
  await other.ended();
  expect(other.exitCode).toBe(1);
  expect(other.log).toContain(`holds a cluster of --members 3 --port ${ports.client}`);
});

test("Ctrl-C during the start stops the processes that have started", async () => {
  const child = await start(clusterArgs(), "quorate: starting");
  child.kill("SIGINT");
  await child.ended();
  expect(child.exitCode).toBe(0);
  expect(child.log).not.toContain("quorate is ready");
  await expectAllEnded();
});

test("everything exits when npm gets SIGTERM", async () => {
  const child = await Child.start({
    command: "npm",
    args: ["start", "--", "--members=1", "--no-edge", ...clusterArgs()],
    cwd: ROOT,
    readyText: "quorate is ready",
    readyMilliseconds: 200_000,
  });
  expect(await isFree(ports.client)).toBe(false);
  child.kill("SIGTERM");
  await child.ended();
  await expectAllEnded();
});

test("a busy port is named, with what to do", async () => {
  const server = createServer().listen(ports.client, "127.0.0.1");
  await once(server, "listening");
  try {
    const child = await start(clusterArgs());
    await child.ended();
    expect(child.exitCode).toBe(1);
    expect(child.log).toContain(`port ${ports.client} (for clients of peer1) is busy`);
    expect(child.log).toContain("npm start -- --port P");
  } finally {
    server.close();
  }
});

test("quorate dev stops with the edge's reason if a setting is invalid", async () => {
  writeFileSync(join(dataDir, ".dev.vars"), "QUORATE_TIMEOUT_MS=soon\n");
  const args = [MAIN, "dev", "--members=1", ...clusterArgs()];
  const child = await Child.start({ command: process.execPath, args, cwd: dataDir });
  await child.ended();
  expect(child.exitCode).toBe(1);
  expect(child.log).toContain("QUORATE_TIMEOUT_MS must be an integer");
  await expectAllEnded();
});

test("an unusable data directory is reported, with the option to choose another", async () => {
  const child = await start(["--no-edge", `--port=${ports.client}`, "--data-dir=package.json"]);
  await child.ended();
  expect(child.exitCode).toBe(1);
  expect(child.log).toContain("Choose another one: npm start -- --data-dir DIR");
});

test("options that npm consumed are reported, not ignored", () => {
  const variables = { npm_config_members: "1", npm_config_edge_port: "true", npm_config_edge: "" };
  const env = { ...process.env, npm_lifecycle_event: "start", ...variables };
  const script = join(ROOT, "node-runner", "bin", "start.js");
  const run = spawnSync(process.execPath, [script, "9000"], { env, timeout: 20_000 });
  expect(run.status).toBe(1);
  expect(run.stderr.toString()).toContain("npm took --members, --edge-port, --no-edge for itself");
});

test("a failed start exits on its own", async () => {
  const file = join(dataDir, "file");
  writeFileSync(file, "");
  const main = join(ROOT, "node-runner", "cli", "dev", "main.ts");
  const flags = ["--members=1", "--no-edge", `--port=${ports.client}`, `--data-dir=${file}`];
  const child = spawn(process.execPath, [main, ...flags], {
    stdio: "ignore",
    // After this timeout's SIGTERM it would exit with 0.
    timeout: 20_000,
  });
  expect(await once(child, "exit")).toEqual([1, null]);
});

test.each([
  ["--help", 0, "--members N"],
  ["--members=2", 1, "use 1, 3 or 5"],
  ["--members=x", 1, "expected an integer from 1 to 5"],
  ["--frob", 1, "npm start -- --help lists the options"],
  ["--edge-port=2380", 1, "port 2380 is assigned to both peer1 and the edge"],
])("%s ends with %i and says what is right", async (argument, code, text) => {
  const child = await start([argument]);
  await child.ended();
  expect(child.exitCode).toBe(code);
  expect(child.log).toContain(text);
});
