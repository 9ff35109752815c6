/**
 * A real kube-apiserver on Node members and on a serverless store, and the chart under its validation.
 *
 * @module-tag extended
 * @module-tag long
 */
import { setTimeout as pause } from "node:timers/promises";
import { afterAll, beforeAll, expect, test } from "vitest";
import { CleanupStack } from "../../../node-runner/system/cleanup-stack.ts";
import { splitLines } from "../../../node-runner/system/split-lines.ts";
import { PATIENT, startEvictable } from "../../edge/edge.ts";
import { EtcdClient } from "../../support/clients/etcd-client.ts";
import { GrpcChannel } from "../../support/clients/rpc-channel.ts";
import { startQuorate, type Member } from "../../support/processes/cluster.ts";
import { runQuorate, type Outcome } from "../../support/processes/command.ts";
import { startGrpcProxy } from "../../support/processes/grpc-proxy.ts";
import { KubeApiServer } from "../../support/processes/kube-apiserver.ts";
import { makeTempDir, removeTempDir } from "../../support/processes/temp-dir.ts";
import { describeWithTools } from "../../support/processes/tools.ts";
import { helm } from "./chart.ts";

const START_MILLISECONDS = 240_000;
const PATIENTLY = { timeout: 60_000, interval: 200 };
/** ConfigMaps bypass the API server's cache, so their watches and old revisions are the store's. */
const UNCACHED = "/api/v1/namespaces/default/configmaps";
/** A consistent list from the cache depends on the store's progress notifications. */
const CACHED = "/api/v1/namespaces/default/secrets";
const FLAGS = ["--watch-cache-sizes=configmaps#0"];
const NAMES = Array.from({ length: 30 }, (_, position) => `n${10 + position}`);
const WATCH_ATTEMPTS_MAX = 60;

interface Named {
  readonly metadata: { readonly name: string; readonly resourceVersion: string };
}

const cleanup = new CleanupStack();
let folder: string;
let server: KubeApiServer;

/** `startStore` resolves to the addresses of its endpoints. */
function withApiServer(startStore: () => Promise<readonly string[]>): void {
  beforeAll(async () => {
    folder = makeTempDir("kubernetes");
    cleanup.defer(() => removeTempDir(folder));
    server = await KubeApiServer.start(folder, await startStore(), FLAGS);
    cleanup.defer(() => server.stop());
  }, START_MILLISECONDS);
  afterAll(() => cleanup.run());
}

function clientAt(address: string): EtcdClient {
  const channel = new GrpcChannel(address);
  cleanup.defer(() => channel.close());
  return new EtcdClient(channel);
}

async function list(path: string): Promise<{ names: string[]; version: string }> {
  const { status, body } = await server.call("GET", path);
  expect(status, body).toBe(200);
  const { items, metadata } = JSON.parse(body) as Named & { items: Named[] };
  return { names: items.map((item) => item.metadata.name), version: metadata.resourceVersion };
}

/** Retries as a controller does. A conflict means that an earlier attempt was applied. */
async function create(path: string, name: string): Promise<void> {
  const attempt = async () => (await server.call("POST", path, { metadata: { name } })).status;
  await expect.poll(attempt, PATIENTLY).toBeOneOf([201, 409]);
}

/** Returns the events up to that of the last name. It resumes at its last version, as an informer does. */
async function watchFrom(start: string): Promise<string[]> {
  const events: string[] = [];
  let version = start;
  for (let attempt = 0; attempt < WATCH_ATTEMPTS_MAX; attempt += 1) {
    const response = await server.open("GET", `${UNCACHED}?watch=1&resourceVersion=${version}`);
    for await (const line of splitLines(response)) {
      const { type, object } = JSON.parse(line.toString()) as { type?: string; object: Named };
      if (type === undefined || type === "ERROR") break;
      events.push(`${type} ${object.metadata.name}`);
      version = object.metadata.resourceVersion;
      if (object.metadata.name === NAMES.at(-1)) return events;
    }
    await pause(500);
  }
  return events;
}

async function createAll(names: readonly string[]): Promise<void> {
  for (const name of names) {
    await create(CACHED, name);
    await create(UNCACHED, name);
  }
}

