/** Bundles the cluster's Worker from today's sources, and from the last release's in git's history. */
import { execFileSync, spawnSync } from "node:child_process";
import { copyFileSync, symlinkSync } from "node:fs";
import { basename, join } from "node:path";
import { bundle } from "../../node-runner/cli/dev/edge.ts";
import { ROOT } from "../runner/plan.ts";
import { makeTempDir, removeTempDir } from "../support/processes/temp-dir.ts";

export const RELEASE_0_3 = "c00d536";
export const RELEASE_0_4 = "3d876e5";
export const RELEASE_0_5 = "c17cb2c";
export const LAST_RELEASE = RELEASE_0_5;

/** `entry` is relative to the project's root. */
export function currentScript(entry: string): Promise<string> {
  return bundle(join(ROOT, entry));
}

/** Whether git has the releases that tests run. It is false in a shallow clone. */
export function hasLastRelease(): boolean {
  return spawnSync("git", ["cat-file", "-e", RELEASE_0_3], { cwd: ROOT }).status === 0;
}

/** Returns a new folder with a release's sources, which the caller must remove. */
export function checkOut(release: string): string {
  const folder = makeTempDir("release");
  const archive = join(folder, "sources.tar");
  const paths = [
    "shared",
    "worker",
    "node-runner",
    "test/worker",
    "test/support",
    "tsconfig.base.json",
    "package.json",
  ];
  execFileSync("git", ["archive", "--output", archive, release, ...paths], { cwd: ROOT });
  // Git Bash's tar would take a drive letter for a remote host.
  execFileSync("tar", ["-xf", basename(archive)], { cwd: folder });
  // On Windows, any other link needs a privilege.
  symlinkSync(join(ROOT, "node_modules"), join(folder, "node_modules"), "junction");
  return folder;
}

export async function releasedScript(entry: string, release = LAST_RELEASE): Promise<string> {
  const folder = checkOut(release);
  try {
    copyFileSync(join(ROOT, entry), join(folder, entry));
    return await bundle(join(folder, entry));
  } finally {
    removeTempDir(folder);
  }
}

const imported = new Map<string, Promise<unknown>>();

/** Loads an entry into this process, bundled from a release's sources. */
export function importReleased<Code>(entry: string, release = LAST_RELEASE): Promise<Code> {
  const load = (script: string): Promise<unknown> =>
    import(`data:text/javascript;base64,${Buffer.from(script).toString("base64")}`);
  const name = `${release}:${entry}`;
  if (!imported.has(name)) imported.set(name, releasedScript(entry, release).then(load));
  return imported.get(name) as Promise<Code>;
}

/** Gives voters room for two sockets, so that the third client of a store is at a regional relay. */
export function withFewSockets(script: string): string {
  const parts = script.split(/\bVOTER_SOCKETS_MAX = \w+;/);
  if (parts.length !== 2) throw new Error(`the bundle sets the limit ${parts.length - 1} times`);
  return parts.join("VOTER_SOCKETS_MAX = 2;");
}
