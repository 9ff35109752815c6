/** One subject of the serverless benchmark, running in a workerd process of its own, and the HTTP load for it. */
import { writeFileSync } from "node:fs";
import { Agent, request } from "node:http";
import { join } from "node:path";
import { Log, LogLevel, Miniflare, convertV4MiniflareOptions } from "miniflare";
import { bundle } from "../../../node-runner/cli/dev/edge.ts";
import { storePath } from "../../../shared/api/stores.ts";
import { platformAt, strictBundle } from "../../edge/strict-platform.ts";
import { freePorts } from "../../support/processes/ports.ts";
import { makeTempDir, removeTempDir } from "../../support/processes/temp-dir.ts";
import { Inspector } from "../../support/processes/inspector.ts";
import { usageOfAll } from "../process-usage.ts";
import { workerdPids } from "../edge/watched-edge.ts";

const ROOT = join(import.meta.dirname, "..", "..", "..");
export const VALUE_BYTES = 100;
export const KEYS = 20;
/** A loaded machine may be slow, but the benchmark measures latency and not timeouts. */
const TIMEOUT_MILLISECONDS = 30_000;

export interface Subject {
  /** Undefined: the plain Durable Object, or an edge with `peers`. */
  readonly voters: number | undefined;
  /** The URLs of the Node members behind it. */
  readonly peers?: readonly string[] | undefined;
  /** Counts calls and rows, which costs CPU: not for timed runs. */
  readonly metered: boolean;
  readonly inspected?: boolean;
  /** A directory whose data are kept. The default is a temporary one. */
  readonly dataDir?: string;
  /** The checkout whose Worker runs. The default is this one. */
  readonly root?: string;
  /** The Worker's module within it, if that is not the production one. */
  readonly entry?: string;
  /** A finished bundle to run instead. */
  readonly script?: string;
  /**
   * Serves requests on workerd's own socket, as a deployment does. Otherwise they pass miniflare's proxy, which runs
   * on the Worker's thread, and compresses each response that has a text.
   */
  readonly isDirect?: boolean;
}

export interface Totals {
  readonly calls: number;
  readonly rows: number;
  /** How often an object's constructor has run. */
  readonly starts: number;
}

export interface Load {
  readonly requests: number;
  readonly callers: number;
  /** No request starts after this time. */
  readonly milliseconds?: number;
  readonly storeAt?: (request: number) => string;
  /** The size of a put's value; `VALUE_BYTES` by default. */
  readonly valueBytes?: number;
}

export type Operation = "put" | "get";

function bundleOf({ voters, metered, root = ROOT, entry: given }: Subject): Promise<string> {
  const entry = join(
    root,
    given ?? (voters === undefined ? "test/worker/measured/plain-object.ts" : "worker/index.ts"),
  );
  return metered ? strictBundle({ entry }) : bundle(entry);
}

export class BenchWorker implements AsyncDisposable {
  readonly #subject: Subject;
  readonly #script: string;
  readonly #dataDir: string;
  readonly #agent = new Agent({ keepAlive: true });
  #runtime: Miniflare | undefined;
  #port = 0;
  #inspectorPort = 0;
  #pid = 0;
  #puts = 0;

  private constructor(subject: Subject, script: string) {
    this.#subject = subject;
    this.#script = script;
    this.#dataDir = subject.dataDir ?? makeTempDir("bench-serverless");
  }

  /** Starts the Worker and writes every key. Start one at a time: the new process is found by comparing pids. */
  static async start(subject: Subject): Promise<BenchWorker> {
    const worker = new BenchWorker(subject, subject.script ?? (await bundleOf(subject)));
    try {
      await worker.restart();
      await worker.load("put", { requests: KEYS, callers: 1 });
      return worker;
    } catch (error) {
      await worker[Symbol.asyncDispose]();
      throw error;
    }
  }

