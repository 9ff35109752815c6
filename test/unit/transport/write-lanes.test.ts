/** The floor of a client's idempotency keys. One that is too high could let a retried write apply twice. */
import { expect, test } from "vitest";
import { rpcError } from "../../../shared/api/errors.ts";
import { Attempts } from "../../../shared/transport/retry-loop.ts";
import { withOutcome } from "../../../shared/transport/caller.ts";
import { WriteLanes } from "../../../shared/transport/write-lanes.ts";

const newLanes = (): WriteLanes => new WriteLanes((count) => new Uint8Array(count));

test("the floor only rises within a cluster, and starts again in another", () => {
  const lanes = newLanes();
  const floorAfter = (index: number, clusterId?: bigint): number | undefined => {
    lanes.heard(index, clusterId);
    return lanes.begin()?.floor;
  };
  expect([floorAfter(500, 1n), floorAfter(400, 1n), floorAfter(600)]).toEqual([500, 500, 600]);
  expect([floorAfter(3, 2n), floorAfter(2, 2n), floorAfter(9)]).toEqual([3, 3, 9]);
});

test("a write that may have been applied keeps its key when the floor starts again", () => {
  const lanes = newLanes();
  lanes.heard(3, 1n);
  const attempts = new Attempts({ method: "leaseRevoke", id: 1n }, { lanes });
  const first = attempts.identity(undefined);
  attempts.failed(withOutcome(rpcError("timeout"), "unknown"));
  lanes.heard(500, 2n);
  expect(attempts.identity(undefined)).toEqual({ ...first, sequence: 1, floor: 3 });
  const forgotten = withOutcome(rpcError("writeForgotten"), "unknown");
  expect(() => attempts.failed(forgotten)).toThrow(expect.objectContaining({ outcome: "unknown" }));
});
