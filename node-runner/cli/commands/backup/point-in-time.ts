/** The moment that a backup is restored to: it parses `--at` and `--revision`, and replays up to there. */
import { setTimeout as sleep } from "node:timers/promises";
import type { Moment } from "../../../../shared/peer/backup/catalog.ts";
import { listSegments } from "../../../../shared/peer/backup/names.ts";
import { readOrigin } from "../../../../shared/peer/backup/origin.ts";
import { recover } from "../../../../shared/peer/backup/recover.ts";
import type { Recovered } from "../../../../shared/peer/backup/recover.ts";
import type { ReplayParts } from "../../../../shared/peer/backup/replay.ts";
import { parseAgo, parseInstant } from "../../../storage/backup/parse-time.ts";
import { CommandFailure } from "../../command.ts";
import type { ParsedArgs } from "../../command.ts";

/** A healthy backup has every write within 10 s. */
const UPLOAD_POLLS = 20;
const POLL_MILLISECONDS = 500;

/** What a running store has reported after the moment. */
export interface LiveStore {
  /** The cluster's id, in hexadecimal. */
  readonly cluster: string;
  readonly revision: number;
}

export function readMoment(parsed: ParsedArgs, now: number): Moment {
  if (parsed.isFlag("at") && parsed.isFlag("revision")) {
    throw new CommandFailure("--at and --revision each name a moment: keep only one");
  }
  const allowsEarlier = parsed.isFlag("allow-earlier") && parsed.boolean("allow-earlier");
  if (parsed.isFlag("revision")) {
    const revision = Number(parsed.integer("revision"));
    if (revision >= 1) return { revision, allowsEarlier };
    throw new CommandFailure(`--revision is ${revision}: it must be at least 1`);
  }
  const isNewest = !parsed.isFlag("at") || parsed.text("at") === "now";
  return { time: isNewest ? undefined : parseTime(parsed.text("at"), now), allowsEarlier };
}

export function parseTime(text: string, now: number): number {
  const age = parseAgo(text);
  const time = age === undefined ? parseInstant(text) : now - age;
  if (time === undefined) {
    throw new CommandFailure(
      `--at is "${text}": it must be a time in UTC or with its offset, such as 2026-03-14T09:30:00Z or "2026-03-14 10:30 +0100", Unix seconds, or an age such as 15m`,
    );
  }
  if (time <= now) return time;
  throw new CommandFailure(
    `--at is in the future, since it is now ${new Date(now).toISOString()}: leave it out for the newest state`,
  );
}

/**
 * Like `recover`. The bucket can't tell an idle store from a backup that is behind, but the store can: a time
 * after the backup's end is exact if the store still has that revision. If it has a later one, this waits
 * for the upload, unless an earlier state is allowed.
 */
export async function recoverBeside(
  live: LiveStore | undefined,
  ...[parts, timeline, moment]: Parameters<typeof recover>
): Promise<Recovered> {
  if (live === undefined || moment.time === undefined) return recover(parts, timeline, moment);
  const origin = await readOrigin(parts.archive.bucket, timeline);
  if (origin !== undefined && origin.cluster !== live.cluster) {
    return recover(parts, timeline, moment);
  }
  const attempt = async (): Promise<Recovered> => {
    const found = await recover(parts, timeline, { ...moment, allowsEarlier: true });
    const isIdle = found.shortfall?.isPastEnd && found.replay.point.revision === live.revision;
    return isIdle === true ? { ...found, shortfall: undefined } : found;
  };
  let recovered = await attempt();
  const { index } = recovered.replay.point;
  const waits = recovered.shortfall?.isPastEnd === true && moment.allowsEarlier !== true;
  if (waits && (await awaitSegment(parts, timeline, index + 1))) {
    recovered = await attempt();
  }
  if (recovered.shortfall !== undefined && moment.allowsEarlier !== true) throw recovered.shortfall;
  return recovered;
}

/** Resolves to false if no segment with this entry or a later one arrives in time. */
async function awaitSegment(parts: ReplayParts, timeline: string, index: number): Promise<boolean> {
  for (let poll = 0; poll < UPLOAD_POLLS; poll += 1) {
    const { done } = await listSegments(parts.archive.bucket, timeline, index).next();
    if (done !== true) return true;
    parts.progress?.(() => "waiting for the store to upload its last writes");
    await sleep(POLL_MILLISECONDS);
  }
  return false;
}