  /** Starts a new process on the same data. On return the Worker has served a request, and no object has started. */
  async restart(): Promise<void> {
    await this.#stop();
    const { voters, peers, inspected, isDirect = false } = this.#subject;
    const [proxyPort = 0, directPort = 0, inspectorPort = 0] = await freePorts(3);
    this.#port = isDirect ? directPort : proxyPort;
    this.#inspectorPort = inspectorPort;
    const before = new Set(workerdPids());
    this.#runtime = new Miniflare(
      convertV4MiniflareOptions({
        host: "127.0.0.1",
        port: proxyPort,
        ...(inspected === true ? { inspectorPort: this.#inspectorPort } : {}),
        cf: false,
        log: new Log(LogLevel.ERROR),
        handleStructuredLogs: ({ level, message }) => {
          if (level === "error") console.error(message);
        },
        resourcePersistencePath: this.#dataDir,
        workers: [
          {
            name: "subject",
            modules: [{ type: "ESModule", path: "index.js", contents: this.#script }],
            compatibilityDate: "2026-11-02",
            compatibilityFlags: ["nodejs_compat"],
            unsafeDirectSockets: isDirect ? [{ host: "127.0.0.1", port: directPort }] : [],
            durableObjects:
              peers === undefined
                ? { PEER: { className: "PeerObject", useSQLite: true } }
                : { LEASE_HUB: { className: "LeaseHub", useSQLite: true } },
            bindings: {
              ...(peers === undefined
                ? { QUORATE_VOTERS: `${voters ?? 1}` }
                : { QUORATE_PEERS: peers.join(",") }),
              QUORATE_TIMEOUT_MS: `${TIMEOUT_MILLISECONDS}`,
            },
          },
        ],
      }),
    );
    await this.#runtime.ready;
    const pid = workerdPids().find((each) => !before.has(each));
    if (pid === undefined) throw new Error("workerd can't be found in /proc");
    this.#pid = pid;
    await this.#send("/no-such-route");
  }

  /** Sends requests from concurrent callers and checks every response. `storeAt` names each request's store. */
  async load(
    operation: Operation,
    { requests, callers, milliseconds = Infinity, storeAt, valueBytes = VALUE_BYTES }: Load,
  ): Promise<{ sent: number; seconds: number; cpuSeconds: number }> {
    const cpuBefore = usageOfAll([this.#pid]).cpuSeconds;
    const began = performance.now();
    let sent = 0;
    const caller = async (): Promise<void> => {
      while (sent < requests && performance.now() - began < milliseconds) {
        sent += 1;
        const key = `key-${storeAt === undefined ? sent % KEYS : 0}.`;
        const base = storePath(storeAt?.(sent - 1));
        const value = operation === "put" ? this.#nextValue(key, valueBytes) : undefined;
        const { status, body } = await this.#send(`${base}/kv?key=${key}`, value);
        const isRight =
          operation === "put" || (body.startsWith(key) && body.length === VALUE_BYTES);
        if (status !== 200 || !isRight) {
          throw new Error(`${operation} failed with HTTP ${status}: ${body}`);
        }
      }
    };
    await Promise.all(Array.from({ length: callers }, caller));
    const seconds = (performance.now() - began) / 1000;
    return { sent, seconds, cpuSeconds: usageOfAll([this.#pid]).cpuSeconds - cpuBefore };
  }

  /** Returns the body of a route's response. Throws unless its status is 200. */
  async get(path: string): Promise<string> {
    const { status, body } = await this.#send(path);
    if (status !== 200) throw new Error(`${path} failed with HTTP ${status}: ${body}`);
    return body;
  }

  /** Evicts the first voter, and waits for that. */
  async evict(): Promise<void> {
    await this.#runtime?.unsafeEvictDurableObject("subject", "PeerObject", { name: "quorate/0" });
  }

  async totals(): Promise<Totals> {
    const { bill, starts } = await platformAt(this.url).report();
    return { calls: bill.calls, rows: bill.rowsWritten, starts };
  }

  get pid(): number {
    return this.#pid;
  }

  get url(): string {
    return `http://127.0.0.1:${this.#port}`;
  }

  get cpuSeconds(): number {
    return usageOfAll([this.#pid]).cpuSeconds;
  }

  /** The isolate's memory after a garbage collection. The subject must be `inspected`. */
  async isolateBytes(): Promise<number> {
    const inspector = await Inspector.open(this.#inspectorPort, "subject");
    try {
      await inspector.collectGarbage(() => this.#send("/no-such-route"));
      return await inspector.isolateBytes();
    } finally {
      inspector.close();
    }
  }

  /** Writes a V8 CPU profile of `run` to `file`. */
  async profile(file: string, run: () => Promise<unknown>): Promise<void> {
    const inspector = await Inspector.open(this.#inspectorPort, "subject");
    try {
      await inspector.ask("Profiler.enable");
      await inspector.ask("Profiler.setSamplingInterval", { interval: 250 });
      await inspector.ask("Profiler.start");
      await run();
      writeFileSync(file, JSON.stringify((await inspector.ask("Profiler.stop"))["profile"]));
    } finally {
      inspector.close();
    }
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.#stop();
    if (this.#subject.dataDir === undefined) removeTempDir(this.#dataDir);
  }

  async #stop(): Promise<void> {
    this.#agent.destroy();
    await this.#runtime?.dispose();
  }

  /** Every value is new: SQLite skips the disk write when a row is overwritten with the same bytes. */
  #nextValue(key: string, bytes: number): string {
    this.#puts += 1;
    return `${key}${this.#puts}`.padEnd(bytes, "v");
  }

  /** Sends a PUT if there is a value, else a GET. `fetch` would take more CPU than the plain object does. */
  #send(path: string, value?: string): Promise<{ status: number; body: string }> {
    const method = value === undefined ? "GET" : "PUT";
    const target = { host: "127.0.0.1", port: this.#port, agent: this.#agent, method, path };
    return new Promise((resolve, reject) => {
      const sending = request({ ...target, timeout: 2 * TIMEOUT_MILLISECONDS }, (response) => {
        let body = "";
        response.setEncoding("utf8");
        response.on("data", (part: string) => (body += part));
        response.once("error", reject);
        response.once("end", () => resolve({ status: response.statusCode ?? 0, body }));
      });
      sending.once("timeout", () => sending.destroy(new Error(`${method} ${path} timed out`)));
      sending.once("error", reject);
      sending.end(value);
    });
  }
}
