/**
 * The state transitions of an outbox: how a new write depends on earlier ones, and how a write's
 * outcome affects later ones. Each function edits a draft of the ledger, and may be run again on a
 * newer one.
 */
import { RpcError } from "../../../api/errors.ts";
import { rangesMeet } from "../../../auth/key-ranges.ts";
import { EMPTY } from "../../../base/bytes.ts";
import type { KeyRange, KeyValue } from "../../../base/key-value.ts";
import { KeySpace } from "../../client/data/keys.ts";
import type { Key, Selector } from "../../client/data/keys.ts";
import { key as keyIs } from "../../client/data/operations.ts";
import type { Condition } from "../../client/data/operations.ts";
import { hasEnded, isNamedBy, newPosition, randomId } from "./outbox-ledger.ts";
import type { LedgerDraft, KeptWrite, Position, Reason } from "./outbox-ledger.ts";
import { WRITES_MAX, BYTES_MAX, TXN_OPS, ENDED_MAX, BATCH_BYTES } from "./outbox-limits.ts";

/** A write as the app submits it. */
export interface NewWrite extends Pick<KeptWrite, "id" | "if" | "do" | "bytes" | "traceparent"> {
  /** The revision that the key of a single-key write must still have; 0 if it must not exist. */
  readonly ifRevision?: number | undefined;
  /** The ID of an earlier write whose keys must be unchanged since. */
  readonly after?: string | undefined;
}

/** The outcome of a write. `mark` is the marker's value afterwards. */
export type Verdict = { readonly mark: string } & (
  | { readonly state: "applied" | "discarded"; readonly revision: number }
  | {
      readonly state: "refused";
      readonly reason: Reason;
      readonly current: readonly KeyValue[];
    }
);

function rangeOf(selector: Selector): KeyRange {
  return new KeySpace().range(selector);
}

function rangesOf(write: Pick<KeptWrite, "do">): readonly KeyRange[] {
  return write.do.map((op) => rangeOf(op.kind === "put" ? op.key : op.selector));
}

/** Whether a write changes any of the selected keys. */
export function changes(write: Pick<KeptWrite, "do">, selector: Selector): boolean {
  const range = rangeOf(selector);
  return rangesOf(write).some((each) => rangesMeet(each, range));
}

function waitingOf(draft: LedgerDraft): readonly KeptWrite[] {
  return draft.writes.filter(({ state }) => state === "waiting");
}

/** Appends a write, or throws if the outbox is full. */
export function enqueue(draft: LedgerDraft, { ifRevision, after, ...given }: NewWrite): void {
  checkRoom(draft, given.bytes);
  const { place } = draft;
  draft.place = { ...place, next: place.next + 1 };
  const write: KeptWrite = {
    ...given,
    number: place.next,
    state: "waiting",
    seen: ifRevision,
    guarded: true,
  };
  const earlier = after === undefined ? ownWriteSince(draft, write) : named(draft, after);
  if (earlier !== undefined) return dependOn(draft, write, earlier);
  const [operation] = write.do;
  if (ifRevision === undefined || operation === undefined) return draft.set(write);
  draft.set({ ...write, if: [keyIs(keyOf(operation)).modRevision.equals(ifRevision)] });
}

function named(draft: LedgerDraft, id: string): KeptWrite {
  const write = draft.find(id);
  if (write !== undefined) return write;
  const text = `the outbox no longer knows the write ${id}: read its key, and name its revision`;
  throw new RpcError("notFound", text, { code: "outboxWriteNotFound" });
}

/** Returns the key of a single-key operation. */
function keyOf(operation: KeptWrite["do"][number]): Key {
  return (operation.kind === "put" ? operation.key : operation.selector) as Key;
}

function checkRoom(draft: LedgerDraft, bytes: number): void {
  const kept = draft.writes;
  const count = kept.filter((write) => !hasEnded(write)).length;
  const total = kept.reduce((sum, write) => sum + write.bytes, bytes);
  if (count < WRITES_MAX && total <= BYTES_MAX) return;
  const refused = kept.filter(({ state }) => state === "refused" || state === "unknown").length;
  const most = `${WRITES_MAX} writes and ${BYTES_MAX} bytes`;
  const text =
    `the outbox is full (${most}): ${count - refused} writes wait for the cluster, and ${refused} that ` +
    "were refused wait to be discarded";
  throw new RpcError("resourceExhausted", text, { code: "outboxFull" });
}

/**
 * Finds the outbox's own last write of the key, if the app can't have seen its revision yet. The
 * new write then depends on that one in place of its `ifRevision`, provided that both were based on
 * the same revision.
 */
function ownWriteSince(
  draft: LedgerDraft,
  { seen, do: [operation] }: KeptWrite,
): KeptWrite | undefined {
  if (seen === undefined || operation === undefined) return undefined;
  const last = draft.writes
    .filter(
      ({ state, revision = 0 }) => state === "waiting" || (state === "applied" && revision > seen),
    )
    .findLast((write) => changes(write, keyOf(operation)));
  const hasSameBase = last?.seen === undefined ? seen > 0 : last.seen === seen;
  return hasSameBase ? last : undefined;
}

