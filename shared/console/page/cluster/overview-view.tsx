/** The Overview: health at a glance, live charts, and summaries of the members, queues and quotas. */
import type { ComponentChildren, JSX } from "preact";
import { Chart } from "./chart.tsx";
import type { Series } from "./chart.tsx";
import { BACKUP_LAG_SECONDS_MAX, backupLagSeconds, memberRows } from "./cluster-state.ts";
import type { ClusterState } from "./cluster-state.ts";
import { MemberState } from "./cluster-view.tsx";
import { Card, Usage, View } from "../ui/elements.tsx";
import { formatCount, formatDuration, formatLatency, formatPercent } from "../ui/format.ts";
import { formatRate, formatSize } from "../ui/format.ts";
import { Health } from "./health.tsx";
import type { Monitored } from "./monitor.ts";
import { QueuesSummary } from "../queues/queues-view.tsx";
import { QuotasSummary } from "../quotas/quotas-view.tsx";
import type { ConsoleSession } from "../session/session.ts";

const REQUESTS: readonly Series[] = [
  { field: "writes", label: "Writes" },
  { field: "reads", label: "Reads" },
];
const LATENCY: readonly Series[] = [
  { field: "roundTrip", label: "Round trip" },
  { field: "median", label: "Server p50" },
  { field: "p99", label: "Server p99" },
];
const SIZE: readonly Series[] = [
  { field: "bytesInUse", label: "In use" },
  { field: "bytesAllocated", label: "Allocated" },
];

interface OverviewProps {
  readonly session: ConsoleSession;
  readonly monitored: Monitored;
}

export function OverviewView({ session, monitored }: OverviewProps): JSX.Element {
  const { cluster, report, points } = monitored;
  if (cluster === undefined) {
    return (
      <View title="Overview">
        <Health monitored={monitored} />
      </View>
    );
  }
  const members = memberRows(cluster, report);
  const scraped = members.filter(({ id }) => cluster.scrapes.some(({ member }) => member === id));
  const isPartial = scraped.length > 0 && scraped.length < members.length;
  const where = isPartial ? `at ${scraped.map(({ name }) => name).join(", ")}` : undefined;
  return (
    <View title="Overview">
      <Health monitored={monitored} />
      <Figures cluster={cluster} where={where} />
      <div class="cards">
        <Chart
          title="Requests"
          note={where === undefined ? "all members" : `all writes, and reads ${where}`}
          points={points}
          series={REQUESTS}
          format={formatRate}
        />
        <Chart
          title="Latency"
          note="round trip from this browser"
          points={points}
          series={LATENCY}
          format={formatLatency}
        />
        <Chart
          title="Size"
          note="keys and their history"
          points={points}
          series={SIZE}
          format={formatSize}
          isBinary
        />
      </div>
      <div class="cards">
        {members.length > 0 && (
          <Card title="Members" href="#/cluster">
            <ul class="summary">
              {members.map((member) => (
                <li key={member.id}>
                  <span class="name">{member.name}</span>
                  <span class="hint">{member.role}</span>
                  <MemberState member={member} />
                </li>
              ))}
            </ul>
          </Card>
        )}
        <QueuesSummary session={session} found={monitored.queues} />
        <QuotasSummary session={session} />
      </div>
    </View>
  );
}

interface FiguresProps {
  readonly cluster: ClusterState;
  /** Names the members whose metrics are known, unless all are. */
  readonly where: string | undefined;
}

function Figures({ cluster, where }: FiguresProps): JSX.Element {
  const { status, scrapes } = cluster;
  const share = status.dbSizeInUse / status.dbSizeQuota;
  const lag = backupLagSeconds(cluster);
  const watchers = scrapes.reduce((sum, scrape) => sum + scrape.watchers, 0);
  const rows = scrapes.flatMap((scrape) => scrape.rows ?? []);
  const counted = formatDuration(Math.max(0, ...rows.map(({ seconds }) => seconds)));
  return (
    <dl class="card figures">
      {scrapes[0] !== undefined && <Figure label="Keys">{formatCount(scrapes[0].keys)}</Figure>}
      <Figure label="Revision">{formatCount(status.header.revision)}</Figure>
      {scrapes.length > 0 && (
        <Figure label={`Watchers ${where ?? ""}`}>{formatCount(watchers)}</Figure>
      )}
      <Figure label="Space">
        {formatPercent(share)} <small>of {formatSize(status.dbSizeQuota)}</small>
        <Usage share={share} label="Space used of the quota" />
      </Figure>
      {rows.length > 0 &&
        (["read", "written"] as const).map((kind) => (
          <Figure key={kind} label={`Billed rows ${kind}`}>
            {formatCount(rows.reduce((sum, each) => sum + each[kind], 0))}{" "}
            <small>in {counted}</small>
          </Figure>
        ))}
      {lag !== undefined && (
        <Figure label="Backup lag">
          <span class={lag > BACKUP_LAG_SECONDS_MAX ? "warn" : ""}>{formatDuration(lag)}</span>
        </Figure>
      )}
    </dl>
  );
}

function Figure(props: {
  readonly label: string;
  readonly children: ComponentChildren;
}): JSX.Element {
  return (
    <div>
      <dt>{props.label}</dt>
      <dd>{props.children}</dd>
    </div>
  );
}
