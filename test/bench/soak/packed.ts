/** This checkout's package, packed and unpacked in a temporary project, with the checkout's dependencies. */
import { execFileSync } from "node:child_process";
import { mkdirSync, readFileSync, symlinkSync, writeFileSync } from "node:fs";
import { dirname, join, resolve } from "node:path";
import { pathToFileURL } from "node:url";
import type * as Client from "../../../node-runner/client.ts";
import { QUORATE_VERSION } from "../../../node-runner/system/version.ts";
import type * as Token from "../../../worker/token.ts";
import type { Program } from "../../support/processes/cluster.ts";
import { runQuorate, type Run } from "../../support/processes/command.ts";
import { makeTempDir } from "../../support/processes/temp-dir.ts";

const ROOT = resolve(import.meta.dirname, "..", "..", "..");
/** A restore of a million keys takes about a minute. */
const COMMAND_MILLISECONDS = 600_000;

export type Api = typeof Client & typeof Token;

/** Returns the project's folder. */
export function installPacked(): string {
  const project = makeTempDir("soak");
  const installed = join(project, "node_modules", "quorate");
  mkdirSync(installed, { recursive: true });
  execFileSync(process.execPath, ["node-runner/bin/build.js", "--lenient"], { cwd: ROOT });
  execFileSync("npm", ["pack", "--ignore-scripts", "--silent", "--pack-destination", project], {
    cwd: ROOT,
  });
  const tarball = join(project, `quorate-${QUORATE_VERSION}.tgz`);
  execFileSync("tar", ["-xzf", tarball, "--strip-components=1"], { cwd: installed });
  const manifest = JSON.parse(readFileSync(join(installed, "package.json"), "utf8")) as Record<
    string,
    object
  >;
  for (const name of Object.keys({
    ...manifest["dependencies"],
    ...manifest["optionalDependencies"],
  })) {
    const link = join(project, "node_modules", name);
    mkdirSync(dirname(link), { recursive: true });
    symlinkSync(join(ROOT, "node_modules", name), link);
  }
  writeFileSync(
    join(project, "api.mjs"),
    'export * from "quorate/client"; export * from "quorate/token";',
  );
  return project;
}

export function apiOf(project: string): Promise<Api> {
  return import(pathToFileURL(join(project, "api.mjs")).href) as Promise<Api>;
}

export function programOf(project: string, nodeFlags: readonly string[] = []): Program {
  const executable = join(project, "node_modules/quorate/node-runner/bin/quorate.js");
  return { label: "soak-members", command: process.execPath, args: [...nodeFlags, executable] };
}

/** Runs a `quorate` command, and returns its output. Throws if it fails. */
export async function runPacked(
  project: string,
  args: readonly string[],
  how: Run,
): Promise<string> {
  const program = [process.execPath, ...programOf(project).args];
  const { code, out, err } = await runQuorate(args, {
    milliseconds: COMMAND_MILLISECONDS,
    ...how,
    program,
  });
  if (code !== 0)
    throw new Error(`quorate ${args.join(" ")} exited with ${code}: ${out.toString()}${err}`);
  return out.toString();
}