/** Makes a write conditional on `earlier` being applied and its keys being unchanged since. */
function dependOn(draft: LedgerDraft, write: KeptWrite, earlier: KeptWrite): void {
  if (earlier.state === "waiting") draft.set({ ...write, after: earlier.id });
  else if (earlier.state === "applied") {
    draft.set({ ...write, after: undefined, if: [...write.if, ...unchangedSince(earlier, write)] });
  } else refuseAfter(draft, write, earlier);
}

/**
 * Returns the conditions that `earlier`'s keys are unchanged: all of them, or only the key of
 * `write`'s `ifRevision`.
 */
function unchangedSince(earlier: KeptWrite, write: KeptWrite): readonly Condition[] {
  const [operation] = write.do;
  const named = write.seen === undefined || operation === undefined ? undefined : keyOf(operation);
  return earlier.do.flatMap((op) => {
    const selector = op.kind === "put" ? op.key : op.selector;
    if (named !== undefined && !rangesMeet(rangeOf(selector), rangeOf(named))) return [];
    const left = keyIs(named ?? selector);
    return op.kind === "put" ? left.modRevision.equals(earlier.revision ?? 0) : left.isMissing();
  });
}

function refuseAfter(draft: LedgerDraft, write: KeptWrite, earlier: KeptWrite): void {
  const end = earlier.state === "unknown" ? "has an unknown outcome" : `was ${earlier.state}`;
  const message = `an earlier write to the same keys, on which this one depends, ${end}`;
  const reason = { status: "failedPrecondition", message } as const;
  draft.set({ ...write, state: "refused", after: earlier.id, reason });
  propagate(draft, write.id);
}

/**
 * Marks the first waiting writes as sent: up to `most`, and only as many as one transaction can
 * apply with the same result as one by one. So none may touch a key that an earlier one changes, or
 * depend on one.
 */
export function prepare(draft: LedgerDraft, most: number): void {
  const waiting = waitingOf(draft);
  // Another tab may have sent it.
  if (waiting[0]?.sent) return;
  const batch: KeptWrite[] = [];
  const changed: KeyRange[] = [];
  const size = { operations: 0, conditions: 0, bytes: 0 };
  for (const write of waiting) {
    size.operations += write.do.length;
    size.conditions += write.if.length;
    size.bytes += write.bytes;
    const isLarge =
      Math.max(size.operations, size.conditions) > TXN_OPS || size.bytes > BATCH_BYTES;
    const isApart = write.withdrawn || batch[0]?.withdrawn || write.after !== undefined;
    const named = [...rangesOf(write), ...write.if.map((condition) => rangeOf(condition.key))];
    const touches = named.some((range) => changed.some((each) => rangesMeet(each, range)));
    if (batch.length === most || (batch.length > 0 && (isLarge || isApart || touches))) break;
    batch.push(write);
    changed.push(...rangesOf(write));
  }
  const name = batch.length > 1 ? randomId() : undefined;
  for (const write of batch) draft.set({ ...write, sent: true, batch: name });
}

/** Returns the batch that starts with this write. */
export function batchOf(draft: LedgerDraft, { id, batch }: KeptWrite): readonly KeptWrite[] {
  return waitingOf(draft).filter((write) =>
    batch === undefined ? write.id === id : write.batch === batch,
  );
}

/**
 * Records the outcome of the first waiting write, or of its whole batch if the marker names that.
 */
export function settleSent(draft: LedgerDraft, id: string, verdict: Verdict): void {
  const write = draft.find(id);
  // Another tab has settled it, or the storage was restored to an older state.
  if (write?.state !== "waiting" || !isNamedBy(write, verdict.mark)) return;
  const isWhole = !verdict.mark.startsWith(`${id} `);
  const batch = batchOf(draft, write);
  for (const { id: each } of isWhole ? batch : [write]) settle(draft, each, verdict);
  if (isWhole) return;
  // The batch compares with the marker's previous value, so it can no longer apply.
  for (const { id: later } of batch) {
    const kept = draft.find(later);
    if (kept?.state === "waiting") draft.set({ ...kept, sent: false, batch: undefined });
  }
}

/** Records a write's outcome, and propagates it to later writes. */
function settle(draft: LedgerDraft, id: string, verdict: Verdict): void {
  const write = draft.find(id);
  // The storage was cleared, or another tab has settled it.
  if (write?.state !== "waiting") return;
  const { mark, ...end } = verdict;
  draft.place = { ...draft.place, mark };
  if (end.state === "refused") {
    const size = end.current.reduce((sum, { value }) => sum + value.length, 0);
    const total = draft.writes.reduce((sum, { bytes }) => sum + bytes, size);
    const fits = total <= BYTES_MAX;
    const bytes = write.bytes + (fits ? size : 0);
    draft.set({ ...write, ...end, bytes, current: fits ? end.current : [] });
  } else {
    draft.set({ ...remembered(write), ...end });
  }
  propagate(draft, id);
  forgetOld(draft);
}

