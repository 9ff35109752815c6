/** Links between members by stubs, where a call may never come, or break its stub for good. */
import { afterEach, beforeEach, describe, expect, test, vi } from "vitest";
import type { Bytes } from "../../../../../shared/base/bytes.ts";
import { NOT_STARTED } from "../../../../../shared/peer/host.ts";
import { encodePeerFrame } from "../../../../../shared/wire/peer-codec.ts";
import type { PeerFrame } from "../../../../../shared/wire/peer-codec.ts";
import { PEER_VERSION } from "../../../../../shared/wire/versions.ts";
import { Fence } from "../../../../../worker/sql/fence.ts";
import { ObjectTimers } from "../../../../../worker/host/object-timers.ts";
import { StubTransport } from "../../../../../worker/host/peer-transport/stub-transport.ts";
import type { PeerStub } from "../../../../../worker/host/peer-transport/stub-transport.ts";
import { NodeSql } from "../../../../support/disks/node-sql.ts";

const MARK = {
  index: 5,
  term: 1,
  membership: {
    voters: ["1", "2"],
    learners: [],
    votersOutgoing: [],
    learnersNext: [],
    autoLeave: false,
  },
};

function transportTo(stubOf: () => PeerStub | undefined): StubTransport {
  const fence = new Fence(new NodeSql(), () => undefined);
  return new StubTransport({ memberId: 1n, fence, stubOf, timers: new ObjectTimers() });
}

describe("a snapshot by calls", () => {
  beforeEach(() => {
    vi.useFakeTimers();
  });
  afterEach(() => {
    vi.useRealTimers();
  });

  test("whose sender is gone breaks, so that another member's can be taken", async () => {
    const transport = transportTo(() => undefined);
    const broken: unknown[] = [];
    const taken: number[] = [];
    transport.inbox = {
      ...NOT_STARTED,
      isRemoved: () => false,
      snapshot: async (from, _mark, chunks) => {
        try {
          for await (const { length } of chunks) taken.push(length);
        } catch (error) {
          broken.push(from);
          throw error;
        }
      },
    };
    const stream = (frame: PeerFrame): Promise<void> =>
      transport.receiver.stream("2", encodePeerFrame(frame));
    const chunk = { kind: "chunk", bytes: new Uint8Array(3) as Bytes } as const;
    await stream({ kind: "snapshot", mark: MARK });
    for (let turn = 0; turn < 20; turn += 1) {
      await stream(chunk);
      await vi.advanceTimersByTimeAsync(2000);
    }
    expect([taken.length, broken]).toEqual([20, []]);
    await vi.advanceTimersByTimeAsync(30_000);
    expect(broken).toEqual(["2"]);
    await expect(stream(chunk)).rejects.toThrow("no snapshot was begun");
  });
});

test("a call that failed is made on a new stub the next time", async () => {
  let stubs = 0;
  const transport = transportTo(() => {
    stubs += 1;
    const isBroken = stubs === 1;
    const answer = async (): Promise<never> => {
      // As the platform's stubs: the first failure is the response to all later calls.
      if (isBroken) throw new Error("the object was reset");
      throw new Error("answered");
    };
    return { deliver: answer, ask: answer, stream: answer };
  });
  const ask = (): Promise<unknown> => transport.call("2", { kind: "members" }, 1000);
  await expect(ask()).rejects.toThrow("reset");
  await expect(ask()).rejects.toThrow("answered");
});

test("a leader that can't be called gets no responses, so that it loses its quorum", async () => {
  const leader = { isReachable: true };
  const call = async (): Promise<undefined> => {
    if (!leader.isReachable) throw new Error("overloaded");
  };
  const transport = transportTo(() => ({ deliver: call }) as Partial<PeerStub> as PeerStub);
  const ends = { from: "2", to: "1", term: 1 };
  const vote = { ...ends, type: "vote", lastIndex: 0, lastTerm: 0, transfer: false } as const;
  const respond = (): void => transport.send("2", [{ ...vote, from: "1", to: "2" }]);
  transport.inbox = {
    ...NOT_STARTED,
    isRemoved: () => false,
    messages: () => queueMicrotask(respond),
  };
  const framesReturned = async (): Promise<number> => {
    const frame = encodePeerFrame({ kind: "messages", messages: [vote] });
    const [, ...frames] = (await transport.receiver.deliver("2", frame, PEER_VERSION)) ?? [];
    return frames.length;
  };
  expect(await framesReturned()).toBe(1);
  leader.isReachable = false;
  respond();
  await expect.poll(framesReturned).toBe(0);
  expect(await framesReturned()).toBe(0);
  leader.isReachable = true;
  await expect.poll(framesReturned).toBe(1);
});

