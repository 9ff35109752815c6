/** Samples the cluster while the page is visible, for the health indicator, the overview and the Cluster view. */
import { useMemo } from "preact/hooks";
import type { VotersReport } from "../../../api/voters.ts";
import { QueueMonitor } from "../../../app-health/queue-health.ts";
import type { QueueHealth } from "../../../app-health/queue-health.ts";
import { surveyRecords } from "../../../app-health/record-health.ts";
import type { Member } from "../../../sdk/client/index.ts";
import { isOutage } from "../../../transport/signals.ts";
import { findProblems } from "./cluster-state.ts";
import type { ClusterState, Finding, Progress } from "./cluster-state.ts";
import { formatId } from "../ui/format.ts";
import { useLoaded } from "../ui/hooks.ts";
import { keyReader } from "../keys/key-facts.ts";
import { findQueueProblems, findRecordProblems } from "./app-findings.ts";
import { parseScrape } from "./scrape.ts";
import type { Scrape } from "./scrape.ts";
import { isForbidden, problemText } from "../session/session.ts";
import type { ConsoleSession } from "../session/session.ts";
import { Timeline } from "./timeline.ts";
import type { Point } from "./timeline.ts";

/** The sampling interval while a view shows the samples, and otherwise. */
const WATCHED_MILLISECONDS = 2000;
const UNWATCHED_MILLISECONDS = 5000;
/** A report calls every voter and confirms a read with each, so it is requested less often. */
const REPORT_FACTOR = 3;
const QUEUES_MILLISECONDS = 10_000;
/** The store decodes hundreds of records for a survey. */
const RECORDS_MILLISECONDS = 120_000;

export interface Monitored {
  /** The latest sample; undefined until there is one. */
  readonly cluster: ClusterState | undefined;
  /** Undefined unless the store is serverless. */
  readonly report: VotersReport | undefined;
  /** The first job queues; undefined until they were looked for. */
  readonly queues: readonly QueueHealth[] | undefined;
  readonly points: readonly Point[];
  /** Why the latest attempt to sample failed. */
  readonly error: unknown;
  /** Whether the user may not read the status, as with a token for other stores. */
  readonly isDenied: boolean;
  readonly findings: readonly Finding[];
}

export function useMonitor(session: ConsoleSession, isWatched: boolean): Monitored {
  const monitor = useMemo(() => new Monitor(session), [session]);
  const every = isWatched ? WATCHED_MILLISECONDS : UNWATCHED_MILLISECONDS;
  const { value: cluster, error } = useLoaded(() => monitor.sample(), [monitor, every], every);
  // Loaded separately: a voter that doesn't respond delays this, and it works when no voter serves.
  const { value: report } = useLoaded(
    () => session.voters(),
    [session, every],
    REPORT_FACTOR * every,
  );
  const { value: jobs } = useLoaded(
    (signal) => monitor.queues.survey(keyReader(session, signal), session.claims.readable),
    [monitor, isWatched],
    QUEUES_MILLISECONDS,
  );
  const queues = jobs?.queues;
  const { value: records, error: unchecked } = useLoaded(
    () => surveyRecords(session.store),
    [session],
    RECORDS_MILLISECONDS,
  );
  const isDenied = isForbidden(error);
  const texts = [
    ...(error === undefined || isDenied ? [] : [problemText(error, "read the cluster's state")]),
    ...(report?.problems ?? []),
  ];
  const findings =
    cluster === undefined || error !== undefined
      ? texts.map((text): Finding => ({ tone: "bad", text }))
      : [
          ...findProblems(cluster, report),
          ...findRecordProblems(records?.collections ?? []),
          ...uncheckedRecords(unchecked),
          ...findQueueProblems(queues ?? []),
        ];
  return { cluster, report, queues, points: monitor.timeline.points, error, isDenied, findings };
}

/** An outage has findings of its own, which end with it. */
function uncheckedRecords(error: unknown): Finding[] {
  if (error === undefined || isOutage(error)) return [];
  return [{ tone: "warn", text: problemText(error, "check the records") }];
}

class Monitor {
  readonly timeline = new Timeline();
  readonly queues: QueueMonitor;
  readonly #session: ConsoleSession;
  #mayListMembers = true;
  #lastMembers: readonly Member[] | undefined;
  /** A member serves only its own metrics, whichever member is asked for. */
  #isAtMember = false;
  #inFlight: Promise<ClusterState> | undefined;

  constructor(session: ConsoleSession) {
    this.#session = session;
    this.queues = new QueueMonitor(session.store);
  }

  /** Overlapping calls share one sample, so that the points stay in order. */
  sample(): Promise<ClusterState> {
    return (this.#inFlight ??= this.#sample().finally(() => (this.#inFlight = undefined)));
  }

  async #sample(): Promise<ClusterState> {
    const session = this.#session;
    const asked = performance.now();
    const status = await session.status();
    const time = Date.now();
    const responded = performance.now();
    const members = await this.#members();
    // The member list is a linearizable read, so it includes the round trip to a quorum.
    const roundTrip = members === undefined ? responded - asked : performance.now() - responded;
    const [progress, scrapes] = await Promise.all([
      members && this.#progress(),
      this.#scrape(members ?? []),
    ]);
    const state = { status, members, progress, scrapes };
    this.timeline.add(time, state, session.hasLeader ? roundTrip : undefined);
    return state;
  }

  /** If only this call fails, as during an election, the last list stays. */
  async #members(): Promise<readonly Member[] | undefined> {
    try {
      if (this.#mayListMembers) this.#lastMembers = await this.#session.members();
    } catch (error) {
      if (isForbidden(error)) this.#mayListMembers = false;
      else if (this.#lastMembers === undefined) throw error;
    }
    return this.#lastMembers;
  }

  async #progress(): Promise<Progress | undefined> {
    const response = await this.#session.get("/quorate/progress");
    return response?.ok === true ? (JSON.parse(response.text) as Progress) : undefined;
  }

  async #scrape(members: readonly Member[]): Promise<Scrape[]> {
    const scrapes = new Map<string, Scrape>();
    const ids = members.slice(0, this.#isAtMember ? 1 : undefined).map(({ id }) => formatId(id));
    await Promise.all(
      ids.map(async (id) => {
        const response = await this.#session.get(`/metrics?member=${id}`);
        const scrape = response?.ok === true ? parseScrape(response.text) : undefined;
        if (scrape === undefined) return;
        if (scrape.member !== id) this.#isAtMember = true;
        scrapes.set(scrape.member, scrape);
      }),
    );
    return [...scrapes.values()];
  }
}
