/** The app's health as findings of the overview, each with a link to its details. */
import type { QueueHealth } from "../../../app-health/queue-health.ts";
import type { CollectionHealth } from "../../../app-health/record-health.ts";
import { addressOfText, shown, toAddress } from "../key-name.ts";
import { formatCount, formatDuration, plural } from "../ui/format.ts";
import type { Finding } from "./cluster-state.ts";

/** The queues that get findings of their own. */
const FINDINGS_MAX = 3;

export function findRecordProblems(collections: readonly CollectionHealth[]): Finding[] {
  return collections.flatMap(({ name, checked, unreadable, example, isComplete }): Finding[] => {
    if (example === undefined) return [];
    const sample = `${isComplete ? "" : "the first "}${plural(checked, "record")}`;
    const text = `The deployed code can't read ${formatCount(unreadable)} of ${sample} of the collection ${name}. Roll back, or deploy a schema that accepts them.`;
    return [{ tone: "warn", text, href: `#/collections/${addressOfText(example.place)}` }];
  });
}

export function findQueueProblems(queues: readonly QueueHealth[]): Finding[] {
  const troubled = queues.filter((each) => each.dead > 0 || each.unattendedSeconds !== undefined);
  const findings = troubled.slice(0, FINDINGS_MAX).flatMap(problemsOfQueue);
  const others = troubled.length - FINDINGS_MAX;
  if (others <= 0) return findings;
  const text = `Dead letters or jobs without a worker are in ${plural(others, "more queue")}.`;
  return [...findings, { tone: "warn", text, href: "#/queues" }];
}

function problemsOfQueue({ name, dead, hasMoreDead, unattendedSeconds }: QueueHealth): Finding[] {
  const queue = `The queue ${shown(name)}`;
  const letters = `${hasMoreDead ? "at least " : ""}${plural(dead, "dead letter")}`;
  const texts = [
    unattendedSeconds !== undefined &&
      `${queue} has no worker, and a job has been due for ${formatDuration(unattendedSeconds)}. Start a worker, or deploy the queue's handler.`,
    dead > 0 && `${queue} has ${letters} to retry or delete.`,
  ];
  const href = `#/queues/${toAddress(name)}`;
  return texts.flatMap((text): Finding[] => (text === false ? [] : [{ tone: "warn", text, href }]));
}
