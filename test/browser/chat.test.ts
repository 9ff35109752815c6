/**
 * `examples/chat` in Chromium: private channels, paging and word search, through a deploy that changes an index.
 *
 * @module-tag extended
 */
import { expect, onTestFinished, test } from "vitest";
import { edits } from "../edge/strict-platform.ts";
import { startExample } from "../support/example-app.ts";
import { Browser } from "../support/processes/browser.ts";
import { describeWithTools } from "../support/processes/tools.ts";
import { BoardPage } from "./board-page.ts";

/** In the release before the example's, a word kept its accents. */
const EARLIER_RELEASE = edits("examples/chat/worker/data.ts", {
  [String.raw`.replace(/[\u0300-\u036f]/g, "")`]: "",
  "version: 2": "version: 1",
});

const shows = (user: BoardPage, texts: readonly string[], selector = "article span") =>
  expect.poll(() => user.texts(selector), { timeout: 60_000 }).toEqual(texts);

describeWithTools(["chromium"], "the chat", () => {
  test("open pages keep their messages through a deploy, and search by the new index", async () => {
    await using app = await startExample("chat", EARLIER_RELEASE);
    const browser = await Browser.start();
    onTestFinished(() => browser.stop());
    const ada = await BoardPage.open(browser, `${app.url}/?name=ada`);
    const grace = await BoardPage.open(browser, `${app.url}/?name=grace`);
    const newestFirst: string[] = [];
    const send = async (text: string): Promise<void> => {
      await ada.enter("Message", text);
      newestFirst.unshift(text);
    };
    await ada.enter("New channel", "Lunch");
    await send("Meet at the Café");
    for (let number = 1; number <= 22; number += 1) await send(`Note ${number}`);
    await shows(ada, newestFirst.slice(0, 20));

    // A new message pushes no other into a gap between the two pages.
    await ada.click("Older");
    await shows(ada, newestFirst);
    await send("The cafe is closed");
    await shows(ada, newestFirst);

    await grace.enter("New channel", "Own");
    await shows(grace, ["Own"], "nav button");
    await ada.enter("Invite", "grace");
    await grace.click("Lunch");
    await grace.see("h1", "Lunch");
    await grace.type("[type=search]", "CAFE");
    await shows(grace, ["The cafe is closed"]);

    await app.deploy();
    await shows(grace, ["The cafe is closed", "Meet at the Café"]);
    await send("Which café is open?");
    await shows(ada, newestFirst);
    await grace.type("[type=search]", "cafe is");
    await shows(grace, ["Which café is open?", "The cafe is closed"]);

    await ada.click("grace ×");
    await shows(grace, ["Own"], "nav button, h1, article");
  });
});
