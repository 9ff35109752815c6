/**
 * Directories on Windows, played by this system's: what is open for reading alone can't be synced
 * there (EPERM), and what is open for writing can, on most file systems.
 */
import { afterEach, beforeEach, expect, test, vi } from "vitest";
import { NodeFiles } from "../../../../../node-runner/system/files/node-files.ts";
import { makeTempDir, removeTempDir } from "../../../../support/processes/temp-dir.ts";

const played = vi.hoisted(() => ({
  writable: new Set<number>(),
  synced: 0,
  canSyncDirectories: true,
}));

vi.mock(import("node:fs"), async (importOriginal) => {
  const real = await importOriginal();
  const refusal = (code: string): Error => Object.assign(new Error(code), { code });
  return {
    ...real,
    openSync(path, flags, mode) {
      const isDirectory = real.statSync(path, { throwIfNoEntry: false })?.isDirectory() === true;
      const descriptor = real.openSync(path, isDirectory ? "r" : flags, mode);
      if (flags === "r+") played.writable.add(descriptor);
      return descriptor;
    },
    fsyncSync(descriptor) {
      if (!played.writable.has(descriptor) || !played.canSyncDirectories) throw refusal("EPERM");
      // The real descriptor is read-only, so Windows itself would refuse to sync it.
      played.synced += 1;
    },
  };
});

const platform = Object.getOwnPropertyDescriptor(process, "platform") as PropertyDescriptor;
let folder: string;

beforeEach(() => {
  folder = makeTempDir("windows");
  Object.defineProperty(process, "platform", { ...platform, value: "win32" });
});

afterEach(() => {
  Object.defineProperty(process, "platform", platform);
  removeTempDir(folder);
});

test("a directory is synced through a handle for writing, or not at all where that can't be", () => {
  const files = new NodeFiles();
  files.syncDirectory(folder);
  expect(played.synced).toBe(1);
  played.canSyncDirectories = false;
  files.syncDirectory(folder);
  expect(played.synced).toBe(1);
  expect(() => files.syncDirectory(`${folder}/absent`)).toThrow("ENOENT");
});
