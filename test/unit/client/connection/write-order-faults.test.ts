/** An older write is never applied after a newer one, whatever the network and the hops do to them. */
import { describe, expect, onTestFinished, test, vi } from "vitest";
import { rpcError } from "../../../../shared/api/errors.ts";
import { equalBytes, hexOf, type Bytes } from "../../../../shared/base/bytes.ts";
import { pause } from "../../../../shared/base/time/timers.ts";
import { DedupTable, type WriteMemory } from "../../../../shared/peer/state/dedup-table.ts";
import { encodeOutcome } from "../../../../shared/peer/state/outcome-codec.ts";
import { StateMachine } from "../../../../shared/peer/state/state-machine.ts";
import {
  defineFunction,
  defineFunctions,
  functionsOf,
  put,
} from "../../../../shared/sdk/client/index.ts";
import type { Store } from "../../../../shared/sdk/client/index.ts";
import { replicate } from "../../../../shared/sdk/replica/index.ts";
import type { TestCluster, TestMember } from "../../../../shared/sdk/testing/index.ts";
import { MemoryNetwork } from "../../../../shared/sdk/testing/memory-network.ts";
import { writeIdentityOf } from "../../../../shared/wire/command-codec.ts";
import type { WriteName } from "../../../../shared/wire/command.ts";
import { interpose, oldRelease, type Hop } from "../../../support/clients/hops.ts";
import { inVirtualTime, muteLater, PageNetwork } from "../../../support/clients/page-network.ts";
import { putRelayBefore } from "../../../support/peers/memory-relay.ts";
import { failureOf } from "../../../support/failure-of.ts";

const ROUND_TRIP = 40;

const functions = defineFunctions({
  async append(tx, text: string) {
    tx.put("log", `${(await tx.get("log")) ?? ""}${text}`);
  },
  async demand(tx, key: string) {
    if ((await tx.get(key)) === undefined) throw new Error(`${key} is missing`);
  },
  async slowAppend(tx, text: string) {
    await pause(300);
    tx.put("log", `${(await tx.get("log")) ?? ""}${text}`);
  },
  slowRead: defineFunction({
    readOnly: true,
    async run(tx) {
      const log = await tx.get("log");
      await pause(1500);
      return log;
    },
  }),
});

const valueOf = async (store: Store<string>, key: string) => (await store.get(key))?.value;

/** The member's next socket holds what its client sends after `stall`, until `deliver`. */
function stallable(member: TestMember): { stall(): void; deliver(): void } {
  let held: (() => void)[] | undefined;
  const hop: Hop = (frames, pass) => {
    if (held === undefined) pass(frames);
    else held.push(() => pass(frames));
  };
  interpose(member, hop, 1);
  return {
    stall: () => void (held = []),
    deliver: () => held?.forEach((send) => send()),
  };
}

/** Drops the next message that forwards proposals to the leader. */
function loseNextProposal(): { isLost: boolean } {
  const loss = { isLost: false };
  const deliver = vi.spyOn(MemoryNetwork.prototype, "deliver");
  onTestFinished(() => deliver.mockRestore());
  deliver.mockImplementation(function (this: MemoryNetwork, from, to, messages) {
    const loses = !loss.isLost && messages.some(({ type }) => type === "propose");
    if (loses) loss.isLost = true;
    else setTimeout(() => this.handOver(from, to, messages), 1);
  });
  return loss;
}

function followerOf(cluster: TestCluster): number {
  return cluster.members.findIndex((member) => !member.leads);
}

