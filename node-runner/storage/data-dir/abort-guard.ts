/**
 * Keeps a member from dying of the same bad page at every start. A process that its engine aborts can
 * report nothing, so the length of the file `member/crashes` scores the crashes since the last clean stop
 * or check.
 *
 * A check reads the whole database, and most crashes have other causes. So a large database is checked only
 * in a crash loop: after two runs that crashed soon after their start, or after six that crashed later.
 */
import { setImmediate as nextTurn } from "node:timers/promises";
import type { Host } from "../../../shared/peer/host.ts";
import type { Files } from "../../system/files/files.ts";
import { checkEngineFiles, engineCheckSteps } from "./engine.ts";

/** A database of up to this size is checked at every start. */
const SMALL_BYTES_MAX = 16 * 1024 * 1024;
const SCORES = { earlyCrash: 3, lateCrash: 1, loop: 6 } as const;
/** A crash counts as early for this long after a start. */
const EARLY_MILLISECONDS = 5 * 60_000;
const PROGRESS_MILLISECONDS = 5000;
/** A client that reaches the probes' listener must connect again later, so a short check opens no port. */
const PROBES_AFTER_MILLISECONDS = 2000;
const CHECKING = "checking the database's pages after repeated crashes";

export interface CheckOptions {
  readonly report?: Host["report"] | undefined;
  /** Opens listeners for health probes during a long check. Resolves to a function that closes them. */
  readonly serveProbes?: ((reason: () => string) => Promise<() => Promise<void>>) | undefined;
}

/** Records that the engine was closed. Only a member that has run shows that there is no crash loop. */
export type NoteCleanEnd = (end?: { readonly hasRun: boolean }) => void;

/** Call it before the engine is opened. `member` is the locked directory. Rejects with `StorageDamage`. */
export async function guardAgainstAborts(
  files: Files,
  member: string,
  options: CheckOptions = {},
): Promise<NoteCleanEnd> {
  const directory = `${member}/db`;
  const file = files.open(`${member}/crashes`, { create: true });
  try {
    let score = checkEngineFiles(files, directory, SMALL_BYTES_MAX) ? 0 : file.size();
    if (score >= SCORES.loop) {
      await checkInSteps(files, directory, options);
      score = 0;
    }
    // A change of the length needs no free space, and survives an abort without a flush.
    file.truncate(score + SCORES.earlyCrash);
    const timer = setTimeout(() => {
      try {
        file.truncate(score + SCORES.lateCrash);
      } catch (error) {
        options.report?.("warn", "can't record that this start has lasted", { error });
      }
    }, EARLY_MILLISECONDS).unref();
    return (end) => {
      clearTimeout(timer);
      file.truncate(end?.hasRun === true ? 0 : score);
      file.close();
    };
  } catch (error) {
    file.close();
    throw error;
  }
}

async function checkInSteps(
  files: Files,
  directory: string,
  { report, serveProbes }: CheckOptions,
): Promise<void> {
  let percent = 0;
  const reason = (): string => `${CHECKING}: ${percent}%`;
  let closeProbes: (() => Promise<void>) | undefined;
  const startedAt = performance.now();
  let reportAt = startedAt;
  try {
    for (const share of engineCheckSteps(files, directory)) {
      percent = Math.floor(100 * share);
      if (performance.now() >= reportAt) {
        report?.("info", CHECKING, { percent });
        reportAt = performance.now() + PROGRESS_MILLISECONDS;
      }
      if (performance.now() - startedAt >= PROBES_AFTER_MILLISECONDS) {
        closeProbes ??= await serveProbes?.(reason);
      }
      await nextTurn();
    }
    const milliseconds = Math.round(performance.now() - startedAt);
    report?.("info", "the database's pages are intact", { milliseconds });
  } finally {
    await closeProbes?.();
  }
}
