/** The sockets of one isolate share what they hear from a member, so that many of them don't overload it. */
import { randomUUID } from "node:crypto";
import { afterEach, beforeEach, expect, test, vi } from "vitest";
import { pause } from "../../../../../shared/base/time/timers.ts";
import { FixedRing } from "../../../../../shared/transport/endpoints.ts";
import type { SocketLike } from "../../../../../shared/transport/platform.ts";
import { encodeReplyFrame, joinFrames } from "../../../../../shared/wire/link-codec.ts";
import {
  LINK_PING,
  LINK_PONG,
  LINK_VERSION,
  type LinkCallFrame,
} from "../../../../../shared/wire/link.ts";
import { ClientWindow } from "../../../../../worker/api/link/client-window.ts";
import { UpstreamSocket } from "../../../../../worker/api/link/upstream-socket.ts";
import { SharedTimer } from "../../../../../worker/cluster/shared-timer.ts";
import { QueuedDial } from "../../../../../worker/upstream/members/dial-window.ts";
import { DialTimeoutError } from "../../../../../worker/upstream/members/member-dial.ts";
import { HealthTable } from "../../../../../worker/upstream/members/member-health.ts";
import type { Member } from "../../../../../worker/upstream/members/members.ts";

beforeEach(() => void vi.useFakeTimers());
afterEach(() => void vi.useRealTimers());

const WELCOME = encodeReplyFrame({
  kind: "welcome",
  version: LINK_VERSION,
  clusterId: 1n,
  server: "member",
  memberId: 1n,
  appliedIndex: 1,
  respondsToPings: true,
});
const WATCH: LinkCallFrame = {
  kind: "watchCreate",
  stream: 1,
  create: {
    key: Uint8Array.of(1),
    rangeEnd: new Uint8Array(),
    startRevision: 0,
    progressNotify: false,
    noPut: false,
    noDelete: false,
    previousKv: false,
    watchId: 0n,
    fragment: false,
  },
};

function renewed(id: number): MessageEvent {
  const header = { revision: 1, raftTerm: 1 };
  const response = { method: "leaseKeepAlive", header, ttlSeconds: [5] } as const;
  const batch = joinFrames([encodeReplyFrame({ kind: "result", id, response })]);
  return new MessageEvent("message", { data: Uint8Array.from(batch).buffer });
}

function fakeMember() {
  const member = {
    name: randomUUID(),
    isSilent: false,
    openMilliseconds: 1,
    pongMilliseconds: 1,
    pings: 0,
    sockets: [] as (EventTarget & { isDead: boolean; signal: AbortSignal | undefined })[],
    dial(signal?: AbortSignal): SocketLike {
      const emit = (event: Event, delay: number): void =>
        void setTimeout(
          () => member.isSilent || socket.isDead || socket.dispatchEvent(event),
          delay,
        );
      const socket = Object.assign(new EventTarget(), {
        isDead: false,
        signal,
        close(): void {
          socket.isDead = true;
        },
        send(data: unknown): void {
          if (data !== LINK_PING) return;
          member.pings += 1;
          emit(new MessageEvent("message", { data: LINK_PONG }), member.pongMilliseconds);
        },
      });
      const data = Uint8Array.from(joinFrames([WELCOME])).buffer;
      emit(new Event("open"), member.openMilliseconds);
      emit(new MessageEvent("message", { data }), member.openMilliseconds + 1);
      member.sockets.push(socket);
      return socket as unknown as SocketLike;
    },
  };
  return member;
}

async function edgeWith(watchers: number, further: ReturnType<typeof fakeMember>[] = []) {
  const near = fakeMember();
  const other = fakeMember();
  const ring = new FixedRing([near, other, ...further] as unknown as Member[]);
  const health = new HealthTable();
  const end = vi.fn();
  const batch = vi.fn();
  const open = ({
    watches = true,
    tenant = 0,
    stillQueued = (): void => undefined,
  } = {}): UpstreamSocket => {
    const socket = new UpstreamSocket(
      { members: ring, health, after: new SharedTimer(() => Date.now()).after },
      { batch, pong() {}, visible: (error) => error, end },
      new ClientWindow(),
    );
    if (watches) socket.send([WATCH]);
    void socket.open({ tenant, stillQueued });
    return socket;
  };
  const sockets: UpstreamSocket[] = [];
  while (sockets.length < watchers) {
    sockets.push(open());
    await vi.advanceTimersByTimeAsync(70);
  }
  const keepFirstBusy = (): void => void setInterval(() => sockets[0]?.ping(), 100);
  return { near, other, ring, health, batch, end, open, keepFirstBusy };
}

