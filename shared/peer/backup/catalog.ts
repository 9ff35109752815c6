/** Tells from the names in a bucket which moments can be restored. It reads no object. */
import { BackupError } from "./bucket.ts";
import type { Bucket } from "./bucket.ts";
import { isTimeline, listBases, listParts, listSegments } from "./names.ts";
import type { Point } from "./position.ts";

/** A moment to restore. With neither field, it is the newest one. */
export interface Moment {
  /** The writes up to this time, in milliseconds since 1970. */
  readonly time?: number | undefined;
  readonly revision?: number | undefined;
}

/** A period of which every moment can be restored. */
export interface Span {
  readonly from: Point;
  readonly to: Point;
}

export interface TimelineSummary {
  readonly timeline: string;
  /** Oldest first. There are several if the log has gaps, and none before the first base is complete. */
  readonly spans: readonly Span[];
  readonly objects: number;
  readonly bytes: number;
}

export function pointText({ revision, time }: Point): string {
  return `revision ${revision} at ${new Date(time).toISOString()}`;
}

/** Returns the timelines, oldest first. It skips over each folder with one request. */
export async function listTimelines(bucket: Bucket): Promise<string[]> {
  const timelines = new Set<string>();
  let after = "";
  for (;;) {
    const { objects, hasMore } = await bucket.list({ folder: "", after: after || undefined });
    for (const { name } of objects) {
      const [folder = ""] = name.split("/", 1);
      if (isTimeline(folder)) timelines.add(folder);
    }
    const last = objects.at(-1)?.name;
    if (!hasMore || last === undefined) return [...timelines];
    if (last <= after) throw new BackupError("the bucket's listing doesn't advance");
    const behindFolder = last.replace(/\/.*/s, "/~");
    after = behindFolder > last ? behindFolder : last;
  }
}

/** `onObject` is called for each object. A week's backup has over 100 000. */
export async function summarize(
  bucket: Bucket,
  timeline: string,
  onObject?: () => void,
): Promise<TimelineSummary> {
  let [objects, bytes] = [0, 0];
  const count = (object: { readonly bytes: number }): void => {
    objects += 1;
    bytes += object.bytes;
    onObject?.();
  };
  const bases = await listBases(bucket, timeline);
  bases.forEach(count);
  for await (const part of listParts(bucket, timeline)) count(part);
  // The ranges of entries that segments cover without a gap.
  const runs: { readonly first: number; readonly end: Point }[] = [];
  for await (const segment of listSegments(bucket, timeline, 0)) {
    count(segment);
    let { first } = segment;
    for (
      let run = runs.at(-1);
      run !== undefined && run.end.index + 1 >= first;
      run = runs.at(-1)
    ) {
      first = Math.min(first, run.first);
      runs.pop();
    }
    runs.push({ first, end: segment });
  }
  const spans: Span[] = [];
  for (const base of bases) {
    if (base.index <= (spans.at(-1)?.to.index ?? -1)) continue;
    const run = runs.find(({ first, end }) => first <= base.index + 1 && end.index > base.index);
    spans.push({ from: base, to: run?.end ?? base });
  }
  return { timeline, spans, objects, bytes };
}

/** Picks the timeline that a moment belongs to. Throws `BackupError` if there is none, or if several fit. */
export function chooseTimeline(summaries: readonly TimelineSummary[], moment: Moment): string {
  const whole = summaries.flatMap(({ timeline, spans }) => {
    const [from, to] = [spans[0]?.from, spans.at(-1)?.to];
    return from === undefined || to === undefined ? [] : [{ timeline, from, to }];
  });
  const { time = Infinity, revision } = moment;
  const fitting = whole.filter(({ from, to }) =>
    revision === undefined
      ? from.time <= time && time <= to.time
      : from.revision <= revision && revision <= to.revision,
  );
  if (fitting.length > 1) {
    const names = fitting.map(({ timeline }) => timeline).join(", ");
    throw new BackupError(`several timelines have that moment: pass one of ${names} as --timeline`);
  }
  // A store that was idle at that time has uploaded nothing since its last write.
  const begun = whole.filter(({ from }) => from.time <= time);
  // Members that have lost their disks may start an empty cluster, which must not hide the real one.
  const written = begun.filter(({ to }) => to.revision > 1);
  const newest = written.toSorted((a, b) => a.to.time - b.to.time).at(-1);
  const chosen = fitting[0] ?? newest ?? begun.at(-1) ?? whole[0];
  if (chosen === undefined) throw new BackupError("the backup has no complete base yet");
  return chosen.timeline;
}