/** Strips the values from a finished write. Its keys are kept for a while. */
function remembered(write: KeptWrite): KeptWrite {
  const operations = write.do.map((op) => (op.kind === "put" ? { ...op, value: EMPTY } : op));
  return { ...write, do: operations, bytes: 0 };
}

/** Propagates a write's outcome to the writes that wait after it. */
function propagate(draft: LedgerDraft, id: string): void {
  const ended = draft.find(id);
  if (ended === undefined) return;
  const ranges = rangesOf(ended);
  const isLost = ended.state === "refused" || ended.state === "unknown";
  for (const { id: laterId, number } of waitingOf(draft)) {
    // An earlier iteration may have finished it.
    const later = draft.find(laterId);
    if (later?.state !== "waiting" || number < ended.number) continue;
    if (later.after === id) {
      const inherits = ended.state === "discarded" && later.seen !== undefined;
      // The write inherits the conditions of the discarded one.
      if (inherits) draft.set({ ...later, after: ended.after, if: ended.if });
      else dependOn(draft, later, ended);
    } else if (isLost && later.if.length === 0 && later.after === undefined) {
      // It was written assuming the failed write, and has no condition that would notice.
      const touches = rangesOf(later).some((range) =>
        ranges.some((each) => rangesMeet(each, range)),
      );
      if (touches) refuseAfter(draft, later, ended);
    }
  }
}

function forgetOld(draft: LedgerDraft): void {
  const ended = draft.writes.filter(hasEnded);
  for (const write of ended.slice(0, -ENDED_MAX)) draft.remove(write);
}

/**
 * Cancels a waiting write, or removes a refused one. A write that may have reached the cluster is
 * only flagged, since the cluster decides its outcome.
 */
export function discard(draft: LedgerDraft, id: string): void {
  const write = draft.find(id);
  if (write === undefined) return;
  if (write.state === "refused" || write.state === "unknown") draft.remove(write);
  else if (write.state !== "waiting" || write.withdrawn) return;
  else if (write.sent) draft.set({ ...write, withdrawn: true });
  else settle(draft, id, { state: "discarded", mark: draft.place.mark, revision: 0 });
  releaseIfHeld(draft);
}

/**
 * Whether the marker's value `found` matches neither the last settled write (`mark`) nor the next
 * one. It is false if another tab has settled a write since, or has sent the one that `found`
 * names.
 */
function hasDiverged(draft: LedgerDraft, mark: string, found: string | undefined): boolean {
  const [head] = waitingOf(draft);
  const isNamed = head !== undefined && found !== undefined && isNamedBy(head, found);
  return draft.place.mark === mark && !isNamed;
}

/** Whether the outbox belongs to a cluster other than this one. */
export function isOtherCluster(place: Position, cluster: string | undefined): boolean {
  return place.cluster !== undefined && place.cluster !== cluster;
}

/**
 * Suspends sending to a different cluster. It can't know the outcome of cancelled writes, so those
 * become unknown.
 */
export function leaveCluster(draft: LedgerDraft, cluster: string | undefined): void {
  if (!isOtherCluster(draft.place, cluster)) return;
  const withdrawn = waitingOf(draft).filter((write) => write.withdrawn);
  giveUp(draft, withdrawn, "it was discarded, but the cluster that may have applied it is gone");
  if (!draft.place.held) draft.place = { ...draft.place, held: true };
  releaseIfHeld(draft);
}

/** Adopts the new cluster once no write waits for the previous one. */
function releaseIfHeld(draft: LedgerDraft): void {
  const { place } = draft;
  if (place.held && waitingOf(draft).length === 0) draft.place = newPosition(place.next);
}

/**
 * Handles an expired marker: writes that were sent become unknown, and the rest get a new marker.
 */
export function restartMarker(draft: LedgerDraft, mark: string): void {
  if (!hasDiverged(draft, mark, undefined)) return;
  const sent = waitingOf(draft).filter((write) => write.sent);
  giveUp(
    draft,
    sent,
    "the outbox was offline for so long that the cluster has forgotten the outcome",
  );
  draft.place = { ...draft.place, mark: randomId(), begun: false };
}

/**
 * Handles a marker that somebody else has advanced: the storage was copied, or restored to an older
 * state.
 */
export function separate(draft: LedgerDraft, mark: string, found: string): void {
  if (!hasDiverged(draft, mark, found)) return;
  const text = "the outbox's storage was copied or restored, and another copy may have applied it";
  giveUp(draft, waitingOf(draft), text);
  draft.place = { ...newPosition(draft.place.next), cluster: draft.place.cluster };
}

function giveUp(draft: LedgerDraft, writes: readonly KeptWrite[], message: string): void {
  for (const { id } of writes) {
    const write = draft.find(id);
    if (write?.state !== "waiting") continue;
    draft.set({ ...write, state: "unknown", reason: { status: "unknown", message } });
    propagate(draft, id);
  }
}