test("idle watchers ping rarely, and all leave a silent member within ten seconds", async () => {
  const { near, other, end } = await edgeWith(100);
  await vi.advanceTimersByTimeAsync(60_000);
  expect(near.pings).toBeLessThan(250);
  expect(end).not.toHaveBeenCalled();
  near.isSilent = true;
  await vi.advanceTimersByTimeAsync(10_000);
  expect(end).toHaveBeenCalledTimes(100);
  expect(other.sockets.length).toBeLessThan(3);
});

test.for([
  { calls: [1], replied: [1], pings: 0 },
  { calls: [1], replied: [], pings: 1 },
  { calls: [1], replied: [7], pings: 1 },
  { calls: [1, 2], replied: [1], pings: 1 },
])(
  "after the calls $calls and responses to $replied, a socket sends $pings pings",
  async ({ calls, replied, pings }) => {
    const { near, open } = await edgeWith(0);
    const socket = open({ watches: false });
    await vi.advanceTimersByTimeAsync(100);
    const request = { method: "leaseKeepAlive", ids: [1n] } as const;
    for (const id of calls)
      socket.send([{ kind: "call", id, request, requireLeader: true, timeoutMilliseconds: 5000 }]);
    for (const id of replied) near.sockets[0]?.dispatchEvent(renewed(id));
    await vi.advanceTimersByTimeAsync(10_000);
    expect(near.pings).toBe(pings);
  },
);

test("responses to held renewals wait while their member's cluster is in doubt", async () => {
  const { near, open, end, batch } = await edgeWith(0);
  Object.assign(near, { admit: () => pause(500) });
  open({ watches: false });
  await vi.advanceTimersByTimeAsync(100);
  for (let id = 1; id <= 10; id += 1) near.sockets[0]?.dispatchEvent(renewed(id));
  expect(batch).not.toHaveBeenCalled();
  await vi.advanceTimersByTimeAsync(500);
  expect(batch).toHaveBeenCalledTimes(11);
  expect(end).not.toHaveBeenCalled();
});

test("an open socket clears no runtime timer, for each of which workerd would keep memory", async () => {
  const { near } = await edgeWith(1);
  const cleared = vi.spyOn(globalThis, "clearTimeout");
  await vi.advanceTimersByTimeAsync(60_000);
  const count = cleared.mock.calls.length;
  cleared.mockRestore();
  expect(near.pings).toBeGreaterThan(5);
  expect(count).toBe(0);
});

test("of many new sockets only a few dial at once, and all get their turn", async () => {
  const { near, open } = await edgeWith(0);
  near.openMilliseconds = 500;
  const sockets = Array.from({ length: 200 }, () => open());
  await vi.advanceTimersByTimeAsync(400);
  expect(near.sockets).toHaveLength(64);
  await vi.advanceTimersByTimeAsync(6000);
  expect(sockets.filter(({ member }) => member === undefined)).toEqual([]);
});

test("one silent socket of a talking member starts no early race, and ends within 45 seconds", async () => {
  const { near, end, keepFirstBusy } = await edgeWith(2);
  keepFirstBusy();
  Object.assign(near.sockets[1] ?? {}, { isDead: true });
  await vi.advanceTimersByTimeAsync(40_000);
  expect(near.sockets).toHaveLength(2);
  await vi.advanceTimersByTimeAsync(5000);
  expect(end).toHaveBeenCalledTimes(1);
});

test.each([false, true])(
  "a slow dial moves on after two seconds (silent: %s)",
  async (isSilent) => {
    const { near, other, open, keepFirstBusy } = await edgeWith(1);
    keepFirstBusy();
    Object.assign(near, { isSilent, openMilliseconds: 5000 });
    const socket = open();
    await vi.advanceTimersByTimeAsync(2100);
    expect(socket.member).toBe(other);
  },
);

