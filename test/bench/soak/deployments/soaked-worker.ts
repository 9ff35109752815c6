/** The package's Worker in a workerd process of its own, with the bindings of `wrangler.toml`. */
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { bundle, startEdge, WORKER_NAME } from "../../../../node-runner/cli/dev/edge.ts";
import type { EdgeOptions, RunningEdge } from "../../../../node-runner/cli/dev/edge.ts";
import { freePorts } from "../../../support/processes/ports.ts";
import { makeTempDir } from "../../../support/processes/temp-dir.ts";
import { workerdPids } from "../../watched-edge.ts";
import type { Gauges } from "../record.ts";
import { JWT_KEYS, SECRETS, type Setting } from "./deployment.ts";
import { heapAfter, processGauges } from "./gauges.ts";

type Launch = EdgeOptions & { readonly inspectorPort: number };

function sourceOf(leakBytes: number | undefined): string {
  const objects = 'export { LeaseHub, PeerObject, Replica } from "quorate/edge";';
  if (leakBytes === undefined) return `${objects} export { default } from "quorate/edge";`;
  return `${objects}
    import edge from "quorate/edge";
    const leaked = [];
    export default {
      fetch(request, env, context) {
        leaked.push(new Uint8Array(${leakBytes}).fill(1));
        return edge.fetch(request, env, context);
      },
    };`;
}

export class SoakedWorker {
  readonly url: string;
  readonly #launch: Launch;
  #running: RunningEdge | undefined;
  #pid = 0;

  private constructor(launch: Launch) {
    this.url = `http://127.0.0.1:${launch.port}`;
    this.#launch = launch;
  }

  static async start(
    { project, leakBytes, stack }: Setting,
    options: Pick<EdgeOptions, "peers" | "variables" | "r2Buckets">,
  ): Promise<SoakedWorker> {
    const entry = join(project, "worker.js");
    writeFileSync(entry, sourceOf(leakBytes));
    const [port = 0, inspectorPort = 0] = await freePorts(2);
    const worker = new SoakedWorker({
      ...options,
      port,
      inspectorPort,
      dataDir: makeTempDir("soak-worker"),
      script: await bundle(entry),
      variables: { ...SECRETS, QUORATE_JWT_KEYS: JWT_KEYS, ...options.variables },
    });
    stack.defer(() => worker.#running?.stop());
    await worker.deploy();
    console.log(`  workerd serves ${worker.url}, and its inspector port ${inspectorPort}`);
    return worker;
  }

  /** Replaces the process, which ends all its sockets. Deploy one at a time: the new process is found by its pid. */
  async deploy(): Promise<void> {
    await this.#running?.stop();
    const before = new Set(workerdPids());
    this.#running = await startEdge(this.#launch);
    const pid = workerdPids().find((each) => !before.has(each));
    if (pid === undefined) throw new Error("workerd can't be found in /proc");
    this.#pid = pid;
  }

  async restartVoter(): Promise<void> {
    const voters = await this.#running?.runtime.getDurableObjectNamespace("PEER");
    const voter = voters?.getByName("quorate/0") as unknown as { restart(): Promise<void> };
    // The call fails, because the object aborts during it.
    await voter.restart().catch(() => undefined);
  }

  async gauges(): Promise<Gauges> {
    const request = async (): Promise<string> => (await fetch(`${this.url}/no-such-route`)).text();
    const where = { port: this.#launch.inspectorPort, isolate: WORKER_NAME };
    const heapBytes = await heapAfter((inspector) => inspector.collectGarbage(request), where);
    return { heapBytes, ...processGauges(this.#pid) };
  }
}