describe.each([true, false])("with ordered: %s", (ordered) => {
  test.each(["new", "old"])(
    "writes that timed out in a stall don't replace newer ones when they arrive late (%s member)",
    (release) =>
      inVirtualTime(async (cluster) => {
        if (release === "old") interpose(cluster.member(0), oldRelease);
        const tunnel = stallable(cluster.member(0));
        const store = new PageNetwork(cluster).connect({ ordered, timeoutMilliseconds: 1000 });
        const putAll = (value: string) => ["a", "b", "c"].map((key) => store.put(key, value));
        await Promise.all(putAll("first"));
        tunnel.stall();
        await Promise.all(putAll("old").map((write) => failureOf(write)));
        await pause(10_000);
        for (const key of ["a", "b", "c"]) await store.put(key, "new");
        tunnel.deliver();
        await pause(1000);
        const { entries } = await store.list({ all: true });
        expect(entries.map(({ value }) => value)).toEqual(["new", "new", "new"]);
      }),
  );

  test.each([10, 100_000])(
    "a lost message between members doesn't reorder puts of %i bytes",
    (bytes) =>
      inVirtualTime(
        async (cluster) => {
          const store = cluster.connect({ ordered, to: [followerOf(cluster)] });
          await store.put("a", "");
          const loss = loseNextProposal();
          const older = store.put("a", "o".repeat(bytes));
          await pause(60);
          const [first, second] = await Promise.all([older, store.put("b", "newer")]);
          expect([loss.isLost, second.revision]).toEqual([true, first.revision + 1]);
        },
        { members: 3 },
      ),
  );

  test("a hop that reverses and delays batches reorders nothing", () =>
    inVirtualTime(async (cluster) => {
      interpose(cluster.member(0), (frames, pass) => {
        for (const frame of frames.toReversed()) setTimeout(pass, 30 * Math.random(), [frame]);
      });
      const store = new PageNetwork(cluster).connect({ ordered });
      const writes = await Promise.all(Array.from({ length: 12 }, () => store.increment("a")));
      expect(writes).toEqual(writes.map((_, position) => position + 1));
    }));

  test("writes continue in order through a change of leader", () =>
    inVirtualTime(
      async (cluster) => {
        const store = cluster.connect({ ordered, to: [followerOf(cluster)] });
        const writes = [];
        for (let number = 0; number < 30; number += 1) {
          writes.push(store.increment("a"));
          if (number === 5) cluster.leader?.kill();
          await pause(100);
        }
        const values = (await Promise.all(writes)).map((value) => value - 1);
        expect(values).toEqual([...writes.keys()]);
      },
      { members: 3 },
    ));

  test("a write with too old a floor is sent again under a new key, ahead of the later ones", () =>
    inVirtualTime(async (cluster) => {
      const store = new PageNetwork(cluster).connect({ ordered });
      await store.get("a");
      // The table has evicted rows since the handshake, and the first write's lane has none.
      const recall = vi.spyOn(DedupTable.prototype, "recall");
      onTestFinished(() => recall.mockRestore());
      let first: string | undefined;
      recall.mockImplementation(({ client, sequence }) => {
        first ??= `${hexOf(client)} ${sequence}`;
        return { kind: first === `${hexOf(client)} ${sequence}` ? "forgotten" : "new" };
      });
      const counts = await Promise.all([1, 2, 3].map(() => store.increment("a")));
      expect(counts).toEqual([1, 2, 3]);
    }));

  test("a write that is refused for good doesn't stop the later ones", () =>
    inVirtualTime(async (cluster) => {
      const store = new PageNetwork(cluster).connect({ ordered });
      const first = store.put("a", "1");
      const refused = failureOf(store.put("a", "x".repeat(2_000_000)));
      await Promise.all([first, store.put("a", "2"), store.put("a", "3")]);
      expect(await refused).toMatchObject({ code: "requestTooLarge", outcome: "none" });
      expect(await valueOf(store, "a")).toBe("3");
    }));

  test("writes behind one that must be retried wait for it, and are not sent in vain", () =>
    inVirtualTime(async (cluster) => {
      const network = new PageNetwork(cluster);
      const store = network.connect({ ordered });
      await store.put("a", "");
      const { kv } = cluster.member(0).services;
      vi.spyOn(kv, "put").mockRejectedValueOnce(rpcError("requestTooManyRequests"));
      const older = store.put("a", "older");
      await pause(ROUND_TRIP + 10);
      await Promise.all([older, store.put("a", "newer")]);
      expect(await valueOf(store, "a")).toBe("newer");
      const puts = network.sent.filter((each) => each.kind === "call" && each.identity);
      expect(puts).toHaveLength(4);
    }));

  test.each(["put", "update"])(
    "the release of a client's read lease passes its own %s, which waits for it",
    (write) =>
      inVirtualTime(async (cluster) => {
        const store = new PageNetwork(cluster).connect({ ordered });
        const near = await replicate(store, { prefix: "flags/", readLeases: true });
        while (near.copies[0]?.hasReadLease !== true) await near.get("flags/a");
        const start = performance.now();
        await (write === "put" ? store.put("flags/a", "1") : store.update("flags/a", () => "1"));
        expect(performance.now() - start).toBeLessThan(5 * ROUND_TRIP);
        near.close();
      }),
  );
});