/** Gives the members one processor, which works on all their handshakes at once. */
function shareProcessor(members: ReturnType<typeof fakeMember>[], handshakeMilliseconds: number) {
  const handshakes = new Set<{ left: number; socket: EventTarget }>();
  for (const member of members) {
    member.dial = () => {
      const socket = Object.assign(new EventTarget(), {
        send() {},
        close: () => void handshakes.delete(handshake),
      });
      const handshake = { left: handshakeMilliseconds, socket: socket as EventTarget };
      handshakes.add(handshake);
      return socket as unknown as SocketLike;
    };
  }
  setInterval(() => {
    const share = 20 / handshakes.size;
    for (const each of handshakes) {
      each.left -= share;
      if (each.left > 0) continue;
      handshakes.delete(each);
      each.socket.dispatchEvent(new Event("open"));
    }
  }, 20);
}

test("all clients connect although a full window of handshakes outlasts a dial's timeout", async () => {
  const { near, other, open, end } = await edgeWith(0);
  shareProcessor([near, other], 50);
  const sockets = Array.from({ length: 150 }, () => open());
  end.mockImplementation(() => setTimeout(() => sockets.push(open()), 100));
  await vi.advanceTimersByTimeAsync(20_000);
  expect(sockets.filter(({ member }) => member !== undefined)).toHaveLength(150);
  expect(end).not.toHaveBeenCalled();
});

test("a far member that replaces a silent one gets the full window", async () => {
  const { near, other, open } = await edgeWith(1);
  near.isSilent = true;
  other.openMilliseconds = 1000;
  const sockets = Array.from({ length: 300 }, () => open());
  await vi.advanceTimersByTimeAsync(14_000);
  expect(sockets.filter(({ member }) => member === undefined)).toHaveLength(0);
});

test("a far member keeps the full window after a dial that reused a connection", async () => {
  const { near, open } = await edgeWith(0);
  near.openMilliseconds = 250;
  open();
  await vi.advanceTimersByTimeAsync(1000);
  near.openMilliseconds = 3 * 250;
  const sockets = Array.from({ length: 200 }, () => open({ watches: false }));
  await vi.advanceTimersByTimeAsync(9000);
  expect(sockets.filter(({ member }) => member === undefined)).toHaveLength(0);
});

test.each([
  { fastest: 1, later: 400, probes: 0, allProbes: 0 },
  { fastest: 500, later: 1100, probes: 1, allProbes: 4 },
])(
  "dials that slow from $fastest to $later ms shrink the window",
  async ({ fastest, later, probes, allProbes }) => {
    const { near, open } = await edgeWith(0);
    near.openMilliseconds = fastest;
    open();
    near.openMilliseconds = later;
    Array.from({ length: 63 }, () => open());
    await vi.advanceTimersByTimeAsync(later);
    Array.from({ length: 20 }, () => open());
    expect(near.sockets).toHaveLength(64 + probes + 8);
    await vi.advanceTimersByTimeAsync(20_000);
    Array.from({ length: 100 }, () => open());
    expect(near.sockets).toHaveLength(64 + 20 + allProbes + 64);
  },
);

test("500 sockets reach a far member within a call's default timeout", async () => {
  const { near, open } = await edgeWith(0);
  near.openMilliseconds = 3 * 400;
  const sockets = Array.from({ length: 500 }, () => open({ watches: false }));
  await vi.advanceTimersByTimeAsync(9000);
  expect(sockets.filter(({ member }) => member === undefined)).toHaveLength(0);
});

test("lost dials whose spares open at once don't shrink the window", async () => {
  const { near, open } = await edgeWith(0);
  open();
  await vi.advanceTimersByTimeAsync(100);
  Array.from({ length: 64 }, () => open());
  for (const lost of near.sockets.slice(1)) lost.isDead = true;
  await vi.advanceTimersByTimeAsync(1500);
  const dialsBefore = near.sockets.length;
  Array.from({ length: 100 }, () => open());
  expect(near.sockets).toHaveLength(dialsBefore + 64);
});

