/** The console's views of collections and functions, in Chromium against a serverless store. */
import { join } from "node:path";
import { afterAll, beforeAll, expect, test } from "vitest";
import { JobQueue, connect, functionsOf } from "../../shared/sdk/client/index.ts";
import type { Store } from "../../shared/sdk/client/index.ts";
import { PATIENT, startEvictable } from "../edge/edge.ts";
import type { Edge } from "../edge/edge.ts";
import { Browser } from "../support/processes/browser.ts";
import type { Page } from "../support/processes/browser.ts";
import { makeTempDir, removeTempDir } from "../support/processes/temp-dir.ts";
import { describeWithTools } from "../support/processes/tools.ts";
import { type newRelease, tasks } from "../support/task-releases.ts";
import { buildConsole } from "./build-console.ts";
import { CONTROL, IS_DRAWN, press, use } from "./hands.ts";

describeWithTools(["chromium"], "collections and functions in the console", () => {
  const dataDir = makeTempDir("console-collections");
  let edge: Edge;
  let store: Store<string>;
  let browser: Browser;
  let page: Page;

  beforeAll(async () => {
    buildConsole();
    const entry = join(import.meta.dirname, "..", "worker", "apps", "tasks-new-app.ts");
    const variables = { ...PATIENT, QUORATE_VOTERS: "1" };
    edge = await startEvictable({ peers: "durable", dataDir, variables, entry });
    store = connect({ edge: edge.url, timeoutMilliseconds: 30_000 });
    for (let id = 10; id < 62; id += 1) {
      await tasks.in(store).put(`${id}`, {
        title: `<b>Task ${id}`,
        points: id,
        status: id % 20 === 0 ? "done" : "open",
      });
    }
    await tasks.in(store.namespace("teams/é/")).put("1", { title: "Milk", status: "open" });
    browser = await Browser.start();
    page = await browser.open(`${edge.url}/console#/collections`, IS_DRAWN);
  }, 240_000);

  afterAll(async () => {
    store?.close();
    await browser?.stop();
    await edge?.stop();
    removeTempDir(dataDir);
  });

  /** Replaces the text of the open record, and saves it. */
  async function save(record: object): Promise<void> {
    await use(
      page,
      `(await until(() => find("dialog .json-editor")?.shadowRoot?.querySelector(".cm-content"))).focus();`,
    );
    await press(page, "a", CONTROL);
    await page.send("Input.insertText", { text: JSON.stringify(record) });
    await use(page, `await click("dialog button", "Save");`);
  }

  async function doneTitles(): Promise<string[]> {
    const { entries } = await tasks.in(store).query("byStatus", { equals: "done" }).list();
    return entries.map(({ value }) => value.title);
  }

  test("the list leads to a namespace's table", async () => {
    await use(page, `await see("td", "52"); await see("a", "teams/é/tasks/");`);
    const cell = use(
      page,
      `await click("a", "teams/é/tasks/"); return (await see("td.cell")).textContent;`,
    );
    expect(await cell).toBe("Milk");
  });

  test("a table is paged, queried by index and edited, and the app's queries follow", async () => {
    await use(
      page,
      `
      location.hash = "#/collections/tasks/";
      await click("button", "Next page");
      await see("caption", "Page 2: 2 records");
      await type("[name=index]", "byStatus");
      await type("[name=equals]", "done");
      await click("button", "Query");
      await see("caption", "Page 1: 3 records");
      await see("td", "<b>Task 20");`,
    );
    await use(page, `await click("tbody button", "20");`);
    await save({ title: 7, status: "done" });
    await use(page, `await see("dialog [role=alert]", "title: ");`);
    await save({ title: "Fixed", status: "done" });
    await use(
      page,
      `
      await see("td", "Fixed");
      await until(() => !find("dialog"));
      await click("tbody button", "40");
      await click("dialog button", "Delete…");
      await click("dialog button.main.danger", "Delete");
      await see("caption", "2 records");`,
    );
    expect(await doneTitles()).toEqual(["Fixed", "<b>Task 60"]);
  });

  test("the Keys view refuses to write around the collection, and edits through it", async () => {
    await use(
      page,
      `
      location.hash = "#/keys/tasks/records/11";
      await click("article button", "Delete…");
      await click("dialog button.main", "Delete");
      await see("[role=alert]", "would miss this change");`,
    );
    await use(page, `await click("button", "Edit the record…");`);
    await save({ title: "From Keys", status: "done" });
    await use(page, `await until(() => !find("dialog"));`);
    expect(await doneTitles()).toContain("From Keys");
    expect(await tasks.in(store).check()).toMatchObject({ problems: [] });
  });

  test("a function's last error is listed, with its stack", async () => {
    await expect(functionsOf<typeof newRelease>(store).fail("<i>boom")).rejects.toThrow("boom");
    await use(page, `location.hash = "#/functions"; await see("td.bad", "<i>boom");`);
    const stack = use(
      page,
      `await click("tbody a", "fail"); return (await see(".stack")).textContent;`,
    );
    expect(await stack).toMatch(/^at /);
  });

  test("the Run form calls a function, and shows its result or its error as text", async () => {
    const run = (name: string, args: string, expected: string) =>
      use(
        page,
        `location.hash = "#/functions/${name}";
         await see("h2", "${name}");
         await type("[name=arguments]", ${JSON.stringify(args)});
         await click(".run button", "Run");
         await see(".run :is([role], pre)", ${JSON.stringify(expected)});`,
      );
    await run("fail", '["<b>no"]', "wrote nothing: <b>no");
    await run("save", "run, 7", "as a JSON array");
    await run("save", '["run", "By hand"]', "It returned");
    expect((await tasks.in(store).get("run"))?.title).toBe("By hand");
    await run("countSlugs", "", String(await store.count({ prefix: "tasks/records/" })));
  });

  test("dead letters are grouped by error with their stack, and one group is retried", async () => {
    const queue = new JobQueue(store, "mails");
    for (const error of ["<b>full", "no user 1001", "no user 1002", "no user 1003"])
      await queue.add(error);
    const once = { attempts: 1, untilEmpty: true, onError: () => undefined };
    await queue.work(({ value }) => Promise.reject(new Error(value)), once).done;
    const titles = await use(
      page,
      `location.hash = "#/queues/mails";
       await see(".cause .stack", "console-collections.test.ts");
       const titles = [...document.querySelectorAll(".cause h3")].map((each) => each.textContent);
       await click("button", "Retry these");
       await click("dialog button", "Retry");
       await see("[role=status]", "Retried 3 jobs");
       return titles;`,
    );
    expect(titles).toEqual(["no user *", "<b>full"]);
    expect(await queue.counts()).toMatchObject({ ready: 3, dead: 1 });
  });

  test("on a phone, a warning leads to the records, with dates and one row each for title and views", async () => {
    await tasks.in(store).put("0", { title: "Dated", points: 17e11, status: "open" });
    await store.put("tasks/records/00", "{}");
    const phone = await browser.open(`${edge.url}/console`, IS_DRAWN);
    const size = { width: 360, height: 700, deviceScaleFactor: 1, mobile: true };
    await phone.send("Emulation.setDeviceMetricsOverride", size);
    const seen = use(
      phone,
      `await see(".locality", "Local store");
       (await see(".health p", "can't read 1 of")).querySelector("a").click();
       const { dateTime } = (await see("td", "1700000000000")).querySelector("time");
       const visible = [...find(".views").children].filter((each) => each.checkVisibility());
       const rows = new Set(visible.map((each) => each.offsetTop)).size;
       const titleLines = Math.round(find("h2").offsetHeight / parseFloat(getComputedStyle(find("h2")).lineHeight));
       await click(".views button", "More");
       await until(() => find(".views a", "Activity").checkVisibility());
       await click(".views a", "Activity");
       await see("tbody", "console");
       return [dateTime, rows, titleLines];`,
    );
    expect(await seen).toEqual(["2023-11-14T22:13:20.000Z", 1, 1]);
  });
});
