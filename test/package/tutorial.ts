/**
 * Follows docs/tutorial.md word for word, from the tarball: its commands, its files, and its steps in Chromium.
 * The app also has the additions of docs/day-two.md, whose commands share its dev server.
 */
import { readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { expect, onTestFinished } from "vitest";
import { readLocalSecrets } from "../../node-runner/cli/project/local-secrets.ts";
import { BoardPage } from "../browser/board-page.ts";
import { Browser } from "../support/processes/browser.ts";
import { freePorts } from "../support/processes/ports.ts";
import { DayTwo } from "./day-two.ts";
import { UserProject } from "./user-project.ts";

const TUTORIAL = readFileSync(join(import.meta.dirname, "..", "..", "docs", "tutorial.md"), "utf8");
const PATIENT = { timeout: 60_000 };

/** The files that the tutorial tells its reader to save, by path. */
export function tutorialFiles(): Map<string, string> {
  const blocks = TUTORIAL.matchAll(/`([\w/.]+)`:\n\n```(?:tsx?|css)\n([^]*?)```/g);
  return new Map([...blocks].map(([, path = "", code = ""]) => [path, code]));
}

export async function followTutorial(folder: string, tarball: string): Promise<void> {
  const scripts = [...TUTORIAL.matchAll(/```sh\n([^]*?)```/g)].map(([, script = ""]) => script);
  expect(scripts).toHaveLength(3);
  const [setUp = "", dev = "", publish = ""] = scripts;
  const parent = new UserProject(folder);
  // `npm create` asks before it installs a generator, and uses one that is installed already.
  await parent.run("npm init -y && npm install create-vite@9");
  await parent.run(`set -e\n${setUp.replace(/path\/to\/\S+/, tarball)}`);
  const project = new UserProject(join(folder, "board"));
  for (const [path, code] of tutorialFiles()) writeFileSync(project.path(path), code);

  const [port = 0] = await freePorts(1);
  const dayTwo = new DayTwo(project, port);
  await dayTwo.prepare();
  const server = await project.serve(`${dev.trim()} -- --host=127.0.0.1`, "Local:");
  const url = `http://127.0.0.1:${port}`;
  const browser = await Browser.start();
  onTestFinished(() => browser.stop());
  await useBoard(browser, url);
  await useConsole(browser, url, project);
  await expectNarrowToken(url);
  await dayTwo.useStore(server);
  await server.ctrlC();
  expect(await project.run("npm test")).toContain("1 passed");

  // Without an account, the upload is a dry run, and the secret is only made.
  const [deploy = "", secret = ""] = publish.split("\n");
  expect(await project.run(`${deploy} -- --dry-run`)).toContain("PeerObject");
  expect(await project.run(secret.replace(/\|.*/, ""))).toContain('{"keys":');
  await dayTwo.deployStaging();
}

async function useBoard(browser: Browser, url: string): Promise<void> {
  const ada = await BoardPage.logIn(browser, url, "ada");
  const grace = await BoardPage.logIn(browser, url, "grace");
  const namesake = await BoardPage.logIn(browser, url, "grace", "other");
  await ada.enter("New board", "Launch");
  await ada.enter("New task", "Write");
  await ada.see("#open", "Write");
  await grace.see("#online", "Online: ada, grace");
  expect(await grace.texts("nav button")).toEqual([]);

  await ada.enter("Invite", "grace");
  await grace.click("Launch 1");
  expect((await namesake.texts("#root")).join()).not.toMatch(/ada|Launch/);

  // The finished task is shown only for seconds, so the page itself records that.
  await ada.page.run(`{
    const done = document.querySelector("#done");
    globalThis.shown = new Set();
    const record = () => shown.add(done.querySelector("span")?.textContent ?? "");
    new MutationObserver(record).observe(done, { childList: true });
  }`);
  await grace.click("Finish");
  await expect.poll(() => ada.page.run("[...shown]"), PATIENT).toEqual(["Write", ""]);

  await grace.click("Delete");
  await grace.see("[role=alert]", "You are no owner of this board.");
  await ada.click("grace ×");
  await expect.poll(() => grace.texts("nav button, h1"), PATIENT).toEqual([]);

  await grace.page.close();
  await expect.poll(() => ada.texts("#online"), PATIENT).toEqual(["Online: ada"]);
}

async function useConsole(browser: Browser, url: string, project: UserProject): Promise<void> {
  const [, path] = /localhost:5173(\S+console)>/.exec(TUTORIAL) ?? [];
  const admin = await BoardPage.open(browser, `${url}${path}`);
  const { variables } = readLocalSecrets(project.folder);
  await admin.type("[name=token]", variables["QUORATE_SECRET"] ?? "");
  await admin.click("Sign in");
  await admin.click("Collections");
  await admin.see("main", "boards");
}

async function expectNarrowToken(url: string): Promise<void> {
  const token = await (await fetch(`${url}/api/token?name=ada&team=acme`)).text();
  const status = async (method: string, store: string, query: string): Promise<number> => {
    const init = { method, headers: { authorization: `Bearer ${token}` } };
    return (await fetch(`${url}/store/stores/${store}/kv?${query}`, init)).status;
  };
  expect(await status("GET", "acme", "prefix=online/")).toBe(200);
  expect(await status("GET", "acme", "prefix=tasks/")).toBe(403);
  expect(await status("PUT", "acme", "key=tasks/3")).toBe(403);
  expect(await status("DELETE", "acme", "prefix=online/")).toBe(403);
  expect(await status("GET", "other", "prefix=online/")).toBe(403);
}
