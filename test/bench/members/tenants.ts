/**
 * Benchmark of a tenant's latency beside a careless one (`careless-tenant.ts`). The tenant puts and
 * gets in turns at a fixed rate, and each latency counts from when its request was due. One member
 * with users serves both tenants, directly or through the edge in local workerd.
 *
 *     npm run bench -- tenants [--rounds 3] [--seconds 5] [--only PATTERN] [--write]
 *
 * A round measures each habit once, and the idle latency before, amid and after them. A row has the
 * median over its measurements. `--only` is a regular expression for "member: HABIT" or "edge: HABIT".
 */
import { fork } from "node:child_process";
import { once } from "node:events";
import { parseArgs } from "node:util";
import { startEdge } from "../../../node-runner/cli/dev/edge.ts";
import { Permission_Type } from "../../../shared/api/gen/authpb/auth_pb.js";
import { Auth } from "../../../shared/api/gen/etcdserverpb/rpc_pb.js";
import { EMPTY, prefixEnd, utf8 } from "../../../shared/base/bytes.ts";
import { Quotas, connect, type Store } from "../../../shared/sdk/client/index.ts";
import { READ_LEASES } from "../../../shared/wire/read-lease.ts";
import { GrpcChannel } from "../../support/clients/rpc-channel.ts";
import { makeKey, secondsFromNow } from "../../support/clients/tokens.ts";
import { freePorts } from "../../support/processes/ports.ts";
import { makeTempDir, removeTempDir } from "../../support/processes/temp-dir.ts";
import { HABITS, type Access, type Outcome } from "./careless-tenant.ts";
import { median } from "../comparison/compare.ts";
import { machineLine } from "../report.ts";
import { writeSection } from "../results-file.ts";
import { sleep } from "../load/run.ts";
import { startMembers } from "../comparison/sides.ts";

const PASSWORD = "a password";
const REQUESTS_PER_SECOND = 200;
/** V8 optimizes the path of a request only after thousands of them. */
const WARM_UP = { callers: 6, requests: 900, pauseMilliseconds: 1000 };
/** The careless tenant stands for another machine, so it runs only on a core that is idle. */
const ON_IDLE_CORES = { execPath: "chrt", execArgv: ["--idle", "0", process.execPath] };
/** The member closes a tenant's streams in this time, which the next row mustn't measure. */
const CLEAN_UP_MILLISECONDS = 250;
const SHOWN_CHARACTERS = 50;

/** Enables authentication, with the users `a` and `b` who each have their prefix. */
async function addUsers(address: string): Promise<void> {
  const channel = new GrpcChannel(address);
  const { method } = Auth;
  for (const name of ["root", "a", "b"]) {
    const range = { key: utf8(`${name}/`), rangeEnd: utf8(`${name}0`) };
    const perm = { permType: Permission_Type.READWRITE, ...range };
    await channel.unary(method.userAdd, { name, password: PASSWORD });
    await channel.unary(method.roleAdd, { name });
    await channel.unary(method.roleGrantPermission, { name, perm });
    await channel.unary(method.userGrantRole, { user: name, role: name });
  }
  const readLeases = { key: READ_LEASES, rangeEnd: prefixEnd(READ_LEASES) ?? EMPTY };
  const perm = { permType: Permission_Type.READWRITE, ...readLeases };
  await channel.unary(method.roleGrantPermission, { name: "a", perm });
  await channel.unary(method.authEnable, {});
  channel.close();
}

const request = (store: Store<string>, number: number): Promise<unknown> =>
  number % 2 === 0 ? store.put("b/key", "v".repeat(256)) : store.get("b/key");

/** Connects the measured tenant. The edge's rate limit counts each `caller` separately. */
type Connect = (caller: number) => Promise<Store<string>>;

async function warmUp(open: Connect): Promise<void> {
  const caller = async (_: unknown, place: number): Promise<void> => {
    await using store = await open(place + 1);
    for (let number = 0; number < WARM_UP.requests; number += 1) await request(store, number);
  };
  await Promise.all(Array.from({ length: WARM_UP.callers }, caller));
  await sleep(WARM_UP.pauseMilliseconds);
}

/** The tenant's latencies in milliseconds, and what the careless tenant did meanwhile. */
interface Measurement {
  readonly p50: number;
  readonly p99: number;
  readonly outcome?: Outcome;
}

/** Rejects if a request fails. */
async function measure(store: Store<string>, seconds: number): Promise<Measurement> {
  const begun = performance.now();
  const pending: Promise<number>[] = [];
  for (let number = 0; number < seconds * REQUESTS_PER_SECOND; number += 1) {
    const due = begun + (1000 * number) / REQUESTS_PER_SECOND;
    while (performance.now() < due) await sleep(1);
    pending.push(request(store, number).then(() => performance.now() - due));
  }
  const latencies = (await Promise.all(pending)).toSorted((a, b) => a - b);
  const quantile = (share: number): number => latencies[Math.floor(share * latencies.length)] ?? 0;
  return { p50: quantile(0.5), p99: quantile(0.99) };
}