describe.each([true, false])("a write that is sent again, with ordered: %s", (ordered) => {
  /** Makes the state machine refuse the key of the next entry, once its successor has been let in. */
  function refuseAtApply(code: "leaseExist" | "writeForgotten"): void {
    const apply = vi.spyOn(StateMachine.prototype, "apply");
    onTestFinished(() => apply.mockRestore());
    apply.mockImplementationOnce(function (this: StateMachine, ...args) {
      const outcome = encodeOutcome({ kind: "refused", code });
      const memory = code === "leaseExist" ? { kind: "known", outcome } : { kind: "forgotten" };
      const recall = this.writes.recall.bind(this.writes);
      const refused = writeIdentityOf(args[0][0]?.data as Bytes) as WriteName;
      this.writes.recall = (key) =>
        equalBytes(key.client, refused.client) && key.sequence === refused.sequence
          ? (memory as WriteMemory)
          : recall(key);
      return this.apply(...args);
    });
  }

  /** Makes the member miss a read lease when it proposes, as if the grant were in its log but not applied. */
  async function leaseUnseen(cluster: TestCluster): Promise<void> {
    const near = await replicate(cluster.connect(), { prefix: "flags/", readLeases: true });
    while (near.copies[0]?.hasReadLease !== true) await near.get("flags/a");
    const check = vi.spyOn(StateMachine.prototype, "wouldRecord").mockReturnValue(true);
    onTestFinished(() => check.mockRestore());
    setTimeout(() => near.close(), 1000);
  }

  test.each([
    ["a read lease", "lost"],
    ["a read lease", "received"],
    ["leaseExist", "lost"],
    ["leaseExist", "received"],
    ["writeForgotten", "lost"],
    ["writeForgotten", "received"],
  ] as const)("is dropped if %s has let its successor pass (responses %s)", (cause, responses) =>
    inVirtualTime(async (cluster) => {
      if (cause === "a read lease") await leaseUnseen(cluster);
      const mute = muteLater(cluster.member(0));
      const network = new PageNetwork(cluster);
      const store = network.connect({ ordered });
      await store.get("a");
      if (cause !== "a read lease") refuseAtApply(cause);
      if (responses === "lost") mute();
      const older = failureOf(store.put("flags/a", "older"));
      const newer = store.put("b", "newer");
      await pause(2 * ROUND_TRIP);
      network.fail(100);
      // The table can't tell whether a forgotten write was applied.
      const isUnknown = cause === "writeForgotten" && responses === "lost";
      expect(await older).toMatchObject(
        isUnknown ? { outcome: "unknown" } : { code: "writeOvertaken", outcome: "none" },
      );
      await newer;
      await pause(2000);
      expect(await valueOf(store, "flags/a")).toBeUndefined();
    }),
  );

  test("is dropped if it was refused as a lease conflict, and its successor has succeeded", () =>
    inVirtualTime(async (cluster) => {
      const store = new PageNetwork(cluster).connect({ ordered });
      await store.get("a");
      const { kv } = cluster.member(0).services;
      const kvPut = kv.put.bind(kv);
      vi.spyOn(kv, "put").mockImplementationOnce((...args) =>
        kvPut(...args).catch((error: Error) => pause(200).then(() => Promise.reject(error))),
      );
      refuseAtApply("leaseExist");
      const [error] = await Promise.all([failureOf(store.put("a", "old")), store.put("a", "new")]);
      expect([error.code, await valueOf(store, "a")]).toEqual(["writeOvertaken", "new"]);
    }));

  test.each([0, 1, 2, 3, 4, 5])("succeeds once, in order, if %i of five were applied", (applied) =>
    inVirtualTime(async (cluster) => {
      let left = Infinity;
      const late: (() => void)[] = [];
      const hop: Hop = (frames, pass) => {
        for (const frame of frames) {
          if ((left -= 1) >= 0) pass([frame]);
          else late.push(() => pass([frame]));
        }
      };
      const mute = muteLater(cluster.member(0));
      interpose(cluster.member(0), hop, 1);
      const store = new PageNetwork(cluster).connect({ ordered, timeoutMilliseconds: 60_000 });
      const { revision } = await store.put("b", "");
      left = applied;
      mute();
      const writes = Promise.all([
        store.put("a", "1"),
        store.txn({ do: [put("a", "2")] }),
        store.delete("b"),
        store.put("a", "3"),
        store.txn({ do: [put("a", "4")] }),
      ]);
      expect((await writes).map((each) => each.revision - revision)).toEqual([1, 2, 3, 4, 5]);
      for (const deliver of late) deliver();
      await pause(ROUND_TRIP);
      expect(await store.get("a")).toMatchObject({ value: "4", version: 4 });
    }),
  );
});

