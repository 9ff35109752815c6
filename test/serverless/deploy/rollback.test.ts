/**
 * An app deploys this release over the last one, and rolls back, while its clients keep calling. Its
 * stores have used nothing new, so the last release must continue with all their writes.
 */
import { expect, onTestFinished, test } from "vitest";
import { startEdge, type RunningEdge } from "../../../node-runner/cli/dev/edge.ts";
import { functionsOf, type Store } from "../../../shared/sdk/client/index.ts";
import { PATIENT, jsonOf, withLimit } from "../../edge/edge.ts";
import { digestAt, fillPages } from "../../released/app.ts";
import type { bank } from "../../support/bank-functions.ts";
import { eventually } from "../../support/processes/eventually.ts";
import { freePorts } from "../../support/processes/ports.ts";
import { makeTempDir, removeTempDir } from "../../support/processes/temp-dir.ts";
import { Load } from "../../workerd-cluster/load.ts";
import { SECRET } from "../../workerd-cluster/processes.ts";
import { currentScript, hasLastRelease, releasedScript } from "../../workerd-cluster/scripts.ts";
import { contendForLock, recordHistory, runBank } from "../../workerd-cluster/workloads.ts";
import { freshSeed } from "../../support/fresh-seed.ts";

const ENTRY = "test/worker/cluster-app.ts";
const SEED = freshSeed();

/** A Worker whose address and storage outlast its deploys. */
class App {
  readonly url: string;
  readonly isReady = true;
  readonly #port: number;
  readonly #dataDir = makeTempDir("rollback");
  #running: Promise<RunningEdge> | undefined;

  constructor(port: number) {
    this.#port = port;
    this.url = `http://127.0.0.1:${port}`;
  }

  /** Cuts the requests in flight. New ones wait for the new code. */
  async deploy(script: string, more: Readonly<Record<string, string>> = {}): Promise<void> {
    const variables = { ...PATIENT, QUORATE_VOTERS: "1", QUORATE_SECRET: SECRET, ...more };
    const options = { port: this.#port, dataDir: this.#dataDir, variables, script };
    this.#running = this.#stop().then(() => startEdge({ ...options, peers: "durable" }));
    await this.#running;
  }

  async fetch(path: string, init: RequestInit = {}): Promise<Response> {
    await this.#running;
    const headers = new Headers(init.headers);
    headers.set("authorization", `Bearer ${SECRET}`);
    return fetch(this.url + path, withLimit({ ...init, headers }));
  }

  async remove(): Promise<void> {
    await this.#stop();
    removeTempDir(this.#dataDir);
  }

  async #stop(): Promise<void> {
    await (await this.#running)?.stop();
  }
}

/** Fills a store that the running release creates, and returns the check of its data. */
async function fillNewStore(app: App, load: Load): Promise<() => Promise<void>> {
  const [store] = load.clientsOf("new") as [Store<string>];
  const digests = await fillPages(store);
  await store.putMany(Array.from({ length: 10_010 }, (_, n) => [`many/${100_000 + n}`, ""]));
  const list = async (query: string): Promise<{ cursor: string }> =>
    jsonOf(await app.fetch(`/stores/new/kv?prefix=many/&limit=1${query}`));
  const { cursor } = await list("");
  await functionsOf<typeof bank>(store).mail({ id: "delayed" }, { delaySeconds: 3 });
  return async () => {
    for (const digest of digests) expect(await digestAt(store, digest.revision)).toEqual(digest);
    const second = { count: 10_009, kvs: [{ key: "many/100001" }] };
    expect(await list(`&cursor=${cursor}`)).toMatchObject(second);
    await eventually("the job runs", async () =>
      expect(await store.get("mailed/delayed")).toBeDefined(),
    );
  };
}

test("stores go back to the last release under load", { timeout: 400_000 }, async ({ skip }) => {
  skip(!hasLastRelease(), 'the last release is not in this clone: run "git fetch --unshallow"');
  console.log(`SEED=${SEED} npm test -- test/serverless/deploy/rollback.test.ts`);
  const [released, current] = await Promise.all([releasedScript(ENTRY), currentScript(ENTRY)]);
  const [port = 0] = await freePorts(1);
  const app = new App(port);
  const load = new Load([app, app]);
  onTestFinished(async () => {
    load.close();
    await app.remove();
  });
  await app.deploy(released);
  await (await app.fetch("/stores/three", { method: "PUT", body: '{"voters":3}' })).text();
  await eventually("the store with three voters is ready", async () =>
    expect(await jsonOf(await app.fetch("/stores/three"))).toMatchObject({ state: "ready" }),
  );
  const apps = load.clientsOf("apps");
  const checks = [
    recordHistory(load, undefined, SEED),
    recordHistory(load, "three", SEED + 1),
    contendForLock(load, apps),
    runBank(load, apps),
  ];
  await load.progress("on the last release");

  await app.deploy(current);
  await load.progress("after the deploy");
  checks.push(await fillNewStore(app, load));

  await app.deploy(released);
  await load.progress("after the rollback");

  await app.deploy(current, { QUORATE_CHECKSUMS: "on" });
  await load.progress("while the stores gain checksums");
  await load.finish();
  await Promise.all(checks.map((check) => check()));
});
