/** Checks whether the bucket holds what the replicated position says, before a leader continues from it. */
import { ObjectError } from "./archive.ts";
import type { Archive } from "./archive.ts";
import type { Backlog } from "./backlog.ts";
import { listSegments } from "./names.ts";
import type { Segment } from "./names.ts";
import type { Position } from "./position.ts";
import { digestAfter } from "./segment-format.ts";

export interface Discontinuity {
  /** True if the timeline has another history, so that this cluster needs its own. */
  readonly isFork: boolean;
  readonly reason: string;
}

export interface ContinuityParts {
  readonly archive: Archive;
  readonly backlog: Backlog;
  /** Resolves once this member has applied everything that is committed, if it still leads. */
  readonly catchUp: () => Promise<void>;
}

export async function findDiscontinuity(
  position: Position,
  { archive, backlog, catchUp }: ContinuityParts,
): Promise<Discontinuity | undefined> {
  const { timeline, segment, base } = position;
  let isSegmentListed = false;
  let newest: Segment | undefined;
  for await (const each of listSegments(archive.bucket, timeline, position.index)) {
    isSegmentListed ||= each.name === segment;
    if (each.index > position.index) newest = each;
  }
  // Usually a leader failed between its upload and the new position. But the cluster may also have been
  // started from an old copy of its disks.
  if (newest !== undefined) {
    await catchUp();
    if (!isOwn(newest, position, backlog)) {
      return { isFork: true, reason: `timeline ${timeline} has writes that this cluster lacks` };
    }
  }
  if (segment !== undefined && !isSegmentListed) {
    return { isFork: false, reason: `${segment} is missing` };
  }
  try {
    if (base !== undefined) await archive.read(base.name);
    return undefined;
  } catch (error) {
    if (!(error instanceof ObjectError)) throw error;
    return { isFork: false, reason: error.message };
  }
}

function isOwn(segment: Segment, position: Position, backlog: Backlog): boolean {
  if (segment.index > backlog.newest.index) return false;
  // Without the entries there is nothing to compare. The leader then continues only from a segment
  // that it has requested (`missing-entries.ts`).
  if (!backlog.isInLog) return true;
  let { digest } = position;
  for (const entries of backlog.slices(position.index + 1, segment.index)) {
    digest = digestAfter(digest, entries);
  }
  return digest === segment.digest;
}
