/**
 * The tutorial's app of an earlier release gets today's package, and then today's declarations, while a page
 * of that release keeps writing from another time zone.
 */
import { execFileSync } from "node:child_process";
import { generateKeyPairSync } from "node:crypto";
import { symlinkSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import type { Plugin } from "esbuild";
import { expect, onTestFinished, test } from "vitest";
import { bundle, startEdge } from "../../../node-runner/cli/dev/edge.ts";
import type { RunningEdge } from "../../../node-runner/cli/dev/edge.ts";
import { PATIENT } from "../../edge/edge.ts";
import { ROOT } from "../../runner/plan.ts";
import { Child } from "../../support/processes/child.ts";
import { eventually } from "../../support/processes/eventually.ts";
import { freePorts } from "../../support/processes/ports.ts";
import { makeTempDir, removeTempDir } from "../../support/processes/temp-dir.ts";
import { SECRET } from "../../workerd-cluster/processes.ts";
import {
  LAST_RELEASE,
  RELEASE_0_3,
  RELEASE_0_4,
  hasLastRelease,
} from "../../workerd-cluster/scripts.ts";

const WORKER = "examples/board/worker/index.ts";
const ROUNDS_PER_DEPLOY = 10;
const { privateKey } = generateKeyPairSync("ec", { namedCurve: "P-256" });
const JWT_KEY = JSON.stringify({ ...privateKey.export({ format: "jwk" }), alg: "ES256" });

/** It writes through a function and through its own copy of the collection. Any error ends it. */
const PAGE = `
  import assert from "node:assert/strict";
  import { connect, functionsOf, tokenFrom } from "quorate/client";
  import { tasks } from "./examples/board/worker/data.ts";

  const [url, secret, name] = process.argv.slice(2);
  const options = { edge: url + "/store", store: "acme", timeoutMilliseconds: 60_000 };
  const api = functionsOf(connect({ ...options, token: tokenFrom(url + "/api/token?team=acme&name=" + name) }));
  const store = connect({ ...options, token: secret });
  assert.notEqual(new Date().getTimezoneOffset(), 0);
  const board = await api.addBoard("Plans");
  for (let round = 1; round < 2000; round += 1) {
    await api.addTask(board, "by a function");
    const task = { board, title: "by the page", author: name, status: "open", changedAt: Date.now() };
    await tasks.in(store).put(name + round, task);
    assert.deepEqual(await api.myBoards(), [{ id: board, title: "Plans", open: 2 * round }]);
    assert.equal(await tasks.in(store).query("byBoard", { equals: board }).count(), 2 * round);
    assert.deepEqual((await tasks.in(store).check()).problems, []);
    console.log("round", (await store.get("tasks/catalog")).value);
    await new Promise((resolve) => setTimeout(resolve, 100));
  }`;

/** Resolves the package's entries to the sources in `root`. */
function packageIn(root: string): Plugin {
  return {
    name: "package",
    setup(build) {
      build.onResolve({ filter: /^quorate\/client$/ }, () => ({
        path: join(root, "shared/sdk/client/index.ts"),
      }));
      build.onResolve({ filter: /^quorate\/edge$/ }, () => ({
        path: join(root, "worker/edge.ts"),
      }));
    },
  };
}

test.skipIf(!hasLastRelease()).for([RELEASE_0_3, RELEASE_0_4, LAST_RELEASE])(
  "the tutorial's app of %s is upgraded without a failed call or a lost task",
  { timeout: 200_000 },
  async (release) => {
    const old = makeTempDir("tutorial");
    let edge: RunningEdge | undefined;
    onTestFinished(async () => {
      await edge?.stop();
      removeTempDir(old);
    });
    const archive = join(old, "sources.tar");
    const paths = ["shared", "worker", "examples/board/worker", "tsconfig.base.json"];
    execFileSync("git", ["archive", "--output", archive, release, ...paths], { cwd: ROOT });
    execFileSync("tar", ["-xf", archive], { cwd: old });
    symlinkSync(join(ROOT, "node_modules"), join(old, "node_modules"));
    writeFileSync(join(old, "page.js"), PAGE);

    const [port = 0] = await freePorts(1);
    const deploy = async (from: {
      readonly app: string;
      readonly package: string;
    }): Promise<void> => {
      const script = await bundle(join(from.app, WORKER), [packageIn(from.package)]);
      const variables = {
        ...PATIENT,
        QUORATE_VOTERS: "1",
        QUORATE_SECRET: SECRET,
        QUORATE_JWT_KEYS: JWT_KEY,
      };
      await edge?.stop();
      edge = await startEdge({
        port,
        dataDir: join(old, "data"),
        variables,
        script,
        peers: "durable",
      });
    };
    const openPage = async (user: string, installed: Plugin): Promise<Child> => {
      const path = join(old, `${user}.mjs`);
      writeFileSync(path, await bundle(join(old, "page.js"), [installed]));
      const child = await Child.start({
        command: process.execPath,
        args: [path, `http://127.0.0.1:${port}`, SECRET, user],
        env: { TZ: "America/New_York" },
        readyText: "round {",
      });
      onTestFinished(() => child.stop());
      return child;
    };
    await deploy({ app: old, package: old });
    const page = await openPage("ada", packageIn(old));
    const roundsWith = (catalog: string): Promise<void> =>
      eventually(`the page writes while the catalog has ${catalog}`, async () => {
        const rounds = page.log
          .split("\n")
          .filter((line) => line.includes(catalog) && !line.includes("comparison"));
        expect(rounds.length, page.log.slice(-2000)).toBeGreaterThanOrEqual(ROUNDS_PER_DEPLOY);
      });

    await roundsWith('"state":"ready"');
    await deploy({ app: old, package: ROOT });
    // Since 0.5.0, the tutorial declares the fields of its indexes.
    const hasFields = release === LAST_RELEASE;
    await roundsWith(hasFields ? '"identity":"fields:' : '"identity":"version:none:');
    await deploy({ app: ROOT, package: ROOT });
    await roundsWith('"identity":"fields:');

    expect(page.running).toBe(true);
    if (hasFields) return;

    // A page with today's package and the old declarations makes the voter compare its keys.
    const newerPage = await openPage("bob", packageIn(ROOT));
    await newerPage.logged('"comparison":"due"');
    expect(newerPage.running).toBe(true);
    await newerPage.stop();
    const seen = page.log.length;
    await eventually("the comparison ends", async () =>
      expect(page.log.slice(seen)).toMatch(/^round (?!.*(?:comparison|refused)).*\n/m),
    );
    expect(page.running).toBe(true);
  },
);
