/** What a new isolate's first write costs, and that it applies once if its messages are lost. */
import { describe, expect, onTestFinished, test, vi } from "vitest";
import { LIMITS } from "../../../../shared/base/limits.ts";
import { pause } from "../../../../shared/base/time/timers.ts";
import { stampedId } from "../../../../shared/wire/stamped-id.ts";
import { StampingLanes } from "../../../../worker/upstream/voters/stamping-lanes.ts";
import { RELEASE_0_4, hasLastRelease, importReleased } from "../../../workerd-cluster/scripts.ts";
import type { Run } from "../run.ts";
import { playStory } from "../story.ts";
import type { ObjectClass } from "../platform/worker-module.ts";

const ROWS_MAX = 4;
/** These evict more stamps than the table has spans. */
const EARLIER_WRITES = 25;

interface Cost {
  readonly count: number;
  readonly calls: number;
}

/** Increments a counter from a new isolate. `lost` is the leg of its first call that is lost. */
async function firstWrite(run: Run, lost?: "request" | "response"): Promise<Cost> {
  run.platform.edge(0).isolate.kill();
  const edge = run.platform.edge(0);
  let calls = 0;
  run.faults.fateOf = ({ from, method }) => {
    const isCounted = from === edge.isolate && method !== "control";
    calls += Number(isCounted);
    const leg = (name: string) => ({
      milliseconds: 5,
      isLost: isCounted && calls === 1 && name === lost,
    });
    return { request: leg("request"), response: leg("response") };
  };
  const count = await edge.withStore(undefined, (store) => store.increment("count"));
  return { count: count - EARLIER_WRITES, calls };
}

/** Deploys a store and writes until it has evicted rows. Returns an evicted stamp. */
async function age(run: Run, variables: Record<string, string>): Promise<number> {
  const { dedupRowsMax } = LIMITS;
  onTestFinished(() => void Object.assign(LIMITS, { dedupRowsMax }));
  Object.assign(LIMITS, { dedupRowsMax: ROWS_MAX });
  run.platform.deploy(variables);
  const stamp = Date.now();
  stampNextWrite(stamp);
  for (let write = 0; write < EARLIER_WRITES; write += 1) await firstWrite(run);
  return stamp;
}

function stampNextWrite(stamp: number): void {
  const client = stampedId(stamp, crypto.getRandomValues(new Uint8Array(12)));
  const begin = vi.spyOn(StampingLanes.prototype, "beginFloorless");
  begin.mockReturnValueOnce({ client, sequence: 1, floor: 0, isFloorless: true });
  onTestFinished(() => begin.mockRestore());
}

describe.each(["1", "3"])("in an old store with %s voters", (QUORATE_VOTERS) => {
  test.each([
    { version: 9, QUORATE_CHECKSUMS: "", calls: 1 },
    { version: 8, QUORATE_CHECKSUMS: "off", calls: 2 },
  ])("at version $version, it takes $calls calls and survives a loss", (store) =>
    playStory(async (run) => {
      await age(run, { QUORATE_VOTERS, QUORATE_CHECKSUMS: store.QUORATE_CHECKSUMS });
      expect(await firstWrite(run)).toEqual({ count: 1, calls: store.calls });
      expect(await firstWrite(run, "request")).toEqual({ count: 2, calls: 3 });
      expect(await firstWrite(run, "response")).toEqual({ count: 3, calls: 3 });
    }),
  );
});

test("with a clock so far behind that its stamp was evicted, it takes two calls", () =>
  playStory(async (run) => {
    stampNextWrite(await age(run, { QUORATE_VOTERS: "1" }));
    expect(await firstWrite(run)).toEqual({ count: 1, calls: 2 });
  }));

test("a store that has evicted rows before version 9 goes on taking two calls", () =>
  playStory(async (run) => {
    await age(run, { QUORATE_VOTERS: "1", QUORATE_CHECKSUMS: "off" });
    run.platform.deploy({ QUORATE_CHECKSUMS: "on" });
    await firstWrite(run);
    await pause(5000);
    expect(await firstWrite(run)).toEqual({ count: 2, calls: 2 });
  }));

test.skipIf(!hasLastRelease())(
  "a voter of 0.4.0 refuses it by RPC and by POST, and takes it after a handshake",
  async () => {
    const released = await importReleased<{ PeerObject: ObjectClass }>(
      "test/worker/voter-code.ts",
      RELEASE_0_4,
    );
    await playStory(async (run) => {
      run.platform.objectClass = released.PeerObject;
      await age(run, { QUORATE_VOTERS: "1" });
      expect(await firstWrite(run)).toEqual({ count: 1, calls: 4 });
      expect(await firstWrite(run, "response")).toEqual({ count: 2, calls: 3 });
    });
  },
  120_000,
);

test("a store at version 8 refuses the floorless attempt even before it has evicted a row", () =>
  playStory(async (run) => {
    run.platform.deploy({ QUORATE_VOTERS: "1", QUORATE_CHECKSUMS: "off" });
    const { count } = await firstWrite(run);
    expect(await firstWrite(run)).toEqual({ count: count + 1, calls: 2 });
  }));
