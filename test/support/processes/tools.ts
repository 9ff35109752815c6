/**
 * External programs that some tests need, such as etcd and Chromium. A missing one skips those tests and says so.
 * With `QUORATE_REQUIRE_TOOLS=true`, as in CI, it fails them, so that no coverage disappears unnoticed.
 */
import { execFileSync } from "node:child_process";
import { accessSync, constants } from "node:fs";
import { delimiter, join } from "node:path";
import { describe, test } from "vitest";

const DEBIAN_PACKAGES: Readonly<Record<string, string>> = {
  etcd: "etcd-server",
  etcdctl: "etcd-client",
  chromium: "chromium",
  h2load: "nghttp2-client",
  nghttp: "nghttp2-client",
};

const CONDA_PACKAGES: Readonly<Record<string, string>> = {
  helm: "kubernetes-helm",
  "docker-compose": "docker-compose",
  "kube-apiserver": "kubernetes-server",
  kubectl: "kubernetes-client",
  weed: "seaweedfs",
};

const GENERATORS: readonly string[] = ["openapi-python-client", "oapi-codegen"];
export const PATRONI_TOOLS: readonly string[] = ["patroni", "patronictl", "initdb", "psql"];

function describePackage(name: string): string {
  if (name === "go") return "Go 1.27 or newer";
  if (GENERATORS.includes(name)) return "see install_generators in .ci/run";
  if (PATRONI_TOOLS.includes(name)) return "see install_patroni in .ci/run";
  const conda = CONDA_PACKAGES[name];
  if (conda !== undefined) return `conda-forge package ${conda}`;
  return `Debian package ${DEBIAN_PACKAGES[name] ?? name}`;
}

/** The path of an executable on PATH, or undefined. */
export function findTool(name: string): string | undefined {
  for (const folder of (process.env["PATH"] ?? "").split(delimiter)) {
    const path = join(folder, name);
    try {
      accessSync(path, constants.X_OK);
      return path;
    } catch {
      // Not in this folder.
    }
  }
  return undefined;
}

/** `describe` for a suite that needs external tools. */
export function describeWithTools(names: readonly string[], title: string, body: () => void): void {
  withTools(names, title, (isSkipped) => describe.skipIf(isSkipped)(title, body));
}

/** `test` for a single test that needs external tools. */
export function testWithTools(
  names: readonly string[],
  title: string,
  body: () => Promise<void>,
): void {
  withTools(names, title, (isSkipped) => test.skipIf(isSkipped)(title, body));
}

function withTools(
  names: readonly string[],
  title: string,
  define: (isSkipped: boolean) => void,
): void {
  const missing = names
    .filter((name) => findTool(name) === undefined)
    .map((name) => `${name} (${describePackage(name)})`)
    .join(", ");
  if (missing !== "" && process.env["QUORATE_REQUIRE_TOOLS"] === "true") {
    test(`${title}: needs ${missing}`, () => {
      throw new Error(`not installed: ${missing}`);
    });
    return;
  }
  if (missing !== "") console.warn(`skipped: ${title}: not installed: ${missing}`);
  define(missing !== "");
}

/** What an etcd says of itself: MAJOR.MINOR.PATCH. */
export function etcdVersion(command: string): string {
  const output = execFileSync(command, ["--version"], { encoding: "utf8" });
  const version = /etcd Version: (\d+\.\d+\.\d+)/.exec(output)?.[1];
  if (version === undefined) throw new Error(`${command} --version is not understood: ${output}`);
  return version;
}

/** Debian's etcd as `etcd MAJOR.MINOR`, the way `known-differences.txt` names it; `etcd` when it isn't installed. */
export function etcdLabel(): string {
  const command = findTool("etcd");
  if (command === undefined) return "etcd";
  return `etcd ${etcdVersion(command).split(".").slice(0, 2).join(".")}`;
}
