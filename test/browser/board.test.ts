/**
 * The tutorial's app in Chromium: access, counts, cascades and latency. `test/package` follows the tutorial itself.
 *
 * @module-tag extended
 */
import { expect, onTestFinished, test } from "vitest";
import { connect } from "../../shared/sdk/client/index.ts";
import { APP_SECRET, startExample } from "../support/example-app.ts";
import { Browser } from "../support/processes/browser.ts";
import { TcpProxy } from "../support/processes/tcp-proxy.ts";
import { describeWithTools } from "../support/processes/tools.ts";
import { BoardPage } from "./board-page.ts";

const TASKS = 50;
const ROUND_TRIP_MILLISECONDS = 300;

/** Enters ten tasks a second. After each, it counts the calls that the page has not sent yet. */
const typeTasks = (count: number): string => `(async () => {
  const { send } = WebSocket.prototype;
  globalThis.sentCalls = 0;
  WebSocket.prototype.send = function (data) {
    if (typeof data !== "string") sentCalls += new TextDecoder().decode(data).split("addTask").length - 1;
    send.call(this, data);
  };
  globalThis.mayClose = () => dispatchEvent(new Event("beforeunload", { cancelable: true }));
  const unsent = [];
  let hasWarned = false;
  for (let number = 1; number <= ${count}; number += 1) {
    const field = document.querySelector('[placeholder="New task"]');
    field.value = "Task " + number;
    field.form.requestSubmit();
    await new Promise((resolve) => setTimeout(resolve, 100));
    unsent.push(number - sentCalls);
    hasWarned ||= !mayClose();
  }
  return { unsentMax: Math.max(...unsent), hasWarned };
})()`;

describeWithTools(["chromium"], "private boards", () => {
  test("a removed member's page loses the board, and a deletion takes all tasks", async () => {
    await using app = await startExample("board");
    const browser = await Browser.start();
    onTestFinished(() => browser.stop());
    const ada = await BoardPage.logIn(browser, app.url, "ada");
    const grace = await BoardPage.logIn(browser, app.url, "grace");
    await ada.enter("New board", "Launch");
    for (let number = 1; number <= TASKS; number += 1)
      await ada.enter("New task", `Task ${number}`);
    await ada.see("nav button", `Launch ${TASKS}`);
    expect(await grace.texts("nav button")).toEqual([]);

    const milliseconds: number[] = [];
    for (let round = 0; round < 5; round += 1) {
      await ada.enter("Invite", "grace");
      await grace.click(`Launch ${TASKS}`);
      await grace.see("article", `Task ${TASKS}`);
      await ada.see("header button", "grace");
      const removedAt = performance.now();
      await ada.click("grace ×");
      await grace.see("[role=alert]", "You are no member of this board.");
      milliseconds.push(performance.now() - removedAt);
      expect(await grace.texts("nav button, h1, article")).toEqual([]);
    }
    console.log(`a removal took ${milliseconds.map(Math.round).join(", ")} ms`);

    await using store = connect({ edge: `${app.url}/store`, store: "acme", token: APP_SECRET });
    expect(await store.count({ prefix: "tasks/records/" })).toBe(TASKS);
    await ada.click("Delete");
    await expect.poll(() => ada.texts("nav button"), { timeout: 30_000 }).toEqual([]);
    expect(await store.count({ prefix: "tasks/records/" })).toBe(0);
  });

  test("a distant page keeps up with typing, and warns until all is stored", async () => {
    const count = 30;
    await using app = await startExample("board");
    const line = await TcpProxy.start(new URL(app.url).host);
    onTestFinished(() => line.stop());
    const browser = await Browser.start();
    onTestFinished(() => browser.stop());
    const ada = await BoardPage.logIn(browser, `http://127.0.0.1:${line.port}`, "ada");
    await ada.enter("New board", "Launch");
    await ada.see("h1", "Launch");

    // What is typed during a call stays, and a refused text returns.
    const field = `document.querySelector('[placeholder="New board"]')`;
    const typeOn = `${field}.value = "Plan"; ${field}.form.requestSubmit(); ${field}.value += "Next"`;
    expect(await ada.page.run(typeOn)).toBe("Next");
    await ada.see("h1", "Plan");
    expect(await ada.page.run(`${field}.value`)).toBe("Next");
    await ada.enter("New board", "x".repeat(201));
    await ada.see("[role=alert]", "invalid");
    expect(await ada.page.run(`${field}.value`)).toBe("x".repeat(201));
    await ada.click("Launch");
    await ada.see("h1", "Launch");

    line.delayMilliseconds = ROUND_TRIP_MILLISECONDS / 2;
    expect(await ada.page.run(typeTasks(count))).toEqual({ unsentMax: 0, hasWarned: true });
    const typedAt = performance.now();
    await ada.see("nav button", `Launch ${count}`);
    const roundTrips = (performance.now() - typedAt) / ROUND_TRIP_MILLISECONDS;
    console.log(`the last task appeared after ${roundTrips.toFixed(1)} round trips`);
    await expect.poll(() => ada.page.run("mayClose()"), { timeout: 30_000 }).toBe(true);
    // Calls that the store refused as out of order would each be sent several times.
    expect(await ada.page.run("sentCalls")).toBeLessThan(2 * count);

    await using store = connect({ edge: `${app.url}/store`, store: "acme", token: APP_SECRET });
    const { entries } = await store.list({ prefix: "tasks/records/" });
    const titles = entries
      .toSorted((a, b) => a.createRevision - b.createRevision)
      .map(({ value }) => /Task \d+/.exec(value)?.[0]);
    expect(titles).toEqual(Array.from({ length: count }, (_, position) => `Task ${position + 1}`));
  });
});
