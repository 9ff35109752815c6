/**
 * Tests the links of a Durable Object: a socket that throws on a send after its close, and the
 * memory budget that many links share.
 */
import { afterEach, describe, expect, test } from "vitest";
import { utf8 } from "../../../../../shared/base/bytes.ts";
import type { Bytes } from "../../../../../shared/base/bytes.ts";
import { LINK_BATCH_BYTES } from "../../../../../shared/peer/link/link-service.ts";
import {
  decodeReplyBatch,
  encodeCallFrame,
  joinFrames,
} from "../../../../../shared/wire/link-codec.ts";
import { LINK_VERSION } from "../../../../../shared/wire/link.ts";
import { serveSocket } from "../../../../../worker/host/link/durable-link.ts";
import { DURABLE_LINKS_BYTES_MAX, LinkRoom } from "../../../../../worker/host/link/link-room.ts";
import type { ServerSocket } from "../../../../../worker/http/workerd.ts";
import { NO_FENCE } from "../../../../../worker/sql/fence.ts";
import { startInProcessCluster } from "../../../../support/peers/in-process-cluster.ts";
import { OWN_CALL } from "../../../../../shared/peer/services.ts";
import { MemoryServices } from "../../../../support/peers/memory-services.ts";
import { watchRequest } from "../../../../support/clients/watch-request.ts";
import { useVirtualTime } from "../../../../support/virtual-time.ts";

useVirtualTime();

const PATIENT = { timeout: 30_000 };

/** The opening frames of a client that watches the prefix "a". */
const OPENING = ((): Bytes => {
  const hello = { kind: "hello", version: LINK_VERSION, role: "client", token: "" } as const;
  const create = watchRequest({ key: utf8("a"), rangeEnd: utf8("b") });
  const opening = [
    hello,
    { kind: "watchOpen", stream: 1, requireLeader: false },
    { kind: "watchCreate", stream: 1, create },
  ] as const;
  return joinFrames(opening.map(encodeCallFrame));
})();

/** A socket that behaves like workerd's. */
class Socket extends EventTarget {
  binaryType = "";
  bufferedAmount = 0;
  sent = 0;
  /** Receives what is sent. Without it, the socket only counts bytes. */
  taken: ((batch: Bytes) => void) | undefined;
  closedWith: number | undefined;

  accept(): void {
    // It is open.
  }

  send(batch: Bytes): void {
    if (this.closedWith !== undefined) throw new TypeError("Can't call send() after close().");
    this.sent += 1;
    this.taken?.(batch);
  }

  close(code?: number): void {
    this.closedWith ??= code ?? 1000;
  }

  receive(data: unknown): void {
    this.dispatchEvent(new MessageEvent("message", { data }));
  }
}

test.each([
  ["reads too slowly", 1013, (socket: Socket): void => void (socket.bufferedAmount = 1e9)],
  ["sends text", 1003, (socket: Socket): void => socket.receive("text")],
] as const)("one that %s is closed, and what it watches goes on", async (_, code, offend) => {
  const services = new MemoryServices();
  const { clusterId, memberId } = services;
  const socket = new Socket();
  const node = { clusterId, memberId, peer: { services }, fence: NO_FENCE };
  serveSocket(node, socket as unknown as ServerSocket, new LinkRoom());
  socket.receive(OPENING.slice().buffer);
  await expect.poll(() => socket.sent, PATIENT).toBeGreaterThan(0);
  // An event of this size leaves in the very call that delivers it.
  const value = new Uint8Array(LINK_BATCH_BYTES);
  const put = (key: string): Promise<unknown> => {
    const op = { kind: "put", key: utf8(key), value, lease: 0n } as const;
    const rest = { previousKv: false, ignoreValue: false, ignoreLease: false };
    return services.kv.put({ ...op, ...rest }, OWN_CALL);
  };
  await put("a1");
  offend(socket);
  await put("a2");
  await put("a3");
  expect(socket.closedWith).toBe(code);
  await expect.poll(() => services.openStreams, PATIENT).toBe(0);
});

