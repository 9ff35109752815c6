/**
 * The local cluster of `npm start` and `quorate dev`. It starts the members and the edge, prints
 * their addresses and some commands to try, and stops them all on Ctrl-C. The data directory is kept.
 */
import { accessSync, constants, existsSync, mkdirSync, writeFileSync } from "node:fs";
import { join, resolve } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { utf8 } from "../../../shared/base/bytes.ts";
import { messageOf } from "../../../shared/base/message-of.ts";
import { ResponseError } from "../../../shared/transport/unary-call.ts";
import { executablePath, isCheckout, packageRoot } from "../../system/package-root.ts";
import { readLocalSecrets } from "../project/local-secrets.ts";
import { shellWord } from "../../system/shell-word.ts";
import { EDGE_LAUNCH, type EdgeLaunch } from "./edge-launch.ts";
import { chooseEdgeRuntime } from "../project/edge-runtime.ts";
import { serveHttp2Front } from "./http2-front.ts";
import { clientUrl, introduction } from "./startup-hints.ts";
import { checkSameCluster } from "./cluster-record.ts";
import { OptionError, parseStartOptions } from "./options.ts";
import type { Launcher, MemberPorts, StartOptions } from "./options.ts";
import { portProblem } from "./ports.ts";
import { StartedProcess } from "./started-process.ts";

/** The deadline for the first election, which normally takes a small fraction of it. */
const ELECTION_MILLISECONDS = 60_000;

/** How often this process checks that npm, if that started it, still runs. */
const ORPHAN_CHECK_MILLISECONDS = 500;

/** Tracks the child processes, so that all can be stopped at any point of the startup. */
class Running {
  readonly #processes: StartedProcess[] = [];
  readonly #where: { readonly workingDir: string; readonly logDir: string };
  #stopping: Promise<void> | undefined;

  constructor(where: { workingDir: string; logDir: string }) {
    this.#where = where;
  }

  get isStopping(): boolean {
    return this.#stopping !== undefined;
  }