test("500 sockets open in time if all members hang, and then stay slower than they were", async () => {
  const { near, other, open } = await edgeWith(1);
  near.openMilliseconds = other.openMilliseconds = 5000;
  const sockets = Array.from({ length: 500 }, () => open({ watches: false }));
  await vi.advanceTimersByTimeAsync(4900);
  near.openMilliseconds = other.openMilliseconds = 500;
  await vi.advanceTimersByTimeAsync(4100);
  expect(sockets.filter(({ member }) => member === undefined)).toHaveLength(0);
});

test("dials of over two seconds keep the window at its minimum, because other isolates may cause them", async () => {
  const { near, other, open } = await edgeWith(1);
  near.openMilliseconds = other.openMilliseconds = 2500;
  const sockets = Array.from({ length: 200 }, () => open({ watches: false }));
  await vi.advanceTimersByTimeAsync(4 * 2500);
  expect(sockets.filter(({ member }) => member !== undefined)).toHaveLength(64 + 3 * 8);
});

test("dials that come one by one don't widen the window for the next burst", async () => {
  const { near, open } = await edgeWith(0);
  for (let dial = 0; dial < 50; dial += 1) {
    open({ watches: false });
    await vi.advanceTimersByTimeAsync(100);
  }
  Array.from({ length: 100 }, () => open());
  expect(near.sockets).toHaveLength(50 + 64);
});

test("a socket ends its detour only once no other waits to dial", async () => {
  const { near, other, ring, open, end } = await edgeWith(0);
  Object.assign(ring, { isOnDetour: true });
  open();
  await vi.advanceTimersByTimeAsync(4500);
  Object.assign(ring, { isOnDetour: false }).leave(near as unknown as Member);
  other.openMilliseconds = 1000;
  Array.from({ length: 100 }, () => open());
  await vi.advanceTimersByTimeAsync(1000);
  expect(end).not.toHaveBeenCalled();
  await vi.advanceTimersByTimeAsync(10_000);
  expect(end.mock.calls).toEqual([[1012, "a nearer member is back"]]);
});

test.each([
  { isClosed: true, milliseconds: 10 },
  { isClosed: false, milliseconds: 7000 },
])(
  "the dials of canceled requests don't use up a call's time (closed first: $isClosed)",
  async ({ isClosed, milliseconds }) => {
    const { near, open } = await edgeWith(0);
    const canceled = Array.from({ length: 64 }, () => open());
    await vi.advanceTimersByTimeAsync(0);
    if (isClosed) for (const each of canceled) each.close();
    // A canceled request gets no more events. Clearing the timers also resets the clock, which hasn't moved.
    vi.clearAllTimers();
    const socket = open();
    await vi.advanceTimersByTimeAsync(milliseconds);
    expect(socket.member).toBe(near);
  },
);

test.for([0, 3000, 20_000])(
  "canceled requests that were queued %i ms ago delay no socket for long",
  async (milliseconds) => {
    const { near, open, ring, health } = await edgeWith(0);
    // A canceled request doesn't resume when it is woken.
    for (let index = 0; index < 500; index += 1) health.dialsTo(ring).enter(new QueuedDial(0));
    await vi.advanceTimersByTimeAsync(milliseconds);
    const socket = open();
    await vi.advanceTimersByTimeAsync(5000);
    expect(socket.member).toBe(near);
  },
);

test("queued sockets still get their turn after their isolate has stalled", async () => {
  const { near, open } = await edgeWith(0);
  const sockets = Array.from({ length: 500 }, () => open());
  vi.setSystemTime(Date.now() + 5000);
  await vi.advanceTimersByTimeAsync(2000);
  expect(new Set(sockets.map(({ member }) => member))).toEqual(new Set([near]));
});

test("a request whose clock lags respects the dials of the others", async () => {
  const { near, open } = await edgeWith(0);
  Array.from({ length: 64 }, () => open());
  vi.setSystemTime(Date.now() - 50);
  open();
  expect(near.sockets).toHaveLength(64);
});

test("a socket that has died alone doesn't make another give up at a late pong", async () => {
  const { near, end, open } = await edgeWith(1);
  const quiet = open({ watches: false });
  Object.assign(near.sockets[0] ?? {}, { isDead: true });
  await vi.advanceTimersByTimeAsync(60_000);
  expect(end).toHaveBeenCalledTimes(1);
  near.pongMilliseconds = 800;
  quiet.send([WATCH]);
  await vi.advanceTimersByTimeAsync(10_000);
  expect(end).toHaveBeenCalledTimes(1);
});