async function beside(
  habit: string,
  access: Access,
  run: () => Promise<Measurement>,
): Promise<Measurement> {
  const path = new URL("careless-tenant.ts", import.meta.url);
  const careless = fork(path, [habit, JSON.stringify(access)], ON_IDLE_CORES);
  const exited = once(careless, "exit");
  const message = async (): Promise<unknown> => {
    const gone = exited.then(() => Promise.reject(new Error("the careless tenant has exited")));
    return (await Promise.race([once(careless, "message"), gone]))[0];
  };
  try {
    await message();
    const result = await run();
    careless.send("stop");
    return { ...result, outcome: (await message()) as Outcome };
  } finally {
    careless.kill();
    await exited;
    await sleep(CLEAN_UP_MILLISECONDS);
  }
}

const { values } = parseArgs({
  options: {
    rounds: { type: "string", default: "3" },
    seconds: { type: "string", default: "5" },
    only: { type: "string", default: "" },
    write: { type: "boolean", default: false },
  },
});
const [rounds, seconds] = [Number(values.rounds), Number(values.seconds)];
const only = new RegExp(values.only);
await using opened = new AsyncDisposableStack();
const cluster = await startMembers("quorate", 1);
opened.defer(() => cluster.stop());
const [address = ""] = cluster.addresses;
await addUsers(address);
const root = opened.use(
  connect({ endpoints: `http://${address}`, user: "root", password: PASSWORD }),
);
await new Quotas(root).set("a/full/", { bytesMax: 1000 });
const key = await makeKey("HS256", "bench");
const jwtFor = (sub: string, prefix: string): Promise<string> =>
  key.sign({ sub, exp: secondsFromNow(3600), quorate: { read: [prefix], write: [prefix] } });
const [port = 0] = await freePorts(1);
const dataDir = opened.adopt(makeTempDir("tenants"), removeTempDir);
const variables = {
  QUORATE_JWT_KEYS: JSON.stringify({ keys: [key.jwk] }),
  QUORATE_USER: "root",
  QUORATE_PASSWORD: PASSWORD,
  QUORATE_RATE_PER_SECOND: "500",
};
const running = await startEdge({ port, peers: [`http://${address}`], dataDir, variables });
opened.defer(() => running.stop());
const edge = `http://127.0.0.1:${port}`;
const access = { address, password: PASSWORD, edge, jwt: await jwtFor("a", "a/") };
const connects: Record<"member" | "edge", Connect> = {
  member: async () => connect({ endpoints: `http://${address}`, user: "b", password: PASSWORD }),
  edge: async (caller) => connect({ edge, token: await jwtFor(`b${caller}`, "b/") }),
};

const IDLE = "nothing";

/** Returns the measurements by habit, with `IDLE` first. */
async function measureAll(open: Connect, habits: readonly string[]) {
  await using store = await open(0);
  const measured = new Map([IDLE, ...habits].map((name) => [name, [] as Measurement[]]));
  const run = (): Promise<Measurement> => measure(store, seconds);
  const half = Math.floor(habits.length / 2);
  await request(store, 0);
  await warmUp(open);
  for (let round = 1; round <= rounds; round += 1) {
    for (const name of [IDLE, ...habits.slice(0, half), IDLE, ...habits.slice(half), IDLE]) {
      const one = await (name === IDLE ? run() : beside(name, access, run));
      measured.get(name)?.push(one);
      console.error(`round ${round}: p99 of ${one.p99.toFixed(1)} ms beside ${name}`);
    }
  }
  return measured;
}

function cells(measured: readonly Measurement[], idleP99: number): string[] {
  const p99s = measured.map(({ p99 }) => p99);
  const outcomes = measured.flatMap(({ outcome }) => outcome ?? []);
  const isIdle = outcomes.length === 0;
  const [last = ""] = (outcomes.at(-1)?.last ?? "").replace(/^etcdserver: /, "").split(/[:,(]/);
  return [
    isIdle ? "" : median(outcomes.map(({ requests }) => requests)).toFixed(0),
    last.slice(0, SHOWN_CHARACTERS).trim(),
    median(measured.map(({ p50 }) => p50)).toFixed(1),
    median(p99s).toFixed(1),
    `${Math.min(...p99s).toFixed(1)}-${Math.max(...p99s).toFixed(1)}`,
    isIdle ? "" : `**${(median(p99s) / idleP99).toFixed(1)}**`,
  ];
}

const figures = ["p50 ms", "p99 ms", "spread", "of idle p99"];
const heads = ["at", "the careless tenant sends", "times", "and gets", ...figures];
const rows = [heads, heads.map(() => "---")];
for (const at of ["edge", "member"] as const) {
  const habits = Object.keys(HABITS).filter(
    (name) => HABITS[name]?.at === at && only.test(`${at}: ${name}`),
  );
  if (habits.length === 0) continue;
  const measured = await measureAll(connects[at], habits);
  const idleP99 = median((measured.get(IDLE) ?? []).map(({ p99 }) => p99));
  for (const [name, each] of measured) rows.push([at, name, ...cells(each, idleP99)]);
}
const table = rows.map((row) => `| ${row.join(" | ")} |`).join("\n");
console.log(table);
if (values.write) {
  const method = `${machineLine()}. Medians of ${rounds} round(s) of ${seconds} s per row.`;
  writeSection("npm run bench -- tenants --write", `${method}\n\n${table}`);
}