  /** Starts a process. `again` tells the user how to restart it if it exits unexpectedly. */
  start(
    name: string,
    command: readonly string[],
    { again, variables = {} }: { again: string; variables?: Record<string, string> },
  ): Promise<void> {
    const started = new StartedProcess({ name, command, variables, ...this.#where });
    this.#processes.push(started);
    started.onExit((problem) => {
      if (!this.isStopping) say(`quorate: ${problem}\n${again}`);
    });
    return started.ready;
  }

  /** Stops all processes. It is idempotent. */
  stop(): Promise<void> {
    this.#stopping ??= Promise.all(this.#processes.map((each) => each.stop())).then(
      () => undefined,
    );
    return this.#stopping;
  }
}

function say(text: string): void {
  process.stdout.write(`${text}\n`);
}

/**
 * Resolves once everything is ready, and exits the process after a signal. If the start fails, it
 * stops what it has started and rejects. `projectDir` holds the local secrets and, by default, the data.
 */
export async function runLocalCluster(
  args: readonly string[],
  launcher: Launcher,
  projectDir: string,
): Promise<void> {
  const options = parseStartOptions(args, launcher);
  const dataDir = resolve(projectDir, options.dataDir);
  const edge = planEdge(options, { projectDir, dataDir });
  await checkPortsFree(options);
  const logDir = prepareDataDir(options, dataDir);
  const running = new Running({ workingDir: projectDir, logDir });
  const stop = (): void => {
    if (!running.isStopping) say("\nquorate: stopping");
    void running.stop().then(() => process.exit(0));
  };
  for (const signal of ["SIGINT", "SIGTERM", "SIGHUP"] as const) process.on(signal, stop);
  onNpmGone(stop);
  try {
    await startAll(options, running, { edge, dataDir });
  } catch (error) {
    if (running.isStopping) return;
    await running.stop();
    throw error;
  }
}

/** npm and npx forward SIGTERM to their shell, which dies and leaves this process orphaned. */
function onNpmGone(callback: () => void): void {
  if (process.env["npm_lifecycle_event"] === undefined) return;
  const { ppid } = process;
  const check = (): void => {
    if (process.ppid !== ppid) callback();
  };
  setInterval(check, ORPHAN_CHECK_MILLISECONDS).unref();
}

/** Returns undefined with `--no-edge`. Throws `OptionError` if the project can't run this edge. */
function planEdge(
  { members, isServerless, voters, edgePort }: StartOptions,
  { projectDir, dataDir }: { projectDir: string; dataDir: string },
): EdgeLaunch | undefined {
  if (edgePort === undefined) return undefined;
  const runtime = chooseEdgeRuntime(projectDir);
  if (isServerless && runtime.kind === "node") {
    throw new OptionError(
      `--serverless needs miniflare for its Durable Objects, but ${runtime.reason}. Run: ${runtime.remedy}`,
    );
  }
  // The members inherit this process's secret, and accept only an edge that presents it.
  const { QUORATE_SECRET: inherited } = process.env;
  const variables = {
    ...readLocalSecrets(projectDir).variables,
    ...(inherited && !isServerless && { QUORATE_SECRET: inherited }),
    QUORATE_PEERS: members.map(clientUrl).join(","),
    // Without a count, a new store has one voter, and an existing one keeps its own.
    QUORATE_VOTERS: String(voters ?? ""),
  };
  const folder = join(dataDir, isServerless ? "serverless" : "edge");
  return { runtime, port: edgePort, dataDir: folder, isServerless, variables };
}

async function checkPortsFree(options: StartOptions): Promise<void> {
  const wanted = [
    ...options.members.flatMap((member) => [
      { port: member.clientPort, flag: "--port", use: `clients of ${member.name}` },
      { port: member.peerPort, flag: "--port", use: `other members to reach ${member.name}` },
    ]),
    { port: options.edgePort, flag: "--edge-port", use: "the edge worker" },
    { port: options.denoKvPort, flag: "--deno-kv-port", use: "Deno KV" },
    { port: options.grpcPort, flag: "--grpc-port", use: "the gRPC proxy" },
  ];
  const { command, beforeOptions } = options.launcher;
  for (const { port, flag, use } of wanted) {
    if (port === undefined) continue;
    const problem = await portProblem(port);
    if (problem === undefined) continue;
    if (problem === "forbidden") {
      throw new OptionError(
        `port ${port} (for ${use}) needs privileges: choose a ${flag} of 1024 or higher`,
      );
    }
    throw new OptionError(
      `port ${port} (for ${use}) is busy. Stop the program that listens there, perhaps another \`${command}\` or etcd, ` +
        `or choose other ports: ${beforeOptions} ${flag} P (beside another \`${command}\`: --port P --edge-port Q --data-dir DIR)`,
    );
  }
}

/** Returns the folder of the logs. */
function prepareDataDir(options: StartOptions, dataDir: string): string {
  const logDir = join(dataDir, "log");
  try {
    const isNew = !existsSync(dataDir);
    mkdirSync(logDir, { recursive: true });
    if (isNew) writeFileSync(join(dataDir, ".gitignore"), "*\n");
    for (const path of [dataDir, logDir]) accessSync(path, constants.W_OK);
    checkSameCluster(options, dataDir);
  } catch (cause) {
    if (cause instanceof OptionError) throw cause;
    const text = `--data-dir can't be used: ${messageOf(cause)}`;
    const advice = `Choose another one: ${options.launcher.beforeOptions} --data-dir DIR`;
    throw new OptionError(`${text}. ${advice}`, { cause });
  }
  return logDir;
}

async function startAll(
  options: StartOptions,
  running: Running,
  { edge, dataDir }: { edge: EdgeLaunch | undefined; dataDir: string },
): Promise<void> {
  const { members, isServerless } = options;
  const what = isServerless ? "a store in Durable Objects" : counted(members.length, "member");
  say(`quorate: starting ${what}, data in ${options.dataDir}`);
  await Promise.all([
    edge === undefined ? undefined : startEdge(edge, options, running),
    ...members.map(async (member) => {
      const flags = memberFlags(member, options, dataDir);
      await running.start(member.name, [executablePath(), ...flags], {
        again: `  to start it again, in another terminal: npx quorate ${flags.map(shellWord).join(" ")}`,
      });
      say(`quorate: ${member.name} serves on ${clientUrl(member)}`);
    }),
  ]);
  if (running.isStopping) return;
  if (edge !== undefined && options.denoKvPort !== undefined) {
    await serveHttp2Front(options.denoKvPort, edge.port);
    say(`quorate: Deno KV serves on http://127.0.0.1:${options.denoKvPort}/deno-kv`);
  }
  if (edge !== undefined && options.grpcPort !== undefined) {
    await startGrpcProxy(edge, options.grpcPort, running);
  }
  const { QUORATE_SECRET, QUORATE_JWT_KEYS, QUORATE_JWKS_URL } = edge?.variables ?? {};
  say(introduction(options, Boolean(QUORATE_SECRET || QUORATE_JWT_KEYS || QUORATE_JWKS_URL)));
  say("quorate is ready");
}

function counted(count: number, noun: string): string {
  return `${count} ${noun}${count === 1 ? "" : "s"}`;
}

async function startEdge(edge: EdgeLaunch, options: StartOptions, running: Running): Promise<void> {
  const script = isCheckout()
    ? "node-runner/cli/dev/edge-main.ts"
    : "dist/node-runner/cli/dev/edge-main.js";
  await running.start("edge", [join(packageRoot(), script)], {
    again: `  to restart it: press Ctrl-C and run ${options.launcher.command} again`,
    variables: { [EDGE_LAUNCH]: JSON.stringify(edge) },
  });
  const url = `http://127.0.0.1:${edge.port}`;
  await checkSettings(edge);
  if (edge.isServerless) {
    await awaitLeader(edge, running);
    await reportVoters(edge, options);
  }
  const { runtime } = edge;
  if (runtime.kind !== "node") return say(`quorate: the edge worker serves on ${url}`);
  say(`quorate: the edge serves on ${url}, on Node, because ${runtime.reason}.`);
  say(`  For workerd, with replicas, lease hubs and --serverless: ${runtime.remedy}`);
}

async function startGrpcProxy(edge: EdgeLaunch, port: number, running: Running): Promise<void> {
  const args = [
    "grpc-proxy",
    `--edge=http://127.0.0.1:${edge.port}`,
    `--listen-addr=127.0.0.1:${port}`,
  ];
  const secret = edge.variables["QUORATE_SECRET"];
  await running.start("grpc-proxy", [executablePath(), ...args], {
    again: `  to start it again, with the edge's secret in ETCDCTL_TOKEN: npx quorate ${args.join(" ")}`,
    variables: secret ? { ETCDCTL_TOKEN: secret } : {},
  });
  say(`quorate: the gRPC proxy serves on http://127.0.0.1:${port}`);
}

/** The status of an edge that has token keys but no secret. It reveals its health only to callers with a token. */
const UNAUTHORIZED = 401;

/**
 * A Worker starts with invalid settings too, and then refuses every request with the reason. This
 * route needs no member. The token isn't the secret, so that the edge has to read its token keys.
 */
async function checkSettings(edge: EdgeLaunch): Promise<void> {
  const response = await get(edge, "/openapi.json", "none");
  if (response === undefined) throw new Error("the edge has started, but doesn't respond");
  const { status, body } = response;
  if (status === 200 || status === UNAUTHORIZED) return;
  const { message } = new ResponseError("the edge", status, utf8(body));
  throw new Error(`${message}\nIts settings are in .dev.vars, or else in .env and .env.local.`);
}

async function awaitLeader(edge: EdgeLaunch, running: Running): Promise<void> {
  const until = performance.now() + ELECTION_MILLISECONDS;
  while (!running.isStopping) {
    const response = await get(edge, "/healthz");
    if (response?.status === 200 || response?.status === UNAUTHORIZED) return;
    if (performance.now() > until) {
      throw new Error(`the voters in the edge worker elected no leader: ${response?.body ?? ""}`);
    }
    await sleep(100);
  }
}

/** An existing store keeps its voters, so their count may differ from `--members`. */
async function reportVoters(edge: EdgeLaunch, { voters: wanted }: StartOptions): Promise<void> {
  const response = await get(edge, "/voters");
  if (response?.status !== 200) return;
  const count = (JSON.parse(response.body) as { voters: unknown[] }).voters.length;
  say(`quorate: the store has ${counted(count, "voter")}`);
  if (wanted === undefined || wanted === count) return;
  const command = `npx quorate voters set ${wanted} --edge=http://127.0.0.1:${edge.port}`;
  say(`  --members applies only to a new store. To change this one: ${command}`);
}

/** Returns undefined if the edge didn't respond. */
async function get(
  { port, variables }: EdgeLaunch,
  path: string,
  token = variables["QUORATE_SECRET"] ?? "",
): Promise<{ status: number; body: string } | undefined> {
  const headers = { authorization: `Bearer ${token}` };
  try {
    const response = await fetch(`http://127.0.0.1:${port}${path}`, { headers });
    return { status: response.status, body: await response.text() };
  } catch {
    return undefined;
  }
}

function memberFlags(member: MemberPorts, options: StartOptions, dataDir: string): string[] {
  const peerUrl = (each: MemberPorts): string => `http://127.0.0.1:${each.peerPort}`;
  return [
    `--name=${member.name}`,
    `--data-dir=${join(dataDir, member.name)}`,
    `--listen-client-urls=${clientUrl(member)}`,
    `--advertise-client-urls=${clientUrl(member)}`,
    `--listen-peer-urls=${peerUrl(member)}`,
    `--initial-advertise-peer-urls=${peerUrl(member)}`,
    `--initial-cluster=${options.members.map((each) => `${each.name}=${peerUrl(each)}`).join(",")}`,
    "--initial-cluster-token=quorate-local",
    // A member refuses a flag beside its environment variable.
    ...(process.env["ETCD_CORS"] ? [] : ["--cors=loopback"]),
    ...retentionFlags(),
  ];
}

/** Keeps the history bounded. It counts revisions, because a period would restart with every short session. */
function retentionFlags(): string[] {
  const { ETCD_AUTO_COMPACTION_MODE: mode, ETCD_AUTO_COMPACTION_RETENTION: retention } =
    process.env;
  if (mode || retention) return [];
  return ["--auto-compaction-mode=revision", "--auto-compaction-retention=10000"];
}