test("a crowd leaves a silent member after two seconds, with one probe", async () => {
  const { near, other, open } = await edgeWith(0);
  near.isSilent = true;
  const sockets = Array.from({ length: 20 }, () => open({ watches: false }));
  await vi.advanceTimersByTimeAsync(2100);
  expect(new Set(sockets.map(({ member }) => member))).toEqual(new Set([other]));
  expect(other.sockets).toHaveLength(20 + 1);
});

test("a crowd leaves a member that serves its open sockets but accepts no new one", async () => {
  const { near, other, open, keepFirstBusy } = await edgeWith(1);
  keepFirstBusy();
  near.openMilliseconds = 60_000;
  const sockets = Array.from({ length: 20 }, () => open({ watches: false }));
  await vi.advanceTimersByTimeAsync(2100);
  expect(new Set(sockets.map(({ member }) => member))).toEqual(new Set([other]));
});

test("a crowd's dials go on beside those to the next member, and may still win", async () => {
  const { near, other, open, end } = await edgeWith(0);
  near.openMilliseconds = 3000;
  const sockets = Array.from({ length: 20 }, () => open({ watches: false }));
  await vi.advanceTimersByTimeAsync(1900);
  other.openMilliseconds = 8000;
  await vi.advanceTimersByTimeAsync(1200);
  expect(new Set(sockets.map(({ member }) => member))).toEqual(new Set([near]));
  expect(other.sockets.length).toBeGreaterThan(20);
  await vi.advanceTimersByTimeAsync(2000);
  expect([...near.sockets, ...other.sockets].filter(({ isDead }) => !isDead)).toHaveLength(20);
  expect(end).not.toHaveBeenCalled();
});

test.for([{ isServerless: false }, { isServerless: true }])(
  "a crowd moves on again if the next member fails just after its probe (voter: $isServerless)",
  async (kind) => {
    const third = fakeMember();
    const { near, other, open } = await edgeWith(0, [third]);
    Object.assign(other, kind);
    near.isSilent = true;
    const sockets = Array.from({ length: 20 }, () => open({ watches: false }));
    await vi.advanceTimersByTimeAsync(1900);
    other.isSilent = true;
    await vi.advanceTimersByTimeAsync(2200);
    expect(new Set(sockets.map(({ member }) => member))).toEqual(new Set([third]));
  },
);

test("a crowd passes each silent member in two seconds, as a lone dial does", async () => {
  const further = [fakeMember(), fakeMember(), fakeMember()];
  const { near, other, open } = await edgeWith(0, further);
  for (const member of [near, other, further[0]]) Object.assign(member ?? {}, { isSilent: true });
  const sockets = Array.from({ length: 20 }, () => open({ watches: false }));
  await vi.advanceTimersByTimeAsync(6100);
  expect(new Set(sockets.map(({ member }) => member))).toEqual(new Set([further[1]]));
});

test("a crowd that no member accepts only probes, and repeats its lost dials once its member is back", async () => {
  const { near, other, open, end } = await edgeWith(0);
  near.isSilent = other.isSilent = true;
  const stillQueued = vi.fn();
  const sockets = Array.from({ length: 20 }, () => open({ watches: false, stillQueued }));
  await vi.advanceTimersByTimeAsync(8300);
  expect([near.sockets.length, other.sockets.length]).toEqual([20 + 8, 8]);
  expect(stillQueued.mock.calls.length).toBeGreaterThan(20 * 8);
  near.isSilent = false;
  await vi.advanceTimersByTimeAsync(1000);
  expect(new Set(sockets.map(({ member }) => member))).toEqual(new Set([near]));
  expect(end).not.toHaveBeenCalled();
});

test("the lost dials of clients that have left are not repeated", async () => {
  const { near, other, open } = await edgeWith(0);
  near.isSilent = other.isSilent = true;
  const sockets = Array.from({ length: 20 }, () => open({ watches: false }));
  await vi.advanceTimersByTimeAsync(500);
  near.isSilent = false;
  for (const socket of sockets.slice(1)) socket.close();
  await vi.advanceTimersByTimeAsync(1000);
  expect(sockets[0]?.member).toBe(near);
  expect(near.sockets).toHaveLength(20 + 2);
});

