/** A serverless store with a secret in local workerd, as an operator's tools call it. */
import { join } from "node:path";
import type { RunningEdge } from "../../node-runner/cli/dev/edge.ts";
import { EtcdClient } from "../support/clients/etcd-client.ts";
import { GatewayChannel } from "../support/clients/gateway-channel.ts";
import { freePorts } from "../support/processes/ports.ts";
import { makeTempDir, removeTempDir } from "../support/processes/temp-dir.ts";
import { FAST, PATIENT, withLimit, type EdgeVariables } from "../edge/edge.ts";
import { startStrict } from "../edge/strict-platform.ts";

const ENTRY = join(import.meta.dirname, "..", "worker", "faults", "faulty-restore.ts");
const SECRET = "the operator's secret, long enough to sign with";

export class OperatedStore {
  readonly #dataDir = makeTempDir("operated");
  #variables: EdgeVariables = {};
  #running: RunningEdge | undefined;
  #port = 0;

  /** Starts the Worker, or starts it again on the same storage. By default the variables stay. */
  async deploy(variables = this.#variables): Promise<void> {
    await this.#running?.stop();
    this.#variables = variables;
    [this.#port = 0] = await freePorts(1);
    this.#running = await startStrict({
      port: this.#port,
      peers: "durable",
      dataDir: this.#dataDir,
      entry: ENTRY,
      variables: { ...FAST, ...PATIENT, QUORATE_SECRET: SECRET, ...variables },
    });
  }

  get url(): string {
    return `http://127.0.0.1:${this.#port}`;
  }

  /** A request with the secret. */
  fetch(
    path: string,
    init: Omit<RequestInit, "headers"> & { headers?: Record<string, string> } = {},
  ): Promise<Response> {
    const headers = { "x-quorate-secret": SECRET, ...init.headers };
    return fetch(this.url + path, withLimit({ ...init, headers }));
  }

  post(path: string, body: object = {}, headers: Record<string, string> = {}): Promise<Response> {
    return this.fetch(path, { method: "POST", body: JSON.stringify(body), headers });
  }

  /** A client of the gateway, for any voter or for the named one. */
  client(member?: string): EtcdClient {
    const headers = {
      "x-quorate-secret": SECRET,
      ...(member === undefined ? {} : { "x-quorate-member": member }),
    };
    return new EtcdClient(new GatewayChannel(`127.0.0.1:${this.#port}`, headers));
  }

  async stop(): Promise<void> {
    await this.#running?.stop();
    removeTempDir(this.#dataDir);
  }
}
