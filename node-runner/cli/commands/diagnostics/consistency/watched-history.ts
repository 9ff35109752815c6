/**
 * Checks a history of some keys in a store that has other writers too. The linearizability checker expects to
 * know every revision. So a watch tells which revisions have changed these keys, and those are numbered from 2.
 */
import type { Watch, WatchEvent } from "../../../../../shared/sdk/client/store/watch.ts";
import type { ObservedEvent, ObservedKv, Operation } from "./history.ts";
import { checkLinearizable, describe, ownsRevision, type Verdict } from "./linearizability.ts";
import { observedKv } from "./register-workload.ts";

/** What a watch has delivered so far, and why it has ended if it has. */
export interface Watched {
  readonly events: ObservedEvent[];
  failure?: unknown;
}

export function follow(watch: Watch<string>): Watched {
  const watched: Watched = { events: [] };
  const read = async (): Promise<void> => {
    for await (const event of watch) watched.events.push(observedEvent(event));
  };
  read().catch((error: unknown) => {
    watched.failure = error;
  });
  return watched;
}

function observedEvent(event: WatchEvent<string>): ObservedEvent {
  if (event.type === "put") return { type: "put", kv: observedKv(event.entry) };
  const { key, revision: modRevision } = event;
  const kv = { key, modRevision, value: "", createRevision: 0, version: 0, lease: 0n };
  return { type: "delete", kv };
}

/** `events` are all changes of the keys, from before the first one until after the last response. */
export function checkWatchedHistory(
  operations: readonly Operation[],
  events: readonly ObservedEvent[],
): Verdict {
  const watched = events.map(({ kv }) => kv.modRevision);
  const late = watched.find((revision, position) => revision < (watched[position - 1] ?? 0));
  if (late !== undefined) return { ok: false, reason: `the watch went back to revision ${late}` };
  const revisions = new Set(watched);
  for (const operation of operations) {
    const { outcome: answer } = operation;
    if (typeof answer !== "object" || !ownsRevision({ operation, answer })) continue;
    if (revisions.has(answer.revision)) continue;
    const reason = `${describe(operation)} was acknowledged, but the watch has no such change`;
    return { ok: false, reason };
  }
  const numberOf = numbering([...revisions]);
  const byRevision = new Map<number, ObservedEvent[]>();
  for (const { type, kv: original } of events) {
    const kv = renumberedKv(original, numberOf);
    byRevision.set(kv.modRevision, [...(byRevision.get(kv.modRevision) ?? []), { type, kv }]);
  }
  const renumbered = operations.map((operation) => renumberedOperation(operation, numberOf));
  const verdict = checkLinearizable(renumbered, { events: byRevision });
  if (verdict.ok || verdict.isUndecided === true) return verdict;
  const note = `revisions count only these keys' changes, of which number 2 is the store's ${watched[0]}`;
  return watched.length === 0 ? verdict : { ok: false, reason: `${verdict.reason} (${note})` };
}

type Numbering = (revision: number) => number;

/** Any other revision gets the number of the last change before it. Revision 0 means "absent", and stays. */
function numbering(ascending: readonly number[]): Numbering {
  return (revision) => {
    let [low, high] = [0, ascending.length];
    while (low < high) {
      const middle = (low + high) >> 1;
      if ((ascending[middle] as number) <= revision) low = middle + 1;
      else high = middle;
    }
    return revision === 0 ? 0 : 1 + low;
  };
}

function renumberedKv(kv: ObservedKv, numberOf: Numbering): ObservedKv {
  const { createRevision, modRevision } = kv;
  return { ...kv, createRevision: numberOf(createRevision), modRevision: numberOf(modRevision) };
}

function renumberedOperation(operation: Operation, numberOf: Numbering): Operation {
  let { request, outcome } = operation;
  if (request.kind === "swap") request = { ...request, expected: numberOf(request.expected) };
  if (typeof outcome === "object") {
    const kvs = outcome.kvs?.map((kv) => renumberedKv(kv, numberOf));
    outcome = { ...outcome, revision: numberOf(outcome.revision), ...(kvs && { kvs }) };
  }
  return { ...operation, request, outcome };
}
