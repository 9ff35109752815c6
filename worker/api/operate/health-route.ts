/** `GET /healthz` and etcd's `GET /health`: whether the store accepts reads and writes. */
import { RpcError } from "../../../shared/api/errors.ts";
import { pollWhile } from "../../../shared/base/time/poll.ts";
import { realTimer } from "../../../shared/base/time/real-time.ts";
import { reportFailure } from "../../../shared/transport/endpoint-health.ts";
import { EVERYTHING } from "../../auth/grant.ts";
import { problemResponse } from "../../http/problem.ts";
import { Upstream } from "../../upstream/upstream.ts";
import type { Exchange } from "../exchange.ts";
import { appProblemsOf, damagesOf, reportOf, survey } from "../voters/survey.ts";
import type { Members } from "../../upstream/members/members.ts";
import type { EdgeConfig } from "../../upstream/edge-config.ts";
import type { VoterRing } from "../../upstream/voters/voter-ring.ts";

interface Health {
  readonly available: boolean;
  readonly revision: number;
  readonly raftTerm: number;
  readonly alarms: readonly string[];
  readonly problems: readonly string[];
  /** Only for a serverless store. */
  readonly voters?: { readonly up: number; readonly total: number };
}

const STATUS_MILLISECONDS = 2000;

/** Callers without credentials share one check for this long, because each check wakes a sleeping store. */
const HEALTHY_MILLISECONDS = 60_000;
/** A store that has recovered must not look unhealthy for long. */
const UNHEALTHY_MILLISECONDS = 5000;
/** How a request waits for another's check. */
const POLL = { intervalMilliseconds: 50, schedule: realTimer };

type Finding = Health | RpcError;

interface SharedCheck {
  /** When the next check may start. */
  until: number;
  /** Undefined while the check is in flight, and if its request was stopped. */
  finding?: Finding;
}

/** The default store's latest check for callers without credentials. */
const sharedChecks = new WeakMap<Members, SharedCheck>();

const ALARM_PROBLEMS: Readonly<Record<string, string>> = {
  nospace: "the store is full and refuses writes (alarm NOSPACE): delete keys or raise the quota",
  norows:
    "the free plan's written rows of the day are used up: the store serves only reads until 00:00 UTC",
  corrupt: "the members' data differ and the store refuses requests (alarm CORRUPT)",
};

/** A store that has lost a minority of its voters still serves: it is healthy, and lists its problems. */
export async function health(exchange: Exchange): Promise<Response> {
  const { request, config, grant } = exchange;
  const listed = grant?.admin === true ? config.listed : undefined;
  // A silent member makes a probe slow, so monitors get only what the edge's calls have shown.
  if (new URL(request.url).searchParams.get("probe") === "true") await listed?.probe();
  let found: Health;
  try {
    found = await healthOf(exchange);
  } catch (error) {
    if (listed === undefined || !(error instanceof RpcError)) throw error;
    return problemResponse(error, { problems: listed.problems });
  }
  const { available, alarms, problems: ofStore, ...rest } = found;
  const problems = [...ofStore, ...(listed?.problems ?? [])];
  const healthy = available && alarms.length === 0;
  const all = [...alarms.map((alarm) => ALARM_PROBLEMS[alarm] ?? `alarm ${alarm}`), ...problems];
  return Response.json(
    { healthy, ...rest, ...(all.length > 0 && { problems: all }) },
    {
      status: healthy ? 200 : 503,
      headers: { "cache-control": "no-store", ...(healthy ? {} : { "retry-after": "1" }) },
    },
  );
}

/** As at a member, the caller may be a stranger. So it learns only etcd's short reason. */
export async function etcdHealth(exchange: Exchange): Promise<Response> {
  const { request, config, grant } = exchange;
  const callsObjects = config.settings.peers.length === 0;
  const finding = await (grant === undefined && callsObjects
    ? sharedCheck(exchange)
    : check(config));
  const reason = etcdReason(finding, new URL(request.url).searchParams);
  const isHealthy = reason === "";
  const init = { status: isHealthy ? 200 : 503, headers: { "cache-control": "no-store" } };
  return Response.json({ health: `${isHealthy}`, reason }, init);
}

