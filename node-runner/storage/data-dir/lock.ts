/**
 * An exclusive lock on a directory.
 *
 * The lock must be released however its holder dies, and must survive the reuse of a process id.
 * Only the kernel can guarantee that, so it is a record lock on the empty file `lock`
 * (`file-lock.ts`). Unlike an abstract socket, this works between containers that share a volume,
 * and on every system that Node runs on. `lock.holder` has the holder's process id, only for the
 * error message.
 */
import * as fs from "node:fs";
import { tryLock } from "./file-lock.ts";
import type { Unlock } from "./file-lock.ts";

/** The directory is in use. */
export class DirectoryLockedError extends Error {
  override readonly name = "DirectoryLockedError";
}

export class DirectoryLock {
  #unlock: Unlock | undefined;

  /** Takes the lock or throws `DirectoryLockedError` at once. The directory must exist. */
  static take(directory: string): DirectoryLock {
    const lock = new DirectoryLock(directory);
    try {
      fs.writeFileSync(`${directory}/lock.holder`, `${process.pid}\n`);
    } catch (error) {
      lock.release();
      throw error;
    }
    return lock;
  }

  /** Like `take`, but writes nothing. Returns undefined if the lock's file is missing or read-only. */
  static takeToRead(directory: string): DirectoryLock | undefined {
    try {
      fs.accessSync(`${directory}/lock`, fs.constants.W_OK);
    } catch {
      return undefined;
    }
    return new DirectoryLock(directory);
  }

  private constructor(directory: string) {
    this.#unlock = tryLock(`${directory}/lock`);
    if (this.#unlock === undefined) {
      const text = `the directory ${directory} is in use by ${holderOf(directory)}`;
      throw new DirectoryLockedError(text);
    }
  }

  release(): void {
    this.#unlock?.();
    this.#unlock = undefined;
  }
}

function holderOf(directory: string): string {
  try {
    const text = fs.readFileSync(`${directory}/lock.holder`, "utf8").trim();
    return /^\d+$/.test(text) ? `process ${text}` : "another process";
  } catch {
    return "another process";
  }
}