test("a read-only call runs again after a reconnect, although a later write was applied", () =>
  inVirtualTime(
    async (cluster) => {
      const network = new PageNetwork(cluster);
      const store = network.connect({ ordered: true });
      const api = functionsOf<typeof functions>(store);
      await store.put("log", ">");
      const read = api.slowRead();
      await api.append("a");
      network.fail(100);
      expect(await read).toBe(">a");
    },
    { functions },
  ));

test("a write that a member of 0.3.0 may still hold is not sealed", () =>
  inVirtualTime(async (cluster) => {
    const keys = { put: [] as string[], txn: [] as string[] };
    let socketsToLose = 0;
    const hop: Hop = (frames, pass) => {
      const calls = frames.filter((frame) => frame.kind === "call");
      for (const { request, identity } of calls) {
        const key = identity && `${hexOf(identity.client)} ${identity.sequence}`;
        if (key) keys[request.method === "put" ? "put" : "txn"].push(key);
      }
      if (socketsToLose === 1 && calls.length === 0) oldRelease(frames, pass);
      else if (socketsToLose === 0 || calls.length === 0) pass(frames);
    };
    interpose(cluster.member(0), hop);
    const network = new PageNetwork(cluster);
    const store = network.connect({ timeoutMilliseconds: 60_000 });
    await store.put("a", "first");
    socketsToLose = 2;
    const writes = Promise.allSettled([store.put("a", "older"), store.put("a", "newer")]);
    for (const left of [1, 0]) {
      await pause(1500);
      socketsToLose = left;
      network.fail(100);
    }
    expect(await writes).toMatchObject([
      { reason: { outcome: "unknown" } },
      { status: "fulfilled" },
    ]);
    expect(await valueOf(store, "a")).toBe("newer");
    expect(keys.txn.filter((key) => keys.put.includes(key))).toEqual([]);
  }));

