/**
 * `doctor`: examines every member for common faults (`doctor-checks.ts`), and then the app (`app-findings.ts`).
 * It says what to do about each fault. It changes nothing. Exit code 1 means that something needs attention now.
 */
import { RpcError } from "../../../../shared/api/errors.ts";
import { EMPTY } from "../../../../shared/base/bytes.ts";
import { requestJson } from "../../../network/client/cluster-client.ts";
import type { ClusterClient } from "../../../network/client/cluster-client.ts";
import { readMetrics } from "../../../network/client/member-metrics.ts";
import { listQuotas } from "../../../network/client/quota-usage.ts";
import { EXIT } from "../../command.ts";
import type { Action, ParsedArgs } from "../../command.ts";
import { appFindings } from "./app-findings.ts";
import { areTwins, certificateFinding, findingsOf, storageProblem } from "./doctor-checks.ts";
import type { ClusterReport, Finding, MemberReport } from "./doctor-checks.ts";
import { jsonText } from "../../output/go-text.ts";
import { formatOf, show } from "../../output/show.ts";
import { targetOf, withClientAt } from "../../target/target.ts";
import type { Address, Target } from "../../target/target.ts";
import { isServerless, tryReadVoters } from "../cluster/voters.ts";
import { spaceFindings } from "./space-finding.ts";

/** The member has already let one request time out, so the second gets less. */
const HEALTH_MILLISECONDS = 2000;
const LABELS = { ok: "ok     ", warning: "warning", problem: "PROBLEM" };

export const doctor: Action = async (parsed, output) => {
  formatOf(parsed);
  const report = await examineCluster(await targetOf(parsed));
  const findings = [...findingsOf(report), ...(await clientCertificate(parsed))];
  findings.push(...(await spaceFindings(await targetOf(parsed), report)));
  findings.push(...(await appFindings(await targetOf(parsed), report)));
  show(parsed, output, {
    simple: () =>
      findings
        .map(({ level, text, advice }) => {
          return `${LABELS[level]}  ${text}\n${advice === undefined ? "" : `         -> ${advice}\n`}`;
        })
        .join(""),
    json: () => `${jsonText(findings)}\n`,
  });
  return findings.some(({ level }) => level === "problem") ? EXIT.failed : EXIT.done;
};

interface Examined {
  readonly address: Address;
  readonly report: MemberReport;
}

async function examineCluster(target: Target): Promise<ClusterReport> {
  const cluster = await withClientAt(target, async (client) => {
    // Any member serves this list, even without a leader.
    const list = await client.call("memberList", { linearizable: false }).catch(problemOf);
    if ("problem" in list) return { members: [], alarms: [], ...list };
    const { members } = list;
    // Members before cluster version 6 have no quotas, and a caller may lack the permission.
    const listed = await listQuotas(client, EMPTY, { serializable: true }).catch(problemOf);
    const quotas = "problem" in listed ? [] : listed;
    return { members, quotas, alarms: [], ...(await client.call("alarm", {}).catch(problemOf)) };
  });
  const listed = cluster.members.flatMap((member) => target.addressesOf(member).slice(0, 1));
  const named = target.isEdge && listed.length > 0 ? [] : target.endpoints;
  const [members, endpoints] = await Promise.all([
    Promise.all(listed.map(examine)),
    Promise.all(named.map(examine)),
  ]);
  const all = listed.length === 0 ? endpoints : [...members, ...outsiders(members, endpoints)];
  // A store that has lost its only voter lists no members, but the edge still reports on it.
  const voters = target.isEdge ? await withClientAt(target, tryReadVoters) : undefined;
  const hasVoters = voters !== undefined || isServerless(cluster.members);
  const mode = hasVoters ? "serverless" : target.isEdge ? "edge" : "members";
  const edgeProblems = mode === "edge" ? await withClientAt(target, edgeProblemsOf) : [];
  return {
    ...cluster,
    mode,
    voters,
    edgeProblems,
    reports: await withHashes(all),
    now: new Date(),
  };
}

function problemOf(error: unknown): { readonly problem: string } {
  if (!(error instanceof RpcError)) throw error;
  return { problem: error.message };
}

