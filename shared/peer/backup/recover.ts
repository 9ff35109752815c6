/** Rebuilds the state of one moment from a timeline, or says exactly why it can't. */
import { ObjectError } from "./archive.ts";
import { BackupError } from "./bucket.ts";
import { pointText } from "./catalog.ts";
import type { Moment } from "./catalog.ts";
import { listBases } from "./names.ts";
import type { Base } from "./names.ts";
import type { Point } from "./position.ts";
import { Replay } from "./replay.ts";
import type { ReplayParts } from "./replay.ts";

export interface Recovered {
  readonly replay: Replay;
  /** The faults of damaged objects whose data was read from others. */
  readonly bypassed: readonly string[];
}

/** The moment can't be restored, but an earlier one can. */
export class UnreachableError extends BackupError {
  override readonly name = "UnreachableError";
  readonly lastPoint: Point;

  constructor(reason: string, lastPoint: Point) {
    const last = `The last moment before it that can be restored is ${pointText(lastPoint)}`;
    super(`${reason}. ${last}: pass --at=${new Date(lastPoint.time).toISOString()}`);
    this.lastPoint = lastPoint;
  }
}

/** Throws `BackupError`. It never returns an earlier state than the backup is known to have had. */
export async function recover(
  parts: ReplayParts,
  timeline: string,
  moment: Moment,
): Promise<Recovered> {
  const bases = await listBases(parts.archive.bucket, timeline);
  const faults: string[] = [];
  const replay = await loadNewest(parts, basesBefore(moment, bases, timeline), faults);
  const { isReached, obstacle, bypassed } = await replay.advance(moment);
  if (isReached) return { replay, bypassed: [...faults, ...bypassed] };
  const { point } = replay;
  const later = bases.find(({ index }) => index > point.index);
  const reason = obstacle ?? (later && `the log ends before the base ${later.name}`);
  if (reason !== undefined) throw new UnreachableError([...faults, reason].join("; "), point);
  if (moment.revision !== undefined) {
    throw new UnreachableError(`the backup ends before revision ${moment.revision}`, point);
  }
  return { replay, bypassed: [...faults, ...bypassed] };
}

function basesBefore(moment: Moment, bases: readonly Base[], timeline: string): Base[] {
  const { time = Infinity, revision = Infinity } = moment;
  const earlier = bases.filter((base) => base.time <= time && base.revision <= revision);
  if (earlier.length > 0) return earlier;
  const [first] = bases;
  throw new BackupError(
    first === undefined
      ? `timeline ${timeline} has no complete base`
      : `that moment is before the backup's earliest, which is ${pointText(first)}`,
  );
}

/** Loads the newest base that is intact, and adds the faults of newer ones to `faults`. */
async function loadNewest(parts: ReplayParts, bases: Base[], faults: string[]): Promise<Replay> {
  for (const base of bases.toReversed()) {
    try {
      return await Replay.from(parts, base);
    } catch (error) {
      if (!(error instanceof ObjectError)) throw error;
      faults.push(error.message);
    }
  }
  const others = faults.length > 1 ? `, and no earlier base can be read either` : "";
  throw new BackupError(`${faults[0]}${others}. No moment up to that one can be restored`);
}
