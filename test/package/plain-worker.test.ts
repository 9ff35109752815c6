/**
 * `quorate init --beside` in a plain Worker's project, from the packed package: its tests against the store,
 * and `wrangler dev` in the oldest release that init accepts and in the tested one.
 *
 * @module-tag retry-registry
 * @module-tag extended
 * @module-tag long
 */
import { mkdirSync, writeFileSync } from "node:fs";
import { dirname } from "node:path";
import { expect, test } from "vitest";
import { OLDEST_WRANGLER, testedDate } from "../../node-runner/cli/project/compatibility-date.ts";
import { vitestConfigText } from "../../node-runner/cli/project/templates.ts";
import { readLocalSecrets } from "../../node-runner/cli/project/local-secrets.ts";
import { JobQueue, connect } from "../../shared/sdk/client/index.ts";
import { freePorts } from "../support/processes/ports.ts";
import { APP_MILLISECONDS, PATIENTLY, usePackedPackage } from "./packed-package.ts";
import type { UserProject } from "./user-project.ts";

const packed = usePackedPackage();

const APP = `import { kvNamespace, openStore } from "quorate/edge";
export default {
  async fetch(request, env) {
    const kv = kvNamespace(openStore(env));
    return new Response(await kv.put("a", "stored").then(() => kv.get("a"), String));
  },
};`;

/** The function throws in line 4, and the job in line 5. */
const STORE = `import { defineFunctions, defineJob } from "quorate/client";
import { withFunctions } from "quorate/edge";
const functions = defineFunctions({
  greet: async (tx) => (await tx.get("nobody")).name,
  mail: defineJob({ attempts: 1, run: async ({ value }) => value.user.name }),
});
export class PeerObject extends withFunctions(functions) {}
export { default } from "quorate/edge";`;

/** It calls the app, and counts the key that init's test counts too. */
const APP_TEST = `import { env, exports } from "cloudflare:workers";
import { openStore } from "quorate/edge";
import { expect, test } from "vitest";
test("the app reaches a store of this file's own", { timeout: 60_000 }, async () => {
  expect(await (await exports.default.fetch("http://app/")).text()).toBe("stored");
  expect(await openStore(env).increment("count")).toBe(1);
});`;

function write(project: UserProject, files: Readonly<Record<string, string>>): void {
  for (const [name, text] of Object.entries(files)) {
    mkdirSync(dirname(project.path(name)), { recursive: true });
    writeFileSync(project.path(name), text);
  }
}

function createApp(name: string, date: string): UserProject {
  const project = packed.emptyProject(name);
  write(project, {
    "package.json": '{ "name": "app", "private": true }',
    "wrangler.jsonc": JSON.stringify({ name, main: "src/index.ts", compatibility_date: date }),
    "src/index.ts": APP,
  });
  return project;
}

/** Starts the app before its store, and then has a function and a job throw. */
async function develop(project: UserProject, errorWithoutStore: string): Promise<void> {
  const [port, inspector, storePort, storeInspector] = await freePorts(4);
  const visit = async (): Promise<string> => (await fetch(`http://localhost:${port}`)).text();
  await project.serve(`npx wrangler dev --port=${port} --inspector-port=${inspector}`, "Ready on");
  expect.soft(await visit()).toContain(errorWithoutStore);

  write(project, { "store-worker/index.ts": STORE });
  const flags = `--port=${storePort} --inspector-port=${storeInspector}`;
  const server = await project.serve(`npm run store:dev -- ${flags}`, "Ready on");
  await expect.poll(visit, PATIENTLY).toBe("stored");

  const token = readLocalSecrets(project.folder).variables["QUORATE_SECRET"];
  await using store = connect({ edge: `http://localhost:${storePort}`, token });
  const response = await fetch(`http://localhost:${storePort}/functions/greet`, {
    method: "POST",
    headers: { authorization: `Bearer ${token}` },
    body: "[]",
  });
  const problem = await response.text();
  expect(problem).toContain("Cannot read properties");
  expect(problem).not.toMatch(/index\.[jt]s/);
  await new JobQueue(store, "mail").add("{}");
  for (const line of [4, 5]) {
    await expect.poll(() => server.log, PATIENTLY).toContain(`store-worker/index.ts:${line}:`);
  }
}

test(
  "with the tested wrangler, the app's own tests reach the store",
  { timeout: APP_MILLISECONDS },
  async () => {
    const project = createApp("newest", testedDate());
    write(project, {
      "vitest.config.mts": vitestConfigText("wrangler.jsonc"),
      "test/app.test.ts": APP_TEST,
    });
    await project.run(`npm install ${packed.tarball} vitest@4.1 @cloudflare/vitest-plugin@1`);
    await project.run("npx quorate init --beside && npm install");
    expect.soft(await project.run("npm test")).toMatch(/Tests +2 passed/);
    await develop(project, "npm run store:dev");
  },
);

test("the oldest wrangler runs what init writes", { timeout: APP_MILLISECONDS }, async () => {
  const project = createApp("oldest", "2025-01-01");
  await project.run(`npm install ${packed.tarball} wrangler@${OLDEST_WRANGLER.version}.0`);
  await project.run("npx quorate init --beside");
  expect(project.read("store-worker/wrangler.jsonc")).toContain(OLDEST_WRANGLER.date);
  // This wrangler doesn't say why a Durable Object is unavailable, so the client can't give advice.
  await develop(project, "HTTP 503: Service Unavailable");
});
