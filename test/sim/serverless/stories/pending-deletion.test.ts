/** What a store does between a deletion's 202 and its end. */
import { setTimeout as sleep } from "node:timers/promises";
import { expect, test } from "vitest";
import { playStory } from "../story.ts";

test("a voter that a deletion has missed serves until it is erased, with its last writes", () =>
  playStory(async (run) => {
    await run.succeed("PUT", "/stores/a", { voters: 1 }, [201]);
    const edge = run.edge();
    const put = (key: string) => edge.withStore("a", (store) => store.put(key, ""));
    await put("early");
    const voter = run.platform.object("~a~1/0");
    voter.downUntil = Infinity;
    voter.crash();
    expect((await run.request("DELETE", "/stores/a")).status).toBe(202);

    voter.downUntil = 0;
    await put("late");
    expect(await run.succeed("GET", "/stores/a")).toMatchObject({ state: "deleting" });

    await sleep(60_000);
    expect((await run.request("GET", "/stores/a")).status).toBe(404);
    await expect(put("refused")).rejects.toThrow(/deleted/);
    expect(voter.storage.tables()).toEqual([]);
  }));