describe("an ordered client's function calls", () => {
  async function roundTripsOf(calls: () => Promise<unknown>[]): Promise<number> {
    const start = performance.now();
    await Promise.all(calls());
    return Math.round((performance.now() - start) / ROUND_TRIP);
  }

  const LETTERS = "abcdefghijklmnopqrst";

  test.each([
    ["new", 1],
    ["old", 20],
  ])("apply in order at a %s member, twenty in %i round trips", (release, roundTrips) =>
    inVirtualTime(
      async (cluster) => {
        if (release === "old") interpose(cluster.member(0), oldRelease);
        const store = new PageNetwork(cluster).connect({ ordered: true });
        const api = functionsOf<typeof functions>(store);
        await store.get("log");
        const calls = () => LETTERS.split("").map((letter) => api.append(letter));
        expect(await roundTripsOf(calls)).toBe(roundTrips);
        expect(await valueOf(store, "log")).toBe(LETTERS);
      },
      { functions },
    ),
  );

  test.each(["a socket", "an old member", "POST"])(
    "that have queued for longer than their timeout get the whole of it, over %s",
    (path) =>
      inVirtualTime(
        async (cluster) => {
          if (path === "an old member") interpose(cluster.member(0), oldRelease);
          const transport = path === "POST" ? "post" : "socket";
          const options = { ordered: true, transport, timeoutMilliseconds: 1000 } as const;
          const store = new PageNetwork(cluster).connect(options);
          const api = functionsOf<typeof functions>(store);
          await store.get("log");
          const append = (letters: string) => letters.split("").map((each) => api.slowAppend(each));
          const earlier = append("abcde");
          // Its successors are refused, and sent again.
          const { kv } = cluster.member(0).services;
          vi.spyOn(kv, "put").mockRejectedValueOnce(rpcError("requestTooLarge"));
          const refused = failureOf(store.put("a", "b"));
          await Promise.all([...earlier, refused, ...append("fghij")]);
          expect(await valueOf(store, "log")).toBe("abcdefghij");
        },
        { functions },
      ),
  );

  test("see earlier puts, and keep their order, although a hop reverses them", () =>
    inVirtualTime(
      async (cluster) => {
        interpose(cluster.member(0), (frames, pass) => pass(frames.toReversed()));
        const store = new PageNetwork(cluster).connect({ ordered: true });
        const api = functionsOf<typeof functions>(store);
        const calls = [store.put("log", ">"), api.demand("log"), api.append("a"), api.append("b")];
        const [read] = await Promise.all([api.slowRead(), ...calls]);
        expect(read).toBe(">ab");
      },
      { functions },
    ));

  test("that only read see earlier writes, and hold up no later one", () =>
    inVirtualTime(
      async (cluster) => {
        const store = new PageNetwork(cluster).connect({ ordered: true });
        const api = functionsOf<typeof functions>(store);
        await store.get("log");
        const first = api.append("a");
        const read = api.slowRead();
        for (const letter of "bcd") expect(await roundTripsOf(() => [api.append(letter)])).toBe(1);
        await first;
        expect([await read, await valueOf(store, "log")]).toEqual(["a", "abcd"]);
      },
      { functions },
    ));

  test("travel together from a relay, where a read-only one holds up nothing either", () =>
    inVirtualTime(
      async (cluster) => {
        const member = cluster.member(0);
        const post = member.fetch.bind(member);
        member.fetch = (init) => pause(ROUND_TRIP).then(() => post(init));
        const app: object = { isReadOnlyFunction: (name: string) => functions.isReadOnly(name) };
        const relay = await putRelayBefore(member, app);
        const store = cluster.connect({ ordered: true });
        const api = functionsOf<typeof functions>(store);
        await store.put("log", ">");
        const read = api.slowRead();
        await pause(100);
        const calls = () => LETTERS.split("").map((letter) => api.append(letter));
        expect(await roundTripsOf(calls)).toBeLessThanOrEqual(2);
        expect([await read, await valueOf(store, "log")]).toEqual([">", `>${LETTERS}`]);
        relay.stop();
      },
      { functions },
    ));

  test("that timed out in a stall are not applied after newer ones", () =>
    inVirtualTime(
      async (cluster) => {
        const tunnel = stallable(cluster.member(0));
        const options = { ordered: true, timeoutMilliseconds: 1000 };
        const store = new PageNetwork(cluster).connect(options);
        const api = functionsOf<typeof functions>(store);
        await api.append("a");
        tunnel.stall();
        await Promise.all(["x", "y", "z"].map((letter) => failureOf(api.append(letter))));
        await pause(10_000);
        await api.append("b");
        tunnel.deliver();
        await pause(1000);
        expect(await valueOf(store, "log")).toBe("ab");
      },
      { functions },
    ));
});
