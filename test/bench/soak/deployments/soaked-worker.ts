/**
 * The package's Worker in a workerd process of its own. Clients reach it directly, and not through miniflare's
 * own Worker: with two isolates on its thread, workerd's cost grows with the square of the waiting events.
 */
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import * as miniflare from "miniflare";
import { bundle } from "../../../../node-runner/cli/dev/edge.ts";
import {
  startWorkerd,
  WORKER_NAME,
  type WorkerdOptions,
} from "../../../../node-runner/cli/dev/workerd.ts";
import { freePorts } from "../../../support/processes/ports.ts";
import { makeTempDir } from "../../../support/processes/temp-dir.ts";
import { workerdPids } from "../../edge/watched-edge.ts";
import type { Gauges } from "../record.ts";
import { JWT_KEYS, SECRETS, type Setting } from "./deployment.ts";
import { fetchText, heapAfter, processGauges } from "./gauges.ts";

type Launch = WorkerdOptions & { readonly inspectorPort: number };

const OBJECTS = {
  LEASE_HUB: { className: "LeaseHub", useSQLite: true },
  PEER: { className: "PeerObject", useSQLite: true },
};

/** The inspector's own collection runs several times over, which stalls a large heap for many seconds. */
function sourceOf(leakBytes: number | undefined): string {
  return `import edge from "quorate/edge";
    export { LeaseHub, PeerObject } from "quorate/edge";
    const leaked = [];
    export default {
      fetch(request, env, context) {
        if (request.url.endsWith("/collect-garbage")) return new Response(gc());
        ${leakBytes === undefined ? "" : `leaked.push(new Uint8Array(${leakBytes}).fill(1));`}
        return edge.fetch(request, env, context);
      },
    };`;
}

export class SoakedWorker {
  readonly url: string;
  /** The URL of miniflare, which serves the R2 buckets over S3. */
  readonly miniflareUrl: string;
  readonly #launch: Launch;
  #running: miniflare.Miniflare | undefined;
  #pid = 0;

  private constructor(directPort: number, launch: Launch) {
    this.url = `http://127.0.0.1:${directPort}`;
    this.miniflareUrl = `http://127.0.0.1:${launch.port}`;
    this.#launch = launch;
  }

  static async start(
    { project, leakBytes, stack }: Setting,
    variables: Readonly<Record<string, string>>,
    r2Buckets: object = {},
  ): Promise<SoakedWorker> {
    const entry = join(project, "worker.js");
    writeFileSync(entry, sourceOf(leakBytes));
    process.env["MINIFLARE_WORKERD_V8_FLAGS"] = "--expose-gc";
    const [port = 0, directPort = 0, inspectorPort = 0] = await freePorts(3);
    const worker = new SoakedWorker(directPort, {
      port,
      inspectorPort,
      dataDir: makeTempDir("soak-worker"),
      script: await bundle(entry),
      worker: {
        compatibilityDate: "2026-11-02",
        compatibilityFlags: ["nodejs_compat"],
        durableObjects: "QUORATE_PEERS" in variables ? { LEASE_HUB: OBJECTS.LEASE_HUB } : OBJECTS,
        bindings: { ...SECRETS, QUORATE_JWT_KEYS: JWT_KEYS, ...variables },
        r2Buckets,
        unsafeDirectSockets: [{ host: "127.0.0.1", port: directPort }],
      },
    });
    stack.defer(() => worker.#running?.dispose());
    await worker.deploy();
    console.log(`  workerd serves ${worker.url}, and its inspector port ${inspectorPort}`);
    return worker;
  }

  /** Replaces the process, which ends all its sockets. Deploy one at a time: the new process is found by its pid. */
  async deploy(): Promise<void> {
    await this.#running?.dispose();
    const before = new Set(workerdPids());
    this.#running = await startWorkerd(miniflare, this.#launch);
    const pid = workerdPids().find((each) => !before.has(each));
    if (pid === undefined) throw new Error("workerd can't be found in /proc");
    this.#pid = pid;
  }

  async restartVoter(): Promise<void> {
    const voters = await this.#running?.getDurableObjectNamespace("PEER");
    const voter = voters?.getByName("quorate/0") as unknown as { restart(): Promise<void> };
    // The call fails, because the object aborts during it.
    await voter.restart().catch(() => undefined);
  }

  async gauges(): Promise<Gauges> {
    const where = { port: this.#launch.inspectorPort, isolate: WORKER_NAME };
    const heapBytes = await heapAfter(() => fetchText(`${this.url}/collect-garbage`), where);
    return { heapBytes, ...processGauges(this.#pid) };
  }
}
