/**
 * An exclusive lock on a file, which the kernel releases when its process dies.
 *
 * Node has no call for this. `node:sqlite` takes fcntl record locks for an exclusive transaction, so
 * the lock is such a transaction on an empty database. A member of 0.5.0 takes the same lock, or one
 * on the whole file with the C library's `lockf`. The two kinds exclude each other.
 */

/** Releases the lock. It may be called once. */
export type Unlock = () => void;

const SQLITE_BUSY = 5;

/** The databases that hold a lock. Garbage collection would close one that nothing refers to. */
const openDatabases = new Set<object>();

/** Creates the file if needed. Returns undefined if it is locked, also by this process. */
export function tryLock(path: string): Unlock | undefined {
  const { DatabaseSync } = process.getBuiltinModule("node:sqlite");
  const database = new DatabaseSync(path, { timeout: 0 });
  try {
    // With an in-memory journal nothing is written, so a killed holder leaves no file behind.
    database.exec("PRAGMA journal_mode = MEMORY; BEGIN EXCLUSIVE");
  } catch (error) {
    database.close();
    if ((error as { errcode?: number }).errcode === SQLITE_BUSY) return undefined;
    throw error;
  }
  openDatabases.add(database);
  return () => {
    openDatabases.delete(database);
    database.close();
  };
}
