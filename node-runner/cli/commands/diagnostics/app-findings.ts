/** The app's health as findings of `doctor`. The store itself works, so none of them is more than a warning. */
import { RpcError } from "../../../../shared/api/errors.ts";
import { examineApp } from "../../../../shared/app-health/app-health.ts";
import type { AppHealth } from "../../../../shared/app-health/app-health.ts";
import type { QueueHealth, QueueSurvey } from "../../../../shared/app-health/queue-health.ts";
import type {
  CollectionHealth,
  RecordSurvey,
} from "../../../../shared/app-health/record-health.ts";
import { utf8 } from "../../../../shared/base/bytes.ts";
import { nameOf, shown } from "../../../../shared/base/key-name.ts";
import { UPKEEP_QUEUE } from "../../../../shared/sdk/client/functions/index-upkeep.ts";
import { isLinkMissing } from "../../../network/client/cluster-client.ts";
import type { ClusterClient } from "../../../network/client/cluster-client.ts";
import { storeOf, storeOn } from "../../../network/client/store-of.ts";
import { durationText } from "../../output/go-text.ts";
import { withClientAt } from "../../target/target.ts";
import type { Target } from "../../target/target.ts";
import type { ClusterReport, Finding } from "./doctor-checks.ts";

const ADVICE = {
  dead: "`quorate jobs dead QUEUE` groups them by error. Fix the cause, and then run `quorate jobs retry QUEUE`.",
  upkeep: `\`quorate jobs dead ${UPKEEP_QUEUE}\` says why. Correct that, and then run \`quorate collection repair PREFIX\`.`,
  worker: "Start a worker, or deploy the queue's handler.",
  records:
    "Roll back, or deploy a schema that accepts them, such as with a default for a new field. `quorate collection check --module=FILE` checks all records, also before a deploy.",
};

export async function appFindings(target: Target, cluster: ClusterReport): Promise<Finding[]> {
  // The cluster's own findings say why it serves no reads.
  if (cluster.problem !== undefined) return [];
  try {
    return findingsOfApp(await withClientAt(target, examine));
  } catch (error) {
    // The server is etcd, which has neither queues nor collections.
    if (isLinkMissing(error)) return [];
    if (!(error instanceof RpcError)) throw error;
    const text = `queues and records were not checked: ${printable(error.message)}`;
    return [{ level: "warning", text }];
  }
}

/** It prefers the link, because each page over gRPC counts the rest of its range. A Unix socket has no link. */
async function examine(client: ClusterClient): Promise<AppHealth> {
  const { caller } = await client.link();
  return examineApp(caller === undefined ? await storeOf(client) : storeOn({ caller }));
}

export function findingsOfApp({ jobs, records }: AppHealth): Finding[] {
  return [...recordFindings(records), ...queueFindings(jobs)];
}

function recordFindings({ collections, isComplete }: RecordSurvey): Finding[] {
  const warnings = collections.flatMap(collectionWarnings);
  const checked = collections.reduce((sum, each) => sum + each.checked, 0);
  if (warnings.length > 0 || checked === 0) return warnings;
  const which = isComplete ? "all records" : "a sample of the records";
  return [{ level: "ok", text: `the deployed code can read ${which} (${checked})` }];
}

function collectionWarnings(collection: CollectionHealth): Finding[] {
  const { name, checked, unreadable, example, isComplete } = collection;
  if (example === undefined) return [];
  const share = `${unreadable} of ${isComplete ? "" : "the first "}${checked} records`;
  const text = `the deployed code can't read ${share} of the collection "${name}"; in "${example.place}", ${example.reason}`;
  return [{ level: "warning", text: printable(text), advice: ADVICE.records }];
}

function queueFindings({ queues, isComplete }: QueueSurvey): Finding[] {
  const warnings = queues.flatMap(queueWarnings);
  if (warnings.length > 0 || queues.length === 0) return warnings;
  const extent = `${queues.length} checked${isComplete ? "" : ", and there may be more"}`;
  return [{ level: "ok", text: `no job queue has dead letters or lacks a worker (${extent})` }];
}

function queueWarnings(queue: QueueHealth): Finding[] {
  const { name, dead, hasMoreDead, isOrphaned, unattendedSeconds } = queue;
  const findings: Finding[] = [];
  const warn = (what: string, advice: string): void => {
    findings.push({ level: "warning", text: `the queue "${shown(name)}" has ${what}`, advice });
  };
  if (dead > 0) {
    const letters = `${hasMoreDead ? "at least " : ""}${dead} dead letter${dead === 1 ? "" : "s"}`;
    if (name === UPKEEP_QUEUE) warn(`${letters}: the upkeep of an index has failed`, ADVICE.upkeep);
    else warn(letters, ADVICE.dead);
  }
  if (unattendedSeconds !== undefined) {
    const waited = durationText(1000 * Math.round(unattendedSeconds));
    warn(`no worker, and a job has been due for ${waited}`, ADVICE.worker);
  } else if (isOrphaned) {
    warn("no worker, and its last one died during a job", ADVICE.worker);
  }
  return findings;
}

/** An app's users choose keys and values, whose control characters must not reach the terminal. */
function printable(text: string): string {
  return shown(nameOf(utf8(text)));
}