test("messages from a voter of a release before the last are refused, with the way to upgrade", async () => {
  const transport = transportTo(() => undefined);
  const messages = vi.fn<() => void>();
  transport.inbox = { ...NOT_STARTED, isRemoved: () => false, messages };
  const frame = encodePeerFrame({ kind: "messages", messages: [] });
  // Those releases send no version.
  await expect(transport.receiver.deliver("2", frame)).rejects.toThrow("upgrades.md");
  expect(messages).not.toHaveBeenCalled();
});

test("a voter whose calls are refused as a removed member's learns of its removal", async () => {
  const other = transportTo(() => undefined);
  other.inbox = { ...other.inbox, isRemoved: () => true };
  const removedBy: string[] = [];
  const transport = transportTo(() => other.receiver);
  transport.inbox = { ...transport.inbox, removed: (by) => void removedBy.push(by) };
  await expect(transport.call("2", { kind: "members" }, 1000)).rejects.toThrow("removed");
  expect(removedBy).toEqual(["2"]);
  transport.send("2", [{ type: "heartbeatReply", from: "1", to: "2", term: 1, round: 0 }]);
  await expect.poll(() => removedBy).toEqual(["2", "2"]);
});

test("messages that wait for a connection share the next call, in order", async () => {
  const rounds: number[][] = [];
  const other = transportTo(() => undefined);
  other.inbox = {
    ...NOT_STARTED,
    messages: (_from, messages) => {
      rounds.push(messages.map((each) => (each.type === "heartbeatReply" ? each.round : -1)));
    },
  };
  const transport = transportTo(() => other.receiver);
  for (let round = 1; round <= 6; round += 1) {
    transport.send("2", [{ type: "heartbeatReply", from: "1", to: "2", term: 1, round }]);
  }
  await expect.poll(() => rounds).toEqual([[1], [2], [3], [4, 5, 6]]);
});

describe("renewals at a voter whose calls are all in flight", () => {
  beforeEach(() => {
    vi.useFakeTimers();
  });
  afterEach(() => {
    vi.useRealTimers();
  });

  /** The leader gives each lease its id as the TTL, once the test releases its calls. */
  function withHeldCalls() {
    const calls: (readonly bigint[])[] = [];
    const { promise: released, resolve: release } = Promise.withResolvers<void>();
    const leader = transportTo(() => undefined);
    leader.inbox = {
      ...NOT_STARTED,
      call: async (_from, call) => {
        const ids = call.kind === "leaseRenew" ? call.ids : [];
        calls.push(ids);
        await released;
        return { kind: "leaseRenew", ttlSeconds: ids.map((id) => Math.abs(Number(id))) };
      },
    };
    const transport = transportTo(() => leader.receiver);
    const renew = (ids: bigint[], milliseconds = 20_000) =>
      transport.call("2", { kind: "leaseRenew", ids }, milliseconds).then(
        (reply) => (reply.kind === "leaseRenew" ? reply.ttlSeconds : reply),
        (error: Error) => error.message,
      );
    for (const id of [1n, 2n, 3n]) void renew([id]);
    return { renew, release, later: () => calls.slice(3) };
  }

  test("share the next call, in which no caller's last id can start a group", async () => {
    const { renew, release, later } = withHeldCalls();
    const renewals = [renew([4n, 5n]), renew([-6n]), renew([7n])];
    release();
    expect(await Promise.all(renewals)).toEqual([[4, 5], [6], [7]]);
    expect(later()).toEqual([[4n, 5n, -6n, 0n, 7n]]);
  });

  test("take a second call once the first has 5000 ids", async () => {
    const { renew, release, later } = withHeldCalls();
    const renewals = [3000, 2000, 1].map((length) => renew(Array.from({ length }, () => 9n)));
    release();
    await Promise.all(renewals);
    expect(later().map(({ length }) => length)).toEqual([5000, 1]);
  });

  test("have their own timeouts, after which they renew nothing", async () => {
    const { renew, release, later } = withHeldCalls();
    const alone = renew([4n], 50);
    await vi.advanceTimersByTimeAsync(50);
    const renewals = [alone, renew([5n], 100), renew([6n])];
    await vi.advanceTimersByTimeAsync(100);
    release();
    const late = "the member did not respond in time";
    expect(await Promise.all(renewals)).toEqual([late, late, [6]]);
    expect(later()).toEqual([[6n]]);
  });

  test("probe a leader that has stalled, and are then refused", async () => {
    const { renew, later } = withHeldCalls();
    void renew([4n]);
    await vi.advanceTimersByTimeAsync(5000);
    void renew([5n]);
    await vi.advanceTimersByTimeAsync(5000);
    void renew([6n]);
    await vi.advanceTimersByTimeAsync(5000);
    expect(later()).toEqual([[4n, 5n], [6n]]);
    expect(await renew([7n])).toBe("the member has not responded to earlier calls");
    expect(await renew([8n])).toBe("the member has not responded to earlier calls");
  });
});
