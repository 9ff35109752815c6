/** The edge before three Node members, as docs/edge/production.md sets them up: with TLS, users and a backup. */
import { randomUUID } from "node:crypto";
import { existsSync, globSync, truncateSync } from "node:fs";
import { join, resolve } from "node:path";
import { pathToFileURL } from "node:url";
import type { CertificateAuthority } from "../../../support/processes/certificates.ts";
import { startQuorate, type Member } from "../../../support/processes/cluster.ts";
import { eventually } from "../../../support/processes/eventually.ts";
import { freePorts } from "../../../support/processes/ports.ts";
import { httpsUrlsOf } from "../../../support/processes/secured-cluster.ts";
import { makeTempDir } from "../../../support/processes/temp-dir.ts";
import { programOf, runPacked } from "../packed.ts";
import type { Gauges } from "../record.ts";
import { JWT_KEYS, retentionOf, SECRETS } from "./deployment.ts";
import type { Deployment, Fault, Setting } from "./deployment.ts";
import { fetchText, heapAfter, processGauges, storeGauges } from "./gauges.ts";
import { SoakedWorker } from "./soaked-worker.ts";

const MEMBERS = 3;
/** A client takes up to four descriptors of its edge, and more while it reconnects. */
const CLIENTS_PER_WORKER = 2500;
const CUT_DATABASE_BYTES = 16 * 1024;
/** A refill copies the whole store from a busy leader, so it takes far longer than a start. */
const REFILL_MILLISECONDS_MAX = 600_000;
const PASSWORD = randomUUID();

async function tlsFlags(ca: CertificateAuthority): Promise<string[]> {
  const { cert, key } = await ca.issue("member", ["127.0.0.1"]);
  return [
    `--cert-file=${cert}`,
    `--key-file=${key}`,
    `--peer-cert-file=${cert}`,
    `--peer-key-file=${key}`,
    `--peer-trusted-ca-file=${ca.caFile}`,
    "--peer-client-cert-auth",
  ];
}

/** Returns the edge's variables. Its user has the role `root`, because it serves many tenants. */
async function enableUsers(
  project: string,
  flags: readonly string[],
): Promise<Record<string, string>> {
  const how = { env: { ETCDCTL_TOKEN: SECRETS.QUORATE_SECRET }, input: `${PASSWORD}\n` };
  const run = (command: string): Promise<string> =>
    runPacked(project, [...command.split(" "), ...flags], how);
  const { header } = JSON.parse(await run("member list --hex -w json")) as {
    header: { cluster_id: string };
  };
  for (const user of ["root", "edge"]) {
    await run(`user add ${user} --interactive=false`);
    await run(`user grant-role ${user} root`);
  }
  await run("auth enable");
  return {
    QUORATE_CLUSTER_ID: header.cluster_id,
    QUORATE_USER: "edge",
    QUORATE_PASSWORD: PASSWORD,
  };
}

async function gaugesOf(member: Member, metricsUrl: string): Promise<Gauges> {
  const metrics = await fetchText(`${metricsUrl}/metrics`);
  // The executable replaces itself with a tuned Node, whose inspector is the last one in the log.
  const listening = [...member.child.log.matchAll(/listening on ws:\/\/127\.0\.0\.1:(\d+)/g)].at(
    -1,
  );
  const where = { port: Number(listening?.[1]), isolate: "" };
  const heapBytes = await heapAfter(
    (inspector) => inspector.ask("Runtime.evaluate", { expression: "gc()" }),
    where,
  );
  return { heapBytes, ...processGauges(member.child.pid), ...storeGauges(metrics) };
}

async function restart(member: Member): Promise<void> {
  await member.stop();
  await member.start();
}

async function damage(member: Member): Promise<void> {
  await member.kill();
  for (const file of globSync(`${member.dataDir}/member/db/*/data.mdb`))
    truncateSync(file, CUT_DATABASE_BYTES);
  // Some damage ends the process, which a supervisor then starts again.
  await eventually("the damaged member serves", async () => {
    await member.launch();
    await member.ready(REFILL_MILLISECONDS_MAX);
  });
  if (!existsSync(join(member.dataDir, "member/damaged")))
    throw new Error("the member found no damage");
}

/**
 * A socket stays with the member to which it has failed over. The last restarts send the sockets back to the first
 * member. Otherwise they would return one by one, and that member's memory would rise with them in the calm half.
 */
function faultsOf(members: readonly Member[], workers: readonly SoakedWorker[]): Fault[] {
  const first = members[0] as Member;
  const deployAll = async (): Promise<void> => {
    for (const worker of workers) await worker.deploy();
  };
  return [
    { name: "deploy", inject: deployAll },
    { name: `damage ${first.name}`, inject: () => damage(first) },
    ...members.map((member) => ({ name: `restart ${member.name}`, inject: () => restart(member) })),
  ];
}

/** If `isDirect`, the clients connect to the members with the secret, so there are no users, and one edge is enough. */
export async function deploy(setting: Setting, isDirect = false): Promise<Deployment> {
  const { project, size, stack, out, ca } = setting;
  const tls = await tlsFlags(ca);
  const backupUrl = pathToFileURL(makeTempDir("soak-backup")).href;
  const metricsUrls = (await freePorts(MEMBERS)).map((port) => `http://127.0.0.1:${port}`);
  const cluster = await startQuorate({
    program: programOf(project, ["--expose-gc", "--inspect=127.0.0.1:0"]),
    members: MEMBERS,
    tls: ["client", "peer"],
    env: SECRETS,
    flags: (index) => [
      ...tls,
      "--require-secret",
      "--leader-follows-writes",
      `--auto-compaction-retention=${retentionOf(size)}`,
      `--backup-url=${backupUrl}`,
      `--listen-metrics-urls=${metricsUrls[index]}`,
      `--log-outputs=stderr,${resolve(out, `m${index + 1}.log`)}`,
    ],
  });
  stack.defer(() => cluster.stop());
  const urls = httpsUrlsOf(cluster);
  const flags = [`--endpoints=${urls.join(",")}`, `--cacert=${ca.caFile}`];
  const variables = isDirect ? {} : await enableUsers(project, flags);

  const workers: SoakedWorker[] = [];
  while (workers.length < (isDirect ? 1 : size.clients / CLIENTS_PER_WORKER)) {
    const first = workers.length % MEMBERS;
    const peers = [...urls.slice(first), ...urls.slice(0, first)];
    workers.push(
      await SoakedWorker.start(setting, { ...variables, QUORATE_PEERS: peers.join(",") }),
    );
  }

  const probes: Record<string, () => Promise<Gauges>> = {};
  for (const [index, member] of cluster.members.entries()) {
    probes[member.name] = () => gaugesOf(member, metricsUrls[index] as string);
  }
  for (const [index, worker] of workers.entries())
    probes[`edge${index + 1}`] = () => worker.gauges();
  const token = SECRETS.QUORATE_SECRET;
  const env = {
    QUORATE_BACKUP_KEY: SECRETS.QUORATE_BACKUP_KEY,
    ...(isDirect ? { ETCDCTL_TOKEN: token } : { ETCDCTL_USER: `root:${PASSWORD}` }),
  };
  return {
    target: {
      api: "quorate",
      addresses: workers.map(({ url }) => url),
      ...(isDirect && { members: { endpoints: urls, token } }),
      project,
      jwtKeys: JWT_KEYS,
    },
    probes,
    faults: faultsOf(cluster.members, workers),
    backup: { url: backupUrl, access: { flags, env } },
  };
}
