/**
 * Follows docs/serverless/frameworks.md in an app of `apps/`, from the packed package: init, the dev server,
 * the type check, the build, and that build in workerd. Chromium visits the page of both servers.
 * Each app has the settings of its framework's starter, without styling and developer tools.
 */
import { cpSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { expect, onTestFinished, test } from "vitest";
import { readLocalSecrets } from "../../node-runner/cli/project/local-secrets.ts";
import { connect } from "../../shared/sdk/client/index.ts";
import type { Store } from "../../shared/sdk/client/index.ts";
import { Browser } from "../support/processes/browser.ts";
import { freePorts } from "../support/processes/ports.ts";
import { describeWithTools } from "../support/processes/tools.ts";
import { APP_MILLISECONDS, PATIENTLY, usePackedPackage } from "./packed-package.ts";
import type { UserProject } from "./user-project.ts";

export interface App {
  /** Its folder in `apps/`. */
  readonly name: string;
  readonly isReact?: true;
  /** Whether it has a Worker of its own, and so takes `--beside` and calls `openStore`. */
  readonly hasOwnWorker?: true;
  /** A route that returns the item "item" of unstorage. */
  readonly storageRoute?: string;
  /** A page that shows the banner and reads nothing of its request, so that a build could freeze it. */
  readonly bannerRoute?: string;
  /** Settings of the starter that its adapter can't run in workerd. The build with them is visited on Node. */
  readonly nodeOnly?: { readonly file: string; readonly settings: RegExp };
}

export function describeApps(apps: readonly App[]): void {
  describeWithTools(["chromium"], "an app that follows the manual", () => {
    const packed = usePackedPackage();
    test.for(apps)("$name", { timeout: APP_MILLISECONDS }, async (app) => {
      const project = packed.emptyProject(app.name);
      copyApp(app, project);
      await project.run(`npm install ${packed.tarball}`);
      await followManual(app, project);
    });
  });
}

function copyApp(app: App, project: UserProject): void {
  for (const part of ["common", ...(app.isReact ? ["react"] : []), app.name]) {
    cpSync(join(import.meta.dirname, "apps", part), project.folder, { recursive: true });
  }
  // The limiter gives the store one second, and then counts in the process. A busy dev server can take longer.
  replaceIn(project, "lib/visit.ts", /onOutage: "local",/, "$& timeoutMilliseconds: 10_000,");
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
  if (app.hasOwnWorker) expect(await project.run("npm install && npm test")).toContain("1 passed");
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
  if (app.nodeOnly !== undefined) {
    await project.run("npm run build");
    await visit(`npm start -- --port=${port}`);
    replaceIn(project, app.nodeOnly.file, app.nodeOnly.settings, "");
  }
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
  await expect.poll(() => get("/"), PATIENTLY).toMatch(/>\s*Winter sale\s*<\/h1>[^]*>First<\/li>/);
  const session = crypto.randomUUID();
  await store.put(`sessions/${session}`, "Ada", { ttl: 3600 });
  for (const greeting of ["Welcome, Ada", "Welcome, Ada", "Welcome, Ada", "Too many visits"]) {
    expect(await get("/", session)).toContain(`>${greeting}</p>`);
  }
  expect(await get("/", crypto.randomUUID())).toContain(">Welcome, guest</p>");
  if (app.storageRoute !== undefined) expect(await get(app.storageRoute)).toBe("stored");
  if (app.bannerRoute === undefined) return;
  for (const banner of ["Autumn sale", "Winter sale"]) {
    await store.put("public/banner", banner);
    expect(await get(app.bannerRoute)).toContain(`>${banner}</h1>`);
  }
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
