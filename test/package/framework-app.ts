/**
 * Follows docs/serverless/frameworks.md in an app of `apps/`, from the packed package: init, the dev server,
 * the type check, the build, and that build in workerd. Chromium visits the page of both servers.
 *
 * To repeat a run quickly, name a packed package in `APPS_TARBALL`, and a folder that keeps the
 * installs in `APPS_FOLDER`.
 */
import { cpSync, readdirSync, rmSync, writeFileSync } from "node:fs";
import { delimiter, dirname, join } from "node:path";
import { afterAll, beforeAll, expect, onTestFinished, test } from "vitest";
import { readLocalSecrets } from "../../node-runner/cli/project/local-secrets.ts";
import { QUORATE_VERSION } from "../../node-runner/system/version.ts";
import { connect } from "../../shared/sdk/client/index.ts";
import type { Store } from "../../shared/sdk/client/index.ts";
import { Browser } from "../support/processes/browser.ts";
import { freePorts } from "../support/processes/ports.ts";
import { makeTempDir, removeTempDir } from "../support/processes/temp-dir.ts";
import { describeWithTools } from "../support/processes/tools.ts";
import { UserProject, copyWorkingTree, leaveCheckout, linkModules } from "./user-project.ts";

export interface App {
  /** Its folder in `apps/`. */
  readonly name: string;
  readonly isReact?: true;
  /** Whether it has a Worker of its own, and so takes `--beside` and calls `openStore`. */
  readonly hasOwnWorker?: true;
  /** A route that returns the item "item" of unstorage. */
  readonly storageRoute?: string;
}

const APP_MILLISECONDS = 900_000;
/** A dev server compiles a page when it is first asked for. */
const PATIENTLY = { timeout: 90_000, interval: 250 };

