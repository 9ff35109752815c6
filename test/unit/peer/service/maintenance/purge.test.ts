/** A purge across members: under writes, through a crash, with a failing disk, and beside the last release. */
import { expect, test, vi } from "vitest";
import { textOf, utf8 } from "../../../../../shared/base/bytes.ts";
import { OWN_CALL } from "../../../../../shared/peer/services.ts";
import type {
  InProcessMember,
  InProcessOptions,
} from "../../../../support/peers/in-process-cluster.ts";
import { releasedPeer } from "../../../../support/peers/released-peer.ts";
import { hasLastRelease } from "../../../../workerd-cluster/scripts.ts";
import { deleteOp, get, put, startDriven, valueOf } from "../../driven-cluster.ts";

const ERASED = "noor@example.org";
const released = hasLastRelease() ? await releasedPeer() : undefined;

/** Deletes the user and returns its value. Each further call is a retry. */
function removeUser({ peer }: InProcessMember) {
  const identity = { client: utf8("client"), sequence: 1, floor: 0 };
  return peer.services.kv.deleteRange(deleteOp("user", "", true), { ...OWN_CALL, identity });
}

function keepsResult({ backend }: InProcessMember): boolean {
  let isFound = false;
  backend.scan("dedup", {}, (_, value) => !(isFound = textOf(value).includes(ERASED)));
  return isFound;
}

async function start(options: InProcessOptions = {}) {
  const driven = await startDriven({ members: 3, ...options });
  const { cluster, clock, settled } = driven;
  const first = cluster.member(0);
  await settled(put(first, "user", ERASED));
  await settled(removeUser(first));
  await clock.until(() => cluster.members.every(keepsResult));
  const purge = async (betweenPolls?: (poll: number) => Promise<unknown>): Promise<void> => {
    let index = 0;
    for (let poll = 0; poll < 100; poll += 1) {
      const request = { texts: [utf8(ERASED)], index };
      const reply = await settled(first.peer.services.maintenance.purge(request, OWN_CALL));
      if (reply.pending === "") return;
      ({ index } = reply);
      await betweenPolls?.(poll);
      await settled(new Promise<void>((resolve) => void clock.schedule(200, resolve)));
    }
    throw new Error("the purge doesn't end");
  };
  return { ...driven, first, purge };
}

test.for([false, true])("a purge outlasts writes and a crash (sleeping: %s)", async (sleeps) => {
  const { cluster, settled, first, purge } = await start({ sleeps });
  await purge(async (poll) => {
    if (poll === 1) {
      cluster.member(1).crash();
      cluster.member(1).start();
      await settled(cluster.ready());
    }
    await settled(put(first, "user", "another"));
  });
  expect(cluster.members.map(keepsResult)).toEqual([false, false, false]);
  for (const member of cluster.members) {
    await expect(settled(removeUser(member))).rejects.toMatchObject({ code: "writeForgotten" });
    expect(valueOf(await settled(get(member, "user")))).toBe("another");
  }
  await settled(cluster.stop());
});

test("a member stops if the purge's write to its database fails", async () => {
  const { first, purge } = await start({ members: 1 });
  const { backend } = first;
  const apply = backend.apply.bind(backend);
  const fault = new Error("the disk is full");
  vi.spyOn(backend, "apply").mockImplementation((index, fill) => {
    if (index === backend.visibleIndex) throw fault;
    apply(index, fill);
  });
  await expect(purge()).rejects.toThrow(fault.message);
  expect(first.fatal).toBe(fault);
});

test.skipIf(!released)("beside the last release, a purge changes nothing", async () => {
  const { cluster, settled, purge } = await start({
    startPeerOf: (id) => (id === 3n ? released : undefined),
  });
  await expect(purge()).rejects.toThrow("member 3 runs a release before 0.6.0");
  expect(cluster.members.map(keepsResult)).toEqual([true, true, true]);
  await settled(cluster.stop());
});

test.skipIf(!released)("after a rollback, a purged write still applies only once", async () => {
  let core = released;
  const { cluster, settled, first, purge } = await start({
    members: 1,
    startPeerOf: () => core,
  });
  const restartWith = async (next: typeof released): Promise<void> => {
    first.crash();
    core = next;
    first.start();
    await settled(cluster.ready());
  };
  await restartWith(undefined);
  await purge();
  await restartWith(released);
  await settled(put(first, "user", "another"));
  await expect(settled(removeUser(first))).rejects.toMatchObject({ code: "writeForgotten" });
  expect(valueOf(await settled(get(first, "user")))).toBe("another");
  await settled(cluster.stop());
});
