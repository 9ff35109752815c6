/**
 * Packs the package once for a suite, and gives each of its apps a folder.
 *
 * To repeat a run quickly, name a packed package in `APPS_TARBALL`, and a folder that keeps the
 * installs in `APPS_FOLDER`.
 */
import { readdirSync, rmSync } from "node:fs";
import { join } from "node:path";
import { afterAll, beforeAll } from "vitest";
import { QUORATE_VERSION } from "../../node-runner/system/version.ts";
import { makeTempDir, removeTempDir } from "../support/processes/temp-dir.ts";
import { UserProject, copyWorkingTree, leaveCheckout, linkModules } from "./user-project.ts";

export const APP_MILLISECONDS = 900_000;
/** A dev server compiles a page when it is first asked for. */
export const PATIENTLY = { timeout: 90_000, interval: 250 };

interface PackedPackage {
  readonly tarball: string;
  /** The project has at most the installs of an earlier run. */
  emptyProject(name: string): UserProject;
}

export function usePackedPackage(): PackedPackage {
  let folder: string;
  let tarball: string;
  beforeAll(async () => {
    folder = makeTempDir("apps");
    leaveCheckout();
    Object.assign(process.env, {
      WRANGLER_REGISTRY_PATH: join(folder, "registry"),
      ASTRO_DISABLE_UPDATE_CHECK: "true",
      ASTRO_TELEMETRY_DISABLED: "1",
      NEXT_TELEMETRY_DISABLED: "1",
      NUXT_TELEMETRY_DISABLED: "1",
      DO_NOT_TRACK: "1",
    });
    // Nuxt and Nitro behave differently under a test runner.
    Reflect.deleteProperty(process.env, "TEST");
    tarball = process.env["APPS_TARBALL"] ?? (await pack(join(folder, "quorate")));
  }, APP_MILLISECONDS);
  afterAll(() => removeTempDir(folder), APP_MILLISECONDS);

  return {
    get tarball() {
      return tarball;
    },
    emptyProject(name) {
      const project = new UserProject(join(process.env["APPS_FOLDER"] ?? folder, name));
      const leftOver = readdirSync(project.folder).filter(
        (name) => !/^(node_modules|package-lock)/.test(name),
      );
      for (const name of leftOver) rmSync(project.path(name), { recursive: true });
      return project;
    },
  };
}

/** Packs a copy, because other tests use the checkout's build meanwhile. */
async function pack(folder: string): Promise<string> {
  const copy = new UserProject(folder);
  copyWorkingTree(copy);
  linkModules(copy);
  await copy.run("npm run prepare && npm pack --ignore-scripts --silent");
  return copy.path(`quorate-${QUORATE_VERSION}.tgz`);
}