const LINKS = 60;
const VALUE_BYTES = 512 * 1024;

describe("many links of one object that watch large values", () => {
  const stops: (() => Promise<void>)[] = [];
  afterEach(async () => {
    for (const stop of stops.splice(0)) await stop();
  });

  /**
   * Opens sockets that buffer what is sent until the test drains them, and records the revisions
   * that they received. Those from `readFrom` on buffer nothing.
   */
  async function open(readFrom = LINKS, room = new LinkRoom()) {
    const cluster = startInProcessCluster();
    stops.push(() => cluster.stop());
    await cluster.ready();
    const { services } = cluster.member(0).peer;
    const node = { clusterId: 1n, memberId: 1n, peer: { services }, fence: NO_FENCE };
    let heldBytesMax = 0;
    const links = Array.from({ length: LINKS }, (_, place) => {
      const socket = new Socket();
      const revisions: number[] = [];
      let isReady = false;
      socket.taken = (batch) => {
        if (place < readFrom) socket.bufferedAmount += batch.length;
        for (const frame of decodeReplyBatch(batch)) {
          if (frame.kind !== "watchResponse") continue;
          if (frame.response.created) isReady = true;
          for (const { kv } of frame.response.events) revisions.push(kv.modRevision);
        }
        const held = links.reduce((sum, link) => sum + link.socket.bufferedAmount, 0);
        heldBytesMax = Math.max(heldBytesMax, held);
      };
      serveSocket(node, socket as unknown as ServerSocket, room);
      socket.receive(OPENING.slice().buffer);
      return { socket, revisions, isReady: () => isReady };
    });
    await expect.poll(() => links.every(({ isReady }) => isReady()), PATIENT).toBe(true);
    const put = async (key: string): Promise<number> => {
      const op = { kind: "put", key: utf8(key), value: new Uint8Array(VALUE_BYTES) } as const;
      const rest = { lease: 0n, previousKv: false, ignoreValue: false, ignoreLease: false };
      return (await services.kv.put({ ...op, ...rest }, OWN_CALL)).header.revision;
    };
    return { links, put, heldBytesMax: () => heldBytesMax };
  }

  const ROOM = DURABLE_LINKS_BYTES_MAX + 2 * LINK_BATCH_BYTES;

  test("hold a bounded number of bytes together, and each hears of everything once and in order", async () => {
    const { links, put, heldBytesMax } = await open();
    const revisions = [await put("a1"), await put("a2"), await put("a3")];
    const read = (): boolean => {
      for (const { socket } of links) socket.bufferedAmount = 0;
      return links.every((link) => link.revisions.length >= revisions.length);
    };
    await expect.poll(read, PATIENT).toBe(true);
    for (const link of links) expect(link.revisions).toEqual(revisions);
    expect(heldBytesMax()).toBeGreaterThan(DURABLE_LINKS_BYTES_MAX / 2);
    expect(heldBytesMax()).toBeLessThanOrEqual(ROOM);
  });

  test("links that don't read are closed, and the others continue", async () => {
    const { links, put, heldBytesMax } = await open(LINKS / 2, new LinkRoom(undefined, 20));
    const stuck = links.slice(0, LINKS / 2);
    const reading = links.slice(LINKS / 2);
    const revisions = [await put("a1"), await put("a2")];
    const areServed = (): boolean => {
      // What a closed socket held is gone.
      for (const { socket } of stuck)
        if (socket.closedWith !== undefined) socket.bufferedAmount = 0;
      return reading.every((link) => link.revisions.length >= revisions.length);
    };
    await expect.poll(areServed, PATIENT).toBe(true);
    for (const link of reading) {
      expect(link.revisions).toEqual(revisions);
      expect(link.socket.closedWith).toBeUndefined();
    }
    expect(stuck.some(({ socket }) => socket.closedWith === 1013)).toBe(true);
    expect(heldBytesMax()).toBeLessThanOrEqual(ROOM);
  });
});
