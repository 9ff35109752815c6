/** Takes a run's samples: the gauges of each server process, and what the clients have seen. */
import { within } from "../../../shared/base/time/timers.ts";
import type { Deployment } from "./deployments/deployment.ts";
import type { LoadProcesses } from "./load/load-processes.ts";
import type { Gauges, RunRecord } from "./record.ts";

const PROBE_MILLISECONDS = 20_000;

function countsOf(texts: readonly string[]): Record<string, number> {
  const counts: Record<string, number> = {};
  for (const text of texts) counts[text] = (counts[text] ?? 0) + 1;
  return counts;
}

/** A process may be down during a fault. The verdicts fail if it has too few samples afterwards. */
async function probeAll({ probes }: Deployment): Promise<Record<string, Gauges>> {
  const processes: Record<string, Gauges> = {};
  for (const [name, probe] of Object.entries(probes)) {
    try {
      processes[name] = await within(probe(), { milliseconds: PROBE_MILLISECONDS });
    } catch (error) {
      console.log(`  no sample of ${name}: ${String(error)}`);
    }
  }
  return processes;
}

export async function takeSample(
  record: RunRecord,
  deployment: Deployment,
  load: LoadProcesses,
): Promise<void> {
  const connected = await load.connected();
  const before = await load.all("report");
  const processes = await probeAll(deployment);
  const reports = [...before, ...(await load.all("report"))];
  // A forced garbage collection stalls a server, so the calls that ended meanwhile are counted but not timed.
  const latencies = before.flatMap((report) => report.latencies).sort((a, b) => a - b);
  record.add({
    type: "sample",
    processes,
    connected,
    calls: reports.reduce((sum, report) => sum + report.latencies.length, 0),
    failures: countsOf(reports.flatMap((report) => report.failures)),
    p50Milliseconds: latencies[Math.floor(latencies.length * 0.5)],
    p99Milliseconds: latencies[Math.floor(latencies.length * 0.99)],
  });
  for (const [text, count] of Object.entries(
    countsOf(reports.flatMap((report) => report.violations)),
  )) {
    record.add({ type: "verdict", name: "clients", isOk: false, text: `${count} times, ${text}` });
  }
}
