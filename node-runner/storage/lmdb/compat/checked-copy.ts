/**
 * Gives a database of a release up to 0.4.0 its checksums: it copies the rows into a new environment,
 * as the first phase of a defragmentation. An environment therefore has checksums on all rows or on
 * none, and no damage can make a row pass for an old one.
 *
 * The steps read the live database, without a pin. That is correct because the defragmentation
 * replays every batch that was committed meanwhile. It does so between the steps too. All members
 * copy at the same time, so a backlog of batches would hold up the writes of the whole cluster.
 */
import {
  BackendError,
  GrowthError,
  TABLES,
  type Table,
} from "../../../../shared/backend/backend.ts";
import { Overlay, OverlayWalk } from "../../../../shared/backend/overlay.ts";
import { type Bytes, keyAfter } from "../../../../shared/base/bytes.ts";
import { LIMITS } from "../../../../shared/base/limits.ts";
import type { CopyOwner } from "../defragmentation.ts";
import { Environment } from "../environment.ts";
import { freeBytesOf } from "../full-disk.ts";

/** A step blocks the event loop for a few milliseconds. */
const STEP_ROWS = 2000;
/**
 * The free space that a copy needs, relative to the data. Rows that just fit their pages take twice as
 * many with checksums, and a full disk would stop the member.
 */
const ROOM_FACTOR = 2.5;

/** Leaves the copy unfinished once its owner no longer wants it. */
export async function copyWithChecksums(
  source: Environment,
  directory: string,
  owner: CopyOwner,
  inUseBytesMax: number,
): Promise<void> {
  const neededBytes = Math.ceil(ROOM_FACTOR * source.sizes().inUseBytes);
  if (freeBytesOf(source.directory) < neededBytes) {
    throw new BackendError(
      `a copy of ${source.directory} needs ${neededBytes} free bytes on its disk`,
    );
  }
  const { index, installedIndex } = source;
  const copy = Environment.open(directory);
  const commit = (overlay: Overlay, at: number, installs: boolean): Promise<void> => {
    const rows = new OverlayWalk([overlay]);
    // Only a delete asks for longer keys.
    return copy.commit({ rows, rowsMax: rows.left, index: at, installs, hasLonger: () => true });
  };
  try {
    if (installedIndex !== undefined) await commit(new Overlay(), installedIndex, true);
    await commit(new Overlay(), index, false);
    for (const table of TABLES) {
      for (const overlay of stepsOf(source, table)) {
        copy.refresh();
        await commit(overlay, copy.index, false);
        await owner.catchUp(copy);
        if (!owner.isWanted()) return;
        const { inUseBytes } = source.sizes();
        if (copy.sizes().inUseBytes > Math.max(inUseBytesMax, inUseBytes)) {
          throw new GrowthError(inUseBytes);
        }
      }
    }
  } finally {
    await copy.close();
  }
}

/** The steps end at the row that is last now, so that they don't chase the writers. */
function* stepsOf(source: Environment, table: Table): Generator<Overlay> {
  let start: Bytes | undefined;
  let end: Bytes | undefined;
  source.scan(table, { reverse: true, keysOnly: true }, (key) => {
    end = keyAfter(key);
    return false;
  });
  for (let isDone = end === undefined; !isDone;) {
    const overlay = new Overlay();
    isDone = source.scan(table, { start, end, lent: true }, (key, value) => {
      overlay.put(table, key, value);
      if (overlay.rows < STEP_ROWS && overlay.bytes < LIMITS.stepBytesMax) return true;
      start = keyAfter(key);
      return false;
    });
    yield overlay;
  }
}
