/**
 * Keeps a member from dying of the same bad page at every start. A process that its engine aborts can
 * report nothing, so the length of the file `member/crashes` counts the runs that have not ended cleanly
 * since the database was last checked.
 *
 * A check reads the whole database, and most crashes have other causes. So the larger the database, the
 * more crashes it takes.
 */
import type { Files } from "../../system/files/files.ts";
import { checkEngineFiles } from "./engine.ts";

/** The largest database that is checked after no crash, and after one. After two, any is. */
const CHECKED_BYTES_MAX: readonly number[] = [16 * 1024 * 1024, 256 * 1024 * 1024];

/**
 * Call it before the engine is opened, and the function that it returns once that is closed. `member` is
 * the locked directory. Throws `StorageDamage`.
 */
export function guardAgainstAborts(files: Files, member: string): () => void {
  const file = files.open(`${member}/crashes`, { create: true });
  try {
    const bytesMax = CHECKED_BYTES_MAX[file.size()] ?? Infinity;
    const crashes = checkEngineFiles(files, `${member}/db`, bytesMax) ? 0 : file.size();
    // A change of the length needs no free space, and survives an abort without a flush.
    file.truncate(crashes + 1);
    return () => {
      file.truncate(crashes);
      file.close();
    };
  } catch (error) {
    file.close();
    throw error;
  }
}