async function check(config: EdgeConfig): Promise<Finding> {
  const upstream = new Upstream(config, EVERYTHING);
  try {
    return await healthOf({ config, upstream });
  } catch (error) {
    if (error instanceof RpcError) return error;
    throw error;
  } finally {
    upstream.close();
  }
}

/** Returns the finding of the isolate's latest check, or starts a check if that is too old. */
async function sharedCheck(exchange: Exchange, hasWaited = false): Promise<Finding> {
  const { config, waitUntil } = exchange;
  const latest = sharedChecks.get(config.members);
  if (latest !== undefined && Date.now() < latest.until) {
    await pollWhile(() => latest.finding === undefined && Date.now() < latest.until, POLL);
    if (latest.finding !== undefined) return latest.finding;
    // A check that was stopped says nothing about the store.
    if (!hasWaited) return sharedCheck(exchange, true);
    return new RpcError("deadlineExceeded", "the health check has timed out", {
      code: "unreachable",
    });
  }
  const finding = startSharedCheck(config);
  // Others wait for this check, so it must go on if its request is canceled.
  waitUntil?.(Promise.allSettled([finding]).then(() => undefined));
  return finding;
}

async function startSharedCheck(config: EdgeConfig): Promise<Finding> {
  const shared: SharedCheck = { until: Date.now() + config.settings.timeoutMilliseconds };
  sharedChecks.set(config.members, shared);
  shared.finding = await check(config);
  const isHealthy = etcdReason(shared.finding, new URLSearchParams()) === "";
  shared.until = Date.now() + (isHealthy ? HEALTHY_MILLISECONDS : UNHEALTHY_MILLISECONDS);
  return shared.finding;
}

function etcdReason(finding: Finding, query: URLSearchParams): string {
  if (finding instanceof RpcError) return `RANGE ERROR:${finding.status}`;
  const { available, alarms, voters } = finding;
  const names = alarms.map((alarm) => alarm.toUpperCase());
  const alarm = names.find((name) => !query.getAll("exclude").includes(name));
  if (alarm !== undefined) return `ALARM ${alarm}`;
  const servesStaleReads = query.get("serializable") === "true" && voters?.up !== 0;
  return available || servesStaleReads ? "" : "RAFT NO LEADER";
}

type Checked = Pick<Exchange, "config" | "upstream">;

function healthOf(checked: Checked): Promise<Health> {
  const { voters, settings } = checked.config;
  return voters === undefined
    ? healthOfMembers(checked)
    : healthOfVoters(voters, settings.timeoutMilliseconds);
}

async function healthOfMembers({ upstream, config }: Checked): Promise<Health> {
  const { members } = config;
  const timeoutMilliseconds = Math.min(STATUS_MILLISECONDS, config.settings.timeoutMilliseconds);
  const ask = () => upstream.call({ method: "status" }, { timeoutMilliseconds });
  let status = await ask();
  // A member without a leader may be partitioned from the others.
  for (let asked = 1; asked < members.count && status.leader === 0n; asked += 1) {
    reportFailure(members, members.current, "unfit");
    status = await ask();
  }
  const alarms = status.errors.flatMap(
    (text) => /alarm:(\w+)/.exec(text)?.[1]?.toLowerCase() ?? [],
  );
  const available = status.leader !== 0n;
  return {
    available,
    revision: status.header.revision,
    raftTerm: status.header.raftTerm,
    alarms: [...new Set(alarms)],
    problems: available ? [] : ["no member has a leader"],
  };
}

async function healthOfVoters(ring: VoterRing, milliseconds: number): Promise<Health> {
  const found = await survey(ring, milliseconds);
  const { available, problems, voters: members } = reportOf(ring.objects, found);
  const voters = members.filter(({ role }) => role !== "learner");
  const [newest] = found.seats
    .flatMap(({ status }) => (status.state === "up" ? [status] : []))
    .toSorted((a, b) => b.appliedIndex - a.appliedIndex);
  const { revision = 0, raftTerm = 0, alarms = [] } = newest ?? {};
  const up = voters.filter(({ state }) => state === "up").length;
  const isWhole = damagesOf(found, ring.objects.cluster).length === 0;
  return {
    available: available && isWhole,
    revision,
    raftTerm,
    alarms,
    problems: [...problems, ...appProblemsOf(found)],
    voters: { up, total: voters.length },
  };
}