/** `fault` resolves to an endpoint that has survived it. */
async function expectNothingLost(fault: () => Promise<string>): Promise<void> {
  const start = await list(UNCACHED);
  const watched = watchFrom(start.version);
  await createAll(NAMES.slice(0, 10));
  const [survivor] = await Promise.all([fault(), createAll(NAMES.slice(10, 20))]);
  await createAll(NAMES.slice(20));
  expect(await watched).toEqual(NAMES.map((name) => `ADDED ${name}`));
  const end = await list(UNCACHED);
  expect(end.names).toEqual(NAMES);
  const fromCache = `${CACHED}?resourceVersion=${end.version}&resourceVersionMatch=NotOlderThan`;
  await expect.poll(async () => (await list(CACHED)).names, PATIENTLY).toEqual(NAMES);
  await expect.poll(async () => (await list(fromCache)).names, PATIENTLY).toEqual(NAMES);

  const past = `${UNCACHED}?resourceVersion=${start.version}&resourceVersionMatch=Exact`;
  expect((await list(past)).names).toEqual([]);
  await clientAt(survivor).compact({ revision: BigInt(end.version) });
  expect((await server.call("GET", past)).status).toBe(410);
}

function kubectl(args: readonly string[], input: string): Promise<Outcome> {
  const program = ["kubectl", `--kubeconfig=${server.kubeconfig}`, `--cache-dir=${folder}/cache`];
  return runQuorate(args, { program, input });
}

describeWithTools(["kube-apiserver", "kubectl", "helm"], "kube-apiserver on Node members", () => {
  let members: readonly Member[];
  withApiServer(async () => {
    const cluster = await startQuorate({ members: 3 });
    cleanup.defer(() => cluster.stop());
    members = cluster.members;
    return cluster.addresses;
  });

  test("the chart passes strict validation, in a namespace with the restricted pod standard", async () => {
    const labels = { "pod-security.kubernetes.io/warn": "restricted" };
    const namespace = { metadata: { name: "apps", labels } };
    expect((await server.call("POST", "/api/v1/namespaces", namespace)).status).toBe(201);
    const strictly = [
      "--server-side",
      "--dry-run=server",
      "--validate=strict",
      "--warnings-as-errors",
    ];
    const validate = (manifests: string) =>
      kubectl(["apply", "--namespace=apps", ...strictly, "-f", "-"], manifests);
    const plain = helm(["template", "db"], []);
    const edge = ["edge.enabled=true", "tls.existingSecret=tls"];
    const mutualTls = ["tls.existingSecret=tls", "tls.clientCertAuth=true"];
    const bucket = ["backup.url=s3://backups/db", "backup.existingSecret=s3", "backup.caSecret=ca"];
    const claim = [
      "backup.url=file:///backups",
      "backup.existingClaim=backups",
      "antiAffinity=required",
    ];
    for (const values of [[], [...edge, ...bucket], [...mutualTls, ...claim]]) {
      const outcome = await validate(helm(["template", "db"], values));
      expect(outcome).toMatchObject({ code: 0, err: "" });
      expect(outcome.out.toString()).toContain("statefulset.apps/db-quorate");
    }
    const misspelled = await validate(plain.replace("readinessProbe:", "readynessProbe:"));
    expect(misspelled.err).toContain("readynessProbe");
    const asRoot = await validate(plain.replace("runAsUser: 1000", "runAsUser: 0"));
    expect(asRoot.err).toContain("would violate PodSecurity");
  });

  test("writes, a watch and a compaction go on through a killed leader", async () => {
    const clients = members.map(({ address }) => clientAt(address));
    await expectNothingLost(async () => {
      let position = -1;
      const findLeader = async (): Promise<number> => {
        const statuses = await Promise.all(clients.map((client) => client.status()));
        position = statuses.findIndex(({ leader, header }) => leader === header?.memberId);
        return position;
      };
      await expect.poll(findLeader).not.toBe(-1);
      await (members[position] as Member).kill();
      return (members.at(position - 1) as Member).address;
    });
  });
});

describeWithTools(["kube-apiserver"], "kube-apiserver on a serverless store", () => {
  let redeploy: () => Promise<string>;
  withApiServer(async () => {
    const variables = { ...PATIENT, QUORATE_VOTERS: "1" };
    const options = { peers: "durable", dataDir: folder, variables } as const;
    let edge = await startEvictable(options);
    cleanup.defer(() => edge.stop());
    const port = Number(new URL(edge.url ?? "").port);
    const { child, address } = await startGrpcProxy([`--edge=${edge.url}`]);
    cleanup.defer(() => child.stop());
    redeploy = async () => {
      await edge.stop();
      edge = await startEvictable({ ...options, port });
      return address;
    };
    return [address];
  });

  test("writes, a watch and a compaction go on through a deploy", () =>
    expectNothingLost(redeploy));
});
