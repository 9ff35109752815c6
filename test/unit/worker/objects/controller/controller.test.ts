/**
 * What the creator of a fork gets when the copy takes several slices. The controller's protocol runs
 * with its real collaborators, and under crashes, in `test/sim/serverless/protocols/controller.ts`.
 */
import { afterEach, expect, test, vi } from "vitest";
import { copySlice } from "../../../../../worker/objects/controller/fork.ts";
import { WORK_WAIT_MILLISECONDS } from "../../../../../worker/cluster/store-entry.ts";
import type { ControllerCall, StoreEntry } from "../../../../../worker/cluster/store-entry.ts";

vi.mock("../../../../../worker/upstream/named-stores/directory.ts");
vi.mock("../../../../../worker/objects/controller/fork.ts");
vi.mock("../../../../../worker/objects/controller/generation.ts");

/** Its module has the platform's types, which the tests' compiler doesn't know. */
const MODULE: string = "../../../../../worker/objects/controller/controller.ts";

const { StoreController } = (await import(MODULE)) as {
  StoreController: new (options: object) => {
    readonly entry: StoreEntry;
    manage(call: ControllerCall): Promise<unknown>;
    reconcile(): Promise<void>;
  };
};

afterEach(() => void vi.useRealTimers());

test.each([
  [3, "ready"],
  [10, "creating"],
])("a fork of %d slices of a second each is %s in the response", async (slices, state) => {
  vi.useFakeTimers();
  let copied = 0;
  vi.mocked(copySlice).mockImplementation(async () => {
    await new Promise((resolve) => setTimeout(resolve, 1000));
    copied += 1;
    return copied === slices;
  });
  let alarm: ReturnType<typeof setTimeout> | undefined;
  const storage = {
    kv: { get: () => undefined, put: () => undefined },
    deleteAlarm: () => clearTimeout(alarm),
    setAlarm(at: number) {
      clearTimeout(alarm);
      alarm = setTimeout(() => void controller.reconcile(), at - Date.now());
    },
  };
  const env = { PEER: { getByName: () => expect.unreachable("no object is called") } };
  const options = { name: "copy", storage, env, report: vi.fn(), onCreating: vi.fn() };
  const controller = new StoreController(options);
  const spec = { regions: [undefined], fork: { cluster: "quorate" } };
  const reply = controller.manage({ kind: "create", spec, isImplicit: false });
  await vi.advanceTimersByTimeAsync(WORK_WAIT_MILLISECONDS);
  expect(await reply).toMatchObject({ value: { entry: { state } } });
  await vi.runAllTimersAsync();
  expect([controller.entry.state, copied]).toEqual(["ready", slices]);
});