export function describeApps(apps: readonly App[]): void {
  describeWithTools(["chromium"], "an app that follows the manual", () => {
    let folder: string;
    let tarball: string;
    beforeAll(async () => {
      folder = makeTempDir("apps");
      leaveCheckout();
      Object.assign(process.env, {
        // The frameworks need a newer Node than the package does.
        PATH: dirname(process.execPath) + delimiter + process.env["PATH"],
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

    test.for(apps)("$name", { timeout: APP_MILLISECONDS }, async (app) => {
      const project = new UserProject(join(process.env["APPS_FOLDER"] ?? folder, app.name));
      copyApp(app, project);
      await project.run(`npm install ${tarball}`);
      await followManual(app, project);
    });
  });
}

/** Packs a copy, because other tests use the checkout's build meanwhile. */
async function pack(folder: string): Promise<string> {
  const copy = new UserProject(folder);
  copyWorkingTree(copy);
  linkModules(copy);
  await copy.run("npm run prepare && npm pack --ignore-scripts --silent");
  return copy.path(`quorate-${QUORATE_VERSION}.tgz`);
}

function copyApp(app: App, project: UserProject): void {
  const leftOver = readdirSync(project.folder).filter(
    (name) => !/^(node_modules|package-lock)/.test(name),
  );
  for (const name of leftOver) rmSync(project.path(name), { recursive: true });
  for (const part of ["common", ...(app.isReact ? ["react"] : []), app.name]) {
    cpSync(join(import.meta.dirname, "apps", part), project.folder, { recursive: true });
  }
  if (!app.hasOwnWorker) return;
  replaceIn(project, "lib/visit.ts", /connect\(.*\)/, "openStore(env)");
  replaceIn(project, "lib/visit.ts", /^/, 'import { openStore } from "quorate/edge";\n');
}

function replaceIn(project: UserProject, file: string, pattern: RegExp, text: string): void {
  expect(project.read(file)).toMatch(pattern);
  writeFileSync(project.path(file), project.read(file).replace(pattern, text));
}

async function followManual(app: App, project: UserProject): Promise<void> {
  const advice = await project.run(`npx quorate init ${app.hasOwnWorker ? "--beside" : ""}`);
  const [call] = /(connect|openStore)\(.*\)/.exec(project.read("lib/visit.ts")) ?? [];
  expect(advice).toContain(call);
  await project.run("npx wrangler types");

  // Other tests run at the same time, so free ports replace those that init has written.
  const [storePort, port, storeInspector, inspector] = await freePorts(4);
  const origin = `http://localhost:${port}`;
  replaceIn(project, "store-worker/wrangler.jsonc", /8787/, `${storePort}`);
  replaceIn(project, "store-worker/.dev.vars", /http:\/\/localhost:\d+/, origin);
  replaceIn(project, ".dev.vars", /localhost:8787/, `localhost:${storePort}`);
  await project.serve(`npm run store:dev -- --inspector-port=${storeInspector}`, "Ready on");
  const { variables } = readLocalSecrets(project.folder);
  await using store = connect({
    edge: variables["QUORATE_URL"],
    token: variables["QUORATE_SECRET"],
  });
  const browser = await Browser.start();
  onTestFinished(() => browser.stop());

  const visit = async (command: string): Promise<void> => {
    await seed(store);
    const server = await project.serve(command, `localhost:${port}`);
    try {
      await checkServer(app, origin, store);
      await checkPage(browser, origin, store);
    } catch (cause) {
      throw new Error(`${command}:\n${server.log.slice(-4000)}`, { cause });
    }
    await server.ctrlC();
  };
  await visit(`npm run dev -- --port=${port}`);
  await project.run("npm run check");
  await project.run("npm run build:worker");
  await visit(`npx wrangler dev --port=${port} --inspector-port=${inspector}`);
}

async function seed(store: Store<string>): Promise<void> {
  await store.put("flags/greeting", "Welcome");
  await store.put("public/banner", "Winter sale");
  await store.put("public/posts/1", "First", { ttl: 3600 });
  await store.delete("public/posts/2");
  await store.put("unstorage:item", "stored");
}

/** Checks the session, the flag, the rate limit and the rendered values. */
async function checkServer(app: App, origin: string, store: Store<string>): Promise<void> {
  const get = async (path: string, session = "unknown"): Promise<string> => {
    const headers = { cookie: `session=${session}`, accept: "text/html" };
    const signal = AbortSignal.timeout(PATIENTLY.timeout);
    return (await fetch(origin + path, { headers, signal })).text();
  };
  await expect.poll(() => get("/"), PATIENTLY).toMatch(/>Winter sale<\/h1>[^]*>First<\/li>/);
  const session = crypto.randomUUID();
  await store.put(`sessions/${session}`, "Ada", { ttl: 3600 });
  for (const greeting of ["Welcome, Ada", "Welcome, Ada", "Welcome, Ada", "Too many visits"]) {
    expect(await get("/", session)).toContain(`>${greeting}</p>`);
  }
  expect(await get("/", crypto.randomUUID())).toContain(">Welcome, guest</p>");
  if (app.storageRoute !== undefined) expect(await get(app.storageRoute)).toBe("stored");
}

/** Records each text that the heading and the list ever show, and complaints about hydration. */
const RECORDER = `
  globalThis.seen = { h1: [], ul: [], complaints: [] };
  new MutationObserver(() => {
    for (const tag of ["h1", "ul"]) {
      const text = document.querySelector(tag)?.textContent.trim() ?? "";
      if (text !== (seen[tag].at(-1) ?? "")) seen[tag].push(text);
    }
  }).observe(document, { subtree: true, childList: true, characterData: true });
  addEventListener("error", ({ message }) => seen.complaints.push(message));
  console.warn = console.error = (...words) => {
    if (/hydrat/i.test(words.join())) seen.complaints.push(words.join());
  };
  globalThis.WebSocket = class extends WebSocket {
    constructor(url, protocols) {
      super(url, protocols);
      if (String(url).includes("/link")) this.addEventListener("message", () => (globalThis.isLive = true));
    }
  };`;

/** Checks that the page hydrates without a flash, and then follows the store. */
async function checkPage(browser: Browser, origin: string, store: Store<string>): Promise<void> {
  const page = await browser.open(origin, "true", RECORDER);
  // Vite may load the page again, once it has bundled the dependencies.
  await expect.poll(() => page.run("globalThis.isLive ?? seen"), PATIENTLY).toBe(true);
  await store.put("public/banner", "Spring sale");
  await expect.poll(() => page.run("seen.h1")).toContain("Spring sale");
  await store.delete("public/banner");
  await store.put("public/posts/2", "Second");
  await expect
    .poll(() => page.run("seen"))
    .toEqual({
      h1: ["Winter sale", "Spring sale", "No news"],
      ul: ["First", "FirstSecond"],
      complaints: [],
    });
  await page.close();
}
