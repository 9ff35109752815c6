/**
 * Manages the database's folders. `<directory>/<number>` holds one LMDB environment, and the
 * file `<directory>/CURRENT` names the live one (decimal digits and a newline). A received snapshot
 * fills a new environment, and atomically replacing CURRENT switches to it in one durable step. Any
 * other environment is a leftover of a crash or a switch, and is deleted at startup.
 */
import { rmSync } from "node:fs";
import { rm } from "node:fs/promises";
import { textOf, utf8 } from "../../../shared/base/bytes.ts";
import { StorageDamage } from "../../../shared/base/storage-damage.ts";
import type { Files } from "../../system/files/files.ts";

const CURRENT = "CURRENT";

export class EnvironmentFolders {
  readonly #files: Files;
  readonly #directory: string;
  #current: number;
  #newest: number;

  /** Finds the environment in use and removes the others. */
  static open(files: Files, directory: string): EnvironmentFolders {
    files.makeDirectory(directory);
    const folders = new EnvironmentFolders(files, directory);
    folders.#removeOthers();
    const isNamed = files.exists(`${directory}/${CURRENT}`);
    // Name it now: once a second environment exists, nobody could tell which one is live.
    if (folders.#current !== 0 && !isNamed) folders.switchTo(folders.#current);
    return folders;
  }

  /** Returns the path of the environment in use, and changes nothing. */
  static currentPathIn(files: Files, directory: string): string {
    return new EnvironmentFolders(files, directory).currentPath;
  }

  private constructor(files: Files, directory: string) {
    this.#files = files;
    this.#directory = directory;
    this.#current = this.#readCurrent();
    this.#newest = Math.max(this.#current, ...this.#numbers());
  }

  get currentPath(): string {
    return this.#path(this.#current);
  }

  /** Reserves a new environment. Its directory isn't created yet. */
  begin(): { readonly number: number; readonly path: string } {
    this.#newest += 1;
    const path = this.#path(this.#newest);
    rmSync(path, { recursive: true, force: true });
    return { number: this.#newest, path };
  }

  /** Durable when it returns. */
  switchTo(number: number): void {
    const temporary = `${this.#directory}/${CURRENT}.new`;
    const file = this.#files.open(temporary, { create: true });
    try {
      file.truncate(0);
      file.write(0, utf8(`${number}\n`));
      file.sync();
    } finally {
      file.close();
    }
    this.#files.rename(temporary, `${this.#directory}/${CURRENT}`);
    this.#files.syncDirectory(this.#directory);
    this.#current = number;
  }

  /**
   * Deletes a closed environment. Freeing gigabytes takes seconds, so it runs in the thread pool.
   * What a failure leaves behind is deleted at the next start.
   */
  async remove(number: number): Promise<void> {
    await rm(this.#path(number), { recursive: true, force: true }).catch(() => {});
  }

  get current(): number {
    return this.#current;
  }

  /** Returns 0 if there is no environment yet. */
  #readCurrent(): number {
    const path = `${this.#directory}/${CURRENT}`;
    const others = this.#numbers();
    if (!this.#files.exists(path)) {
      if (others.length === 0) return 0;
      // The first start was interrupted before it wrote CURRENT.
      if (others.length === 1 && others[0] === 1) return 1;
      throw new StorageDamage(
        `${path} is missing, yet there are databases beside it: ${others.join(", ")}`,
      );
    }
    const file = this.#files.open(path, { create: false });
    try {
      const text = textOf(file.read(0, 32));
      if (!/^[1-9]\d{0,14}\n$/.test(text)) throw new StorageDamage(`${path} is damaged`);
      const current = Number.parseInt(text, 10);
      if (others.includes(current)) return current;
      throw new StorageDamage(`the database ${this.#path(current)} that ${path} names is missing`);
    } finally {
      file.close();
    }
  }

  #numbers(): number[] {
    const names = this.#files.list(this.#directory);
    return names.filter((name) => /^[1-9]\d*$/.test(name)).map(Number);
  }

  #removeOthers(): void {
    for (const number of this.#numbers()) {
      if (number !== this.#current) rmSync(this.#path(number), { recursive: true, force: true });
    }
  }

  #path(number: number): string {
    return `${this.#directory}/${number}`;
  }
}