test("a crowd that no member accepts is closed after 20 seconds at each, and leaves nothing behind", async () => {
  const { near, other, open, end } = await edgeWith(0);
  near.isSilent = other.isSilent = true;
  Array.from({ length: 20 }, () => open({ watches: false }));
  await vi.advanceTimersByTimeAsync(39_900);
  expect(end).not.toHaveBeenCalled();
  await vi.advanceTimersByTimeAsync(2200);
  expect(end).toHaveBeenCalledTimes(20);
  expect([...near.sockets, ...other.sockets].filter(({ isDead }) => !isDead)).toEqual([]);
  expect(vi.getTimerCount()).toBe(0);
});

test("a dial that lost the race is not heard, and counts against its member only if it was overdue", async () => {
  const { near, other, open, batch } = await edgeWith(0);
  near.isSilent = true;
  Array.from({ length: 20 }, () => open({ watches: false }));
  await vi.advanceTimersByTimeAsync(2100);
  expect(batch).toHaveBeenCalledTimes(20);
  const [loser] = near.sockets;
  const data = Uint8Array.from(joinFrames([WELCOME])).buffer;
  (loser as unknown as EventTarget).dispatchEvent(new MessageEvent("message", { data }));
  expect(batch).toHaveBeenCalledTimes(20);
  expect(loser?.signal?.reason).toBeInstanceOf(DialTimeoutError);
  const [probe] = other.sockets;
  expect(probe?.signal?.aborted).toBe(true);
  expect(probe?.signal?.reason).not.toBeInstanceOf(DialTimeoutError);
});

test("a lone dial ends with its turn", async () => {
  const { near, other, open } = await edgeWith(0);
  near.isSilent = true;
  other.openMilliseconds = 1000;
  open();
  await vi.advanceTimersByTimeAsync(2100);
  expect(near.sockets.map(({ isDead }) => isDead)).toEqual([true]);
});

test("dials that time out shrink the window, and keep their slots at the next member", async () => {
  const { near, other, open } = await edgeWith(0);
  near.isSilent = true;
  const sockets = Array.from({ length: 100 }, () => open({ watches: false }));
  await vi.advanceTimersByTimeAsync(1900);
  other.openMilliseconds = 60_000;
  await vi.advanceTimersByTimeAsync(200);
  for (const socket of sockets.slice(0, 50)) socket.close();
  await vi.advanceTimersByTimeAsync(2800);
  // Places expire only when the window is used.
  open();
  await vi.advanceTimersByTimeAsync(0);
  const probesMax = 4;
  expect(other.sockets.length).toBeLessThanOrEqual(64 + probesMax);
});

test("dials keep their slots while their member accepts others", async () => {
  const { near, other, health, open } = await edgeWith(0);
  near.openMilliseconds = other.openMilliseconds = 60_000;
  Array.from({ length: 100 }, () => open({ watches: false }));
  setInterval(() => health.of(near).dials.accepted(0), 500);
  await vi.advanceTimersByTimeAsync(8100);
  expect(near.sockets).toHaveLength(64 + 8);
});

test.for([
  { waiting: 20, repeated: 0 },
  { waiting: 5, repeated: 5 },
])(
  "of $waiting sockets that have moved on, $repeated repeat the dial that the earlier member has lost",
  async ({ waiting, repeated }) => {
    const { near, other, health, open } = await edgeWith(0);
    near.isSilent = true;
    const sockets = Array.from({ length: 20 }, () => open({ watches: false }));
    await vi.advanceTimersByTimeAsync(1900);
    other.isSilent = true;
    await vi.advanceTimersByTimeAsync(200);
    for (const socket of sockets.slice(waiting)) socket.close();
    near.isSilent = false;
    health.of(near).dials.accepted(Date.now());
    await vi.advanceTimersByTimeAsync(250);
    expect(sockets.filter(({ member }) => member !== undefined)).toHaveLength(repeated);
  },
);

