/**
 * Follows the README from an empty folder, with the tarball and with a git URL: real installs from
 * the registry.
 *
 * @module-tag retry-registry
 * @module-tag extended
 * @module-tag long
 */
import { existsSync, globSync, readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { afterAll, beforeAll, describe, expect, test } from "vitest";
import { QUORATE_VERSION } from "../../node-runner/system/version.ts";
import { connect } from "../../shared/sdk/client/index.ts";
import { freePorts, isFree, reserve } from "../support/processes/ports.ts";
import { makeTempDir, removeTempDir } from "../support/processes/temp-dir.ts";
import { PATRONI_TOOLS, describeWithTools } from "../support/processes/tools.ts";
import { followPatroniPage } from "./patroni.ts";
import { KUBERNETES_TOOLS, followKubernetesPage } from "./kubernetes.ts";
import { followProductionPage } from "./production.ts";
import { followTutorial } from "./tutorial.ts";
import { describeGeneratedProjects } from "./generated-projects.ts";
import { UserProject, copyWorkingTree, leaveCheckout, linkModules } from "./user-project.ts";

const ROOT = join(import.meta.dirname, "..", "..");
const README = readFileSync(join(ROOT, "README.md"), "utf8");
const TARBALL = `quorate-${QUORATE_VERSION}.tgz`;
const READY = "quorate is ready";
/** An install takes minutes of CPU, and shares two processors with other suites. */
const INSTALL_MILLISECONDS = 1_200_000;

/** Returns a command after checking that the README has it. */
function documented(command: string): string {
  expect(README).toContain(command);
  return command;
}

const folder = makeTempDir("install");
const clone = new UserProject(join(folder, "quorate"));
const projects = {
  tarball: new UserProject(join(folder, "from-tarball")),
  git: new UserProject(join(folder, "from-git")),
};
let gitInstallLog: string;

beforeAll(async () => {
  leaveCheckout();
  copyWorkingTree(clone);
  const identity = "-c user.name=test -c user.email=test@example.com -c commit.gpgsign=false";
  await clone.run(`git init -q && git add -A && git ${identity} commit -qm copy`);
  linkModules(clone);
  for (const project of Object.values(projects)) await project.run(documented("npm init -y"));
  await projects.git.run("echo allow-git=root >> .npmrc");
  [gitInstallLog] = await Promise.all([
    projects.git.run(`npm install git+file://${clone.folder} --foreground-scripts 2>&1`),
    clone
      .run(documented("npm pack"))
      .then(() => projects.tarball.run(`npm install ${clone.path(TARBALL)}`)),
  ]);
}, INSTALL_MILLISECONDS);
afterAll(() => removeTempDir(folder), INSTALL_MILLISECONDS);

/** Returns the flags and the edge's URL for a cluster on free ports. */
async function freeCluster(members: 1 | 3): Promise<{ flags: string; port: number; edge: string }> {
  const [edgePort] = await freePorts(1);
  for (let attempt = 0; attempt < 50; attempt += 1) {
    // All ports must be below the ephemeral range.
    const port = 2400 + Math.floor(Math.random() * 360);
    const wanted = [0, 20_000, 30_000]
      .slice(0, members)
      .flatMap((at) => [port + at, port + at + 1]);
    if (!wanted.every(reserve) || !(await Promise.all(wanted.map(isFree))).every(Boolean)) continue;
    const flags = `--port=${port} --edge-port=${edgePort}${members === 1 ? " --members=1" : ""}`;
    return { flags, port, edge: `http://127.0.0.1:${edgePort}` };
  }
  throw new Error("no free ports");
}

/** Writes and watches through the edge's WebSocket. */
async function expectWorkingStore(edge: string, token?: string): Promise<void> {
  await using store = connect({ edge, ...(token !== undefined && { token }) });
  const { revision } = await store.put("app/color", "green");
  const changes = store.watch("app/color", { fromRevision: revision })[Symbol.asyncIterator]();
  expect((await changes.next()).value?.entry.value).toBe("green");
}

test("a git install reports its steps, and builds the tarball's package without the test tools", () => {
  const installed = ({ folder: cwd }: UserProject): string[] =>
    globSync("node_modules/quorate/**", { cwd }).sort();
  expect(installed(projects.git)).toEqual(installed(projects.tarball));
  // Types that the build's packages lack would turn into `any`.
  const differing = installed(projects.git)
    .filter((path) => path.endsWith(".d.ts"))
    .filter((path) => projects.git.read(path) !== projects.tarball.read(path));
  expect(differing).toEqual([]);
  expect(gitInstallLog).toMatch(/quorate: building \(1\/4\)[^]*building \(4\/4\)/);
});

test("npm installs none of the test tools to prepare a git dependency", async () => {
  const fresh = new UserProject(join(folder, "fresh"));
  await fresh.run(`git clone -q ${clone.folder} .`);
  const plan = await fresh.run("npm install --dry-run --force --ignore-scripts --include=dev");
  expect(plan).toContain("add esbuild");
  expect(plan).not.toMatch(/^add (workerd|wrangler|node|bun|deno|vitest) /m);
});

test("the package's member and commands print no warning of Node", async () => {
  const data = new UserProject(join(folder, "warnings"));
  const quorate = "node_modules/.bin/quorate";
  const { flags, port, edge } = await freeCluster(1);
  await projects.tarball.serve(`${quorate} dev ${flags} --data-dir=${data.folder}`, READY);
  await expectWorkingStore(edge);
  const get = `${quorate} get app/color --endpoints=127.0.0.1:${port} 2>&1`;
  expect(await projects.tarball.run(get)).toBe("app/color\ngreen\n");
  expect(data.read("log", "peer1.log")).not.toContain("Warning");
});

describe.each(["tarball", "git"] as const)("installed from %s", (source) => {
  const project = projects[source];

  test("dev serves a cluster and the edge on Node, and keeps its data", async () => {
    expect(existsSync(project.path("node_modules", "node"))).toBe(false);
    const { flags, port, edge } = await freeCluster(source === "tarball" ? 3 : 1);
    const command = `${documented("npx quorate dev")} ${flags}`;
    const first = await project.serve(command, READY);
    expect(first.log).toContain("on Node, because this project has no miniflare");
    const curl = (line: string): Promise<string> =>
      project.run(documented(line).replace("http://127.0.0.1:8787", edge));
    await curl("curl -X PUT --data hello 'http://127.0.0.1:8787/kv?key=greeting'");
    await expectWorkingStore(edge);
    const [, hello = "", printed] = /```js\n([^]*?\/\/ (.*\n))```/.exec(README) ?? [];
    writeFileSync(project.path("hello.mjs"), hello.replace("http://127.0.0.1:8787", edge));
    expect(await project.run(documented("node hello.mjs"))).toBe(printed);
    const page = await fetch(`${edge}/console`, { headers: { accept: "text/html" } });
    expect(await page.text()).toContain("<title>Quorate</title>");
    await first.ctrlC();
    await expect.poll(() => isFree(port)).toBe(true);

    await project.serve(command, READY);
    expect(await curl("curl 'http://127.0.0.1:8787/kv?key=greeting'")).toBe("hello");
    await expect(project.run("npx quorate dev --serverless")).rejects.toThrow(
      "Run: npm install --save-dev miniflare",
    );
  });

  test("a member runs in place of etcd, and locks its directory", async () => {
    const member = async (): Promise<{ command: string; url: string }> => {
      const [url = "", peer] = (await freePorts(2)).map((port) => `http://127.0.0.1:${port}`);
      const urls = `--listen-client-urls=${url} --advertise-client-urls=${url} --listen-peer-urls=${peer}`;
      return { command: `${documented("npx quorate --data-dir=my-data")} ${urls}`, url };
    };
    const { command, url } = await member();
    await project.serve(command, "ready to serve client requests");
    const put = `${documented("npx quorate put greeting hello")} --endpoints=${url}`;
    expect(await project.run(put)).toBe("OK\n");
    await expect(project.run((await member()).command)).rejects.toThrow("is in use by process");
  });
});

// The first test shows that both sources install the same files, so one of them stands for both here.
describe("a Worker's project", () => {
  const project = projects.tarball;

  test(
    "init makes a Worker that passes its test and its type check, and deploys",
    async () => {
      expect(await project.run(documented("npx quorate init"))).toContain("created wrangler.jsonc");
      await project.run("npm install");
      expect(await project.run(documented("npm test"))).toContain("1 passed");
      expect(await project.run("npx tsc")).toBe("");
      expect(await project.run("npx wrangler deploy --dry-run")).toContain("PeerObject");
      expect(await project.run("npx quorate init")).toContain("nothing was changed");
    },
    INSTALL_MILLISECONDS,
  );

  test("wrangler dev serves that Worker, which accepts a created token", async () => {
    const [port, inspector] = await freePorts(2);
    const flags = `--ip=127.0.0.1 --port=${port} --inspector-port=${inspector}`;
    await project.serve(`${documented("npx wrangler dev")} ${flags}`, "Ready on");
    const url = `http://127.0.0.1:${port}`;
    expect(await (await fetch(url)).text()).toBe("visit 1\n");
    const token = await project.run(documented("npx quorate token create --read=app/ --ttl=1h"));
    const status = async (method: string, key: string, bearer: string): Promise<number> => {
      const headers = { authorization: `Bearer ${bearer.trim()}` };
      return (await fetch(`${url}/store/kv?key=${key}`, { method, headers })).status;
    };
    const secret = /QUORATE_SECRET='(.*)'/.exec(project.read(".dev.vars"))?.[1] ?? "";
    await expectWorkingStore(`${url}/store`, secret);
    expect(await status("GET", "app/color", token)).toBe(200);
    expect(await status("GET", "visits", token)).toBe(403);
    expect(await status("DELETE", "app/color", token)).toBe(403);
    expect(await status("GET", "app/color", "")).toBe(401);
  });

  test("with wrangler's miniflare, dev runs a serverless store of one voter", async () => {
    const [port] = await freePorts(1);
    const command = `${documented("npx quorate dev --serverless")} --edge-port=${port}`;
    const { log } = await project.serve(command, READY);
    expect(log).toContain("the store has 1 voter\n");
    const token = await project.run("npx quorate token create --read=app/ --write=app/");
    await expectWorkingStore(`http://127.0.0.1:${port}`, token.trim());
  });
});

describeGeneratedProjects(join(folder, "generated"), clone.path(TARBALL), INSTALL_MILLISECONDS);

test("the miniflare that --serverless asks for runs on this Node, and keeps the data", async () => {
  const project = new UserProject(join(folder, "serverless"));
  const [port] = await freePorts(1);
  const executable = projects.tarball.path("node_modules", ".bin", "quorate");
  const command = `${executable} dev --serverless --edge-port=${port}`;
  const refusal = await project.run(`${command} 2>&1 || true`);
  const [, remedy = "false"] = /Run: (npm install .*)/.exec(refusal) ?? [];
  await project.run(`npm init -y && ${remedy}`);
  const url = `http://127.0.0.1:${port}/kv?key=greeting`;
  const first = await project.serve(command, READY);
  await fetch(url, { method: "PUT", body: "hello" });
  await first.ctrlC();
  await project.serve(command, READY);
  expect(await (await fetch(url)).text()).toBe("hello");
});

test("the package's own wrangler.toml deploys", async () => {
  const config = "--config node_modules/quorate/wrangler.toml --env serverless";
  const output = await projects.tarball.run(`npx wrangler deploy ${config} --dry-run`);
  expect(output).toContain("PeerObject");
});

describeWithTools(["openssl", "curl"], "the production page", () => {
  test(
    "works word for word, from the tarball, with the Worker and with Deno",
    () => followProductionPage(join(folder, "production"), clone.path(TARBALL)),
    INSTALL_MILLISECONDS,
  );
});

describeWithTools([...PATRONI_TOOLS, "openssl"], "the Patroni page", () => {
  test(
    "works word for word, from the tarball: the primary outlasts the store, and fails over in 30 s",
    () => followPatroniPage(projects.tarball.path("node_modules")),
    INSTALL_MILLISECONDS,
  );
});

describeWithTools(KUBERNETES_TOOLS, "the Kubernetes page", () => {
  test(
    "works word for word, from the tarball",
    () => followKubernetesPage(join(folder, "kubernetes"), projects.tarball.path("node_modules")),
    INSTALL_MILLISECONDS,
  );
});

describeWithTools(["chromium"], "the tutorial", () => {
  test(
    "works word for word, from the tarball",
    () => followTutorial(join(folder, "tutorial"), clone.path(TARBALL)),
    INSTALL_MILLISECONDS,
  );
});
