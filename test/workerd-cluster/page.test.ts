/**
 * Runs the commands of `docs/serverless/self-host.md`, with the package's build and on loopback.
 *
 * @module-tag extended
 */
import { execFile } from "node:child_process";
import { randomUUID } from "node:crypto";
import { mkdirSync, readFileSync, rmSync, symlinkSync } from "node:fs";
import { join } from "node:path";
import { promisify } from "node:util";
import { expect, onTestFinished, test } from "vitest";
import { connect } from "../../shared/sdk/client/index.ts";
import { ROOT } from "../runner/plan.ts";
import { Child } from "../support/processes/child.ts";
import { eventually } from "../support/processes/eventually.ts";
import { freePorts } from "../support/processes/ports.ts";
import { makeTempDir, removeTempDir } from "../support/processes/temp-dir.ts";
import { testWithTools } from "../support/processes/tools.ts";
import { BUCKET_NAME, startBucket } from "./bucket.ts";

const PAGE = readFileSync(join(ROOT, "docs", "serverless", "self-host.md"), "utf8");
const BLOCKS = Array.from(PAGE.matchAll(/^```sh\n(.*?)^```/gms), ([, block = ""]) => block);
const [SET_UP = "", VARIABLES = "", SERVE = "", USE = ""] = BLOCKS;

type Variables = Readonly<Record<string, string>>;

/** Returns a folder in which the three packages are installed. */
function createProject(): string {
  const project = makeTempDir("self-host");
  onTestFinished(() => removeTempDir(project));
  mkdirSync(join(project, "node_modules"));
  symlinkSync(ROOT, join(project, "node_modules", "quorate"));
  for (const name of [".bin", "workerd", "esbuild"]) {
    symlinkSync(join(ROOT, "node_modules", name), join(project, "node_modules", name));
  }
  return project;
}

async function run(cwd: string, script: string, variables: Variables = {}): Promise<string> {
  const env = { ...process.env, no_proxy: "*", ...variables };
  return (await promisify(execFile)("bash", ["-ec", script], { cwd, env, timeout: 60_000 })).stdout;
}

async function serve(cwd: string, command: string, env: Variables = {}): Promise<Child> {
  const args = ["-c", `exec ${command}`];
  const child = await Child.start({ command: "bash", args, cwd, env, readyText: "Listening on" });
  onTestFinished(async () => {
    child.kill("SIGKILL");
    await child.ended();
  });
  return child;
}

testWithTools(
  ["weed", "curl"],
  "the page's commands start a store that outlives its disk",
  async () => {
    const project = createProject();
    const bucket = await startBucket();
    onTestFinished(() => bucket.stop());
    const [port, clusterPort] = await freePorts(2);
    const onFreePorts = (block: string): string =>
      block.replaceAll(":8787", `:${port}`).replaceAll(":7000", `:${clusterPort}`);
    const variables = {
      ADDRESS: "127.0.0.1",
      WORKERD_CLUSTER_KEY: randomUUID(),
      WORKERD_CLUSTER_BUCKET: `s3://${BUCKET_NAME}/quorate`,
      ...bucket.variables,
    };
    expect(BLOCKS).toHaveLength(4);
    expect(VARIABLES.match(/(?<=^export )\w+/gm)).toEqual(Object.keys(variables));

    const token = await run(project, `${SET_UP}printf %s "$QUORATE_SECRET"`);
    const first = await serve(project, onFreePorts(SERVE), variables);
    const use = () => run(project, onFreePorts(USE), { ...variables, QUORATE_SECRET: token });
    expect(await eventually("the store serves", use)).toMatch(/hello$/);

    await first.stop();
    rmSync(join(project, "data"), { recursive: true });
    await serve(project, onFreePorts(SERVE), variables);
    const store = connect({ edge: `http://127.0.0.1:${port}`, token, transport: "socket" });
    onTestFinished(() => store.close());
    const entry = await eventually("the store serves again", () => store.get("greeting"));
    expect(entry?.value).toBe("hello");
  },
);

test("without a secret, the configuration refuses even a caller that appears to be on loopback", async () => {
  const project = createProject();
  const [port] = await freePorts(1);
  await run(project, "cp -R node_modules/quorate/deploy/workerd store");
  await serve(project, `node_modules/.bin/workerd serve store -s http=127.0.0.1:${port}`);
  const headers = { "cf-connecting-ip": "127.0.0.1" };
  const response = await fetch(`http://127.0.0.1:${port}/kv/greeting`, { headers });
  expect(response.status).toBe(403);
  expect(await response.text()).toContain("set QUORATE_SECRET");
});
