/** A restore whose coordinator is removed, or loses its storage, right after the commit. */
import { expect, test } from "vitest";
import { uploadSnapshot } from "../../../../node-runner/storage/snapshot/upload.ts";
import { pause } from "../../../../shared/base/time/timers.ts";
import { snapshotOf } from "../protocols/restore.ts";
import { playStory } from "../story.ts";
import { storedRestore } from "../stored.ts";

test("a committed restore is not reported as interrupted", () =>
  playStory(async (run) => {
    run.platform.deploy({ QUORATE_VOTERS: "1" });
    const post = async (path: string, body: Uint8Array): Promise<Response> => {
      const response = await run.edge().fetch("POST", path, body);
      if (response.status === 202) {
        await run.succeed("PUT", "/voters", { replace: ["quorate/0"] });
        await pause(5000);
      }
      return response;
    };
    const source = snapshotOf("restored", false);
    await expect(uploadSnapshot({ source, bumpRevision: 0, post })).rejects.toThrow(
      "the outcome of the restore is unknown",
    );
    const found = await run.edge().withStore(undefined, (store) => store.get("a"));
    expect(found?.value).toBe("restored");
  }));

test.for<{ informed: string[]; value: string | undefined }>([
  { informed: ["quorate/4"], value: "restored" },
  { informed: [], value: undefined },
])("five voters agree if only $informed heard from the lost coordinator", ({ informed, value }) =>
  playStory(async (run) => {
    const { platform, faults } = run;
    platform.deploy({ QUORATE_VOTERS: "5" });
    const coordinator = platform.object("quorate/0");
    let isLost = false;
    faults.fateOf = ({ label, from }) => {
      const isDropped = label === "fetch outcome" && !isLost && !informed.includes(from.name);
      return { request: { milliseconds: 1, isLost: isDropped }, response: { milliseconds: 1 } };
    };
    const post = async (path: string, body: Uint8Array): Promise<Response> => {
      const response = await run.edge().fetch("POST", path, body);
      if (response.status === 202 && !isLost) {
        await pause(1000);
        expect(storedRestore(coordinator, "committed")).toBeDefined();
        coordinator.loseStorage();
        isLost = true;
        // The uninformed majority is on its own for a while.
        for (const name of informed) {
          platform.object(name).downUntil = run.world.now + 30_000;
          platform.object(name).crash();
        }
      }
      return response;
    };
    const source = snapshotOf("restored", false);
    await expect(uploadSnapshot({ source, bumpRevision: 0, post })).rejects.toThrow(
      "the outcome of the restore is unknown",
    );
    const read = (key: string) =>
      run.eventually("a read", () => run.edge().withStore(undefined, (store) => store.get(key)));
    const { revision } = await run.eventually("a write", () =>
      run.edge().withStore(undefined, (store) => store.put("later", "acknowledged")),
    );
    await pause(60_000);
    await run.checkHashes(["quorate/1", "quorate/2", "quorate/3", "quorate/4"], revision);
    expect((await read("later"))?.value).toBe("acknowledged");
    expect((await read("a"))?.value).toBe(value);
  }),
);
