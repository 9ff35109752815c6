/** The controls of the simulated platform's invariants: each fails a run whose scenario doesn't look for it. */
import { setTimeout as sleep } from "node:timers/promises";
import { expect, test, vi } from "vitest";
import { defineFunctions, functionsOf } from "../../../shared/sdk/client/index.ts";
import { ObjectTimers } from "../../../worker/host/object-timers.ts";
import type { Sql } from "../../../worker/sql/sql.ts";
import { MESSAGE_BYTES_MAX, TURN_PAGES_MAX } from "../../worker/platform/invariants.ts";
import type { Exemptions } from "../../worker/platform/invariants.ts";
import { ISOLATE_BYTES } from "../../worker/platform/rules.ts";
import type { Run } from "./run.ts";
import { playStory, worker } from "./story.ts";
import type { ObjectClass } from "./platform/worker-module.ts";

/** An object that ignores the platform's limits. */
class NaiveObject {
  held: unknown;
  readonly #sql: Sql;

  constructor(context: { readonly storage: { readonly sql: Sql } }) {
    this.#sql = context.storage.sql;
  }

  writePages(): void {
    this.#sql.exec("CREATE TABLE g1_pages (id)");
    for (let id = 0; id <= TURN_PAGES_MAX; id += 1) {
      this.#sql.exec("INSERT OR REPLACE INTO g1_pages VALUES (?)", id);
    }
  }

  hold(): void {
    this.held = new Uint8Array(4 * ISOLATE_BYTES);
  }

  respond(): Uint8Array {
    return new Uint8Array(MESSAGE_BYTES_MAX + 1);
  }

  tick(): void {
    setInterval(() => undefined, 1000);
  }

  wait(): void {
    setTimeout(() => undefined, 600_000);
  }
}

function call(method: string, exempt: Exemptions = {}): Promise<void> {
  return playStory(async (run) => {
    run.platform.exempt(exempt);
    run.platform.objectClass = NaiveObject as unknown as ObjectClass;
    await run.edge().callObject("naive", method);
  });
}

test.each([
  ["memory", "hold"],
  ["messageSize", "respond"],
  ["idleTimer", "tick"],
  ["idleTimer", "wait"],
  ["writeback", "writePages"],
])("a run fails with the invariant %s after %s", async (invariant, method) => {
  await expect(call(method)).rejects.toThrow(` ms: ${invariant}: `);
});

/** Writes while an app's function runs a chain of timers in the voter. */
function writeBesideTimers(prepare: (run: Run) => void): Promise<void> {
  const functions = defineFunctions({
    async wait() {
      for (let step = 0; step < 200; step += 1) await sleep(0);
    },
  });
  return playStory(async (run) => {
    prepare(run);
    run.platform.objectClass = worker.withFunctions(functions);
    run.platform.deploy({ QUORATE_VOTERS: "1" });
    await run.edge().withStore(undefined, async (store) => {
      await store.put("first", "");
      const waiting = functionsOf<typeof functions>(store).wait();
      await sleep(200);
      await Promise.all([waiting, store.put("second", "")]);
    });
  });
}

test("a run fails with the invariant clock, but only if the voter doesn't correct its clock", async () => {
  await writeBesideTimers(() => undefined);
  const uncorrected = writeBesideTimers((run) => {
    const correction = vi.spyOn(ObjectTimers.prototype, "correctWith").mockReturnValue();
    run.undo.push(() => correction.mockRestore());
  });
  await expect(uncorrected).rejects.toThrow(" ms: clock: ");
});

test("an exemption needs a reason", async () => {
  await call("tick", { idleTimer: "the object ticks on purpose" });
  await expect(call("tick", { idleTimer: "" })).rejects.toThrow("why the test is exempt");
});