test("a socket whose spares are all lost keeps within its subrequests", async () => {
  const { near, other, health, open } = await edgeWith(0);
  near.isSilent = other.isSilent = true;
  const sockets = Array.from({ length: 20 }, () => open({ watches: false }));
  await vi.advanceTimersByTimeAsync(500);
  for (const socket of sockets.slice(1)) socket.close();
  setInterval(() => [near, other].map((each) => health.of(each).dials.accepted(Date.now())), 250);
  await vi.advanceTimersByTimeAsync(45_000);
  expect(near.sockets.length + other.sockets.length).toBe(20 + 1 + 35);
});

test("a socket sends probes every two seconds at most, and keeps within its subrequests", async () => {
  const { near, other, open } = await edgeWith(0);
  near.isSilent = other.isSilent = true;
  const sockets = Array.from({ length: 20 }, () => open({ watches: false }));
  await vi.advanceTimersByTimeAsync(2100);
  for (const socket of sockets.slice(0, -1)) socket.close();
  await vi.advanceTimersByTimeAsync(8000);
  expect(other.sockets).toHaveLength(2 + 4);
  await vi.advanceTimersByTimeAsync(29_000);
  expect(near.sockets.length + other.sockets.length).toBe(20 + 1 + 2 * 2 + 20);
});

test("a crowd whose clients all leave early still moves the isolate to a working member", async () => {
  const { near, other, ring, open } = await edgeWith(0);
  near.isSilent = true;
  const sockets = Array.from({ length: 20 }, () => open({ watches: false }));
  await vi.advanceTimersByTimeAsync(500);
  for (const socket of sockets) socket.close();
  await vi.advanceTimersByTimeAsync(1600);
  expect(ring.current).toBe(other);
});

test("lost dials are repeated although the isolate has forgotten their member meanwhile", async () => {
  const { near, other, health, open } = await edgeWith(0);
  near.isSilent = other.isSilent = true;
  const sockets = Array.from({ length: 20 }, () => open({ watches: false }));
  await vi.advanceTimersByTimeAsync(500);
  for (let store = 0; store < 1000; store += 1) health.of({ name: `${store}` });
  near.isSilent = false;
  await vi.advanceTimersByTimeAsync(1000);
  expect(new Set(sockets.map(({ member }) => member))).toEqual(new Set([near]));
});

test("a lone dial is neither reported nor probed for", async () => {
  const { near, other, open } = await edgeWith(0);
  near.openMilliseconds = 1900;
  const stillQueued = vi.fn();
  const socket = open({ stillQueued });
  await vi.advanceTimersByTimeAsync(1950);
  expect(socket.member).toBe(near);
  expect([near.sockets.length, other.sockets.length]).toEqual([1, 0]);
  expect(stillQueued).not.toHaveBeenCalled();
});

test("queued sockets keep their order, tenants take turns, and one that has closed is never dialled", async () => {
  const { near, open } = await edgeWith(0);
  near.openMilliseconds = 1900;
  const stillQueued = vi.fn();
  const dialing = Array.from({ length: 64 }, () => open({ watches: false }));
  const queued = [0, 0, 0, 1].map((tenant) => open({ tenant, stillQueued }));
  await vi.advanceTimersByTimeAsync(1100);
  expect(stillQueued).toHaveBeenCalledTimes(4);
  near.openMilliseconds = 500;
  for (const socket of [queued[0], dialing[0], dialing[1]]) socket?.close();
  await vi.advanceTimersByTimeAsync(600);
  expect(queued.map(({ member }) => member !== undefined)).toEqual([false, true, false, true]);
});

test("sockets get their turn in a Worker whose requests can't wake each other", async () => {
  const { near, open } = await edgeWith(0);
  using _ = vi.spyOn(navigator, "userAgent", "get").mockReturnValue("Cloudflare-Workers");
  const sockets = Array.from({ length: 70 }, () => open({ watches: false }));
  expect(near.sockets).toHaveLength(64);
  const waiting = () => sockets.filter(({ member }) => member === undefined);
  // In a Worker, the edge ignores fake timers, which only the member uses here.
  for (let step = 0; step < 100 && waiting().length > 0; step += 1) {
    await vi.advanceTimersByTimeAsync(5);
    await pause(50);
  }
  expect(waiting()).toHaveLength(0);
  for (const socket of sockets) socket.close();
});