/** The endpoints that respond but aren't the listed members, such as one that a restore left out. */
function outsiders(members: readonly Examined[], endpoints: readonly Examined[]): Examined[] {
  const idOf = ({ report: { status } }: Examined) =>
    status?.header && `${status.header.cluster_id} ${status.header.member_id}`;
  const known = new Set(members.map(idOf));
  const hasTwin = ({ report }: Examined) => members.some((each) => areTwins(each.report, report));
  return endpoints.filter((each) => {
    return idOf(each) !== undefined && (!known.has(idOf(each)) || hasTwin(each));
  });
}

async function examine(address: Address): Promise<Examined> {
  const report = await withClientAt(address, async (client) => {
    const start = performance.now();
    const status = await client.call("status", {});
    const milliseconds = performance.now() - start;
    const [metrics, release] = await Promise.all([readMetrics(client), releaseOf(client)]);
    return { status, milliseconds, metrics, release };
  }).catch(problemOf);
  const health = "problem" in report ? await withClientAt(address, healthOf) : undefined;
  return { address, report: { endpoint: address.name, ...report, health } };
}

/** A member under repair accepts no gRPC connection, so that clients go elsewhere. `/health` says why. */
async function healthOf(client: ClusterClient): Promise<string | undefined> {
  const json = await requestJson(client, {
    method: "GET",
    path: "/health?serializable=true",
    timeoutMilliseconds: HEALTH_MILLISECONDS,
    acceptsAnyStatus: true,
    isProbe: true,
  }).catch(problemOf);
  const { reason } = (json ?? {}) as { readonly reason?: unknown };
  return typeof reason === "string" ? reason : undefined;
}

/** Has the edge ask each of its listed members, which needs no leader. */
async function edgeProblemsOf(client: ClusterClient): Promise<readonly string[]> {
  const request = { method: "GET", path: "/healthz?probe=true", acceptsAnyStatus: true } as const;
  const json = await requestJson(client, request).catch(problemOf);
  const { problems = [] } = (json ?? {}) as { readonly problems?: readonly string[] };
  // These begin with their member's URL. The others, such as alarms, have checks of their own.
  return problems.filter((problem) => /^\w+:\/\//.test(problem));
}

/** Status reports etcd's API version, which is the same in all releases of Quorate. */
async function releaseOf(client: ClusterClient): Promise<string | undefined> {
  const json = await requestJson(client, { method: "GET", path: "/version" }).catch(problemOf);
  const { quorate } = (json ?? {}) as { readonly quorate?: unknown };
  return typeof quorate === "string" ? quorate : undefined;
}

/** Has the voters hash their history, up to the newest revision that all of them have. */
async function withHashes(all: readonly Examined[]): Promise<MemberReport[]> {
  const voters = all.filter(
    ({ report }) => report.status?.isLearner === false && storageProblem(report) === undefined,
  );
  if (voters.length < 2) return all.map(({ report }) => report);
  const revision = voters
    .map(({ report }) => report.status?.header?.revision ?? 0n)
    .reduce((least, each) => (each < least ? each : least));
  const hashOf = (client: ClusterClient) =>
    client.call("hashKv", { revision }).catch((error: unknown) => {
      // That revision is compacted. The current one can be compared if no write comes in between.
      if (!(error instanceof RpcError) || error.status !== "outOfRange") throw error;
      return client.call("hashKv", {});
    });
  return Promise.all(
    all.map(async (each) => {
      if (!voters.includes(each)) return each.report;
      const hash = await withClientAt(each.address, hashOf).catch(problemOf);
      // The hash reads every row, so it may be what makes the member find its damage.
      const { report } = "problem" in hash ? await examine(each.address) : each;
      const statusAfter = await withClientAt(each.address, (client) =>
        client.call("status", {}),
      ).catch(problemOf);
      const before = each.report.status;
      const isAtRest =
        !("problem" in statusAfter) &&
        statusAfter.raftAppliedIndex === before?.raftAppliedIndex &&
        statusAfter.header?.revision === before.header?.revision;
      return { ...report, hash, isAtRest };
    }),
  );
}

/** Checks the certificate of `--cert`. */
async function clientCertificate(parsed: ParsedArgs): Promise<Finding[]> {
  const path = parsed.text("cert");
  if (path === "") return [];
  const { X509Certificate } = await import("node:crypto");
  const { readPem } = await import("../../../network/tls/pem-file.ts");
  const pem = readPem({ flag: "--cert", path, kind: "certificate" });
  const end = new Date(new X509Certificate(pem).validTo);
  return [certificateFinding(`the certificate ${path}`, end, new Date())];
}
