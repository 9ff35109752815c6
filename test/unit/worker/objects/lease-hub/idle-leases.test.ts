/** The limit on idle leases per hub. */
import { expect, test } from "vitest";
import {
  IdleLeases,
  IDLE_LEASES_MAX,
} from "../../../../../worker/objects/lease-hub/idle-leases.ts";
import type { IdleSocket } from "../../../../../worker/objects/lease-hub/idle-leases.ts";

test("a hub limits its sockets, and counts them once per round", async () => {
  const socket = {
    send: () => undefined,
    close: () => undefined,
    serializeAttachment: () => undefined,
    deserializeAttachment: () => null,
  };
  const sockets = Array.from({ length: IDLE_LEASES_MAX - 3 }, () => socket);
  let counts = 0;
  const leases = new IdleLeases({
    sockets: () => {
      counts += 1;
      return sockets;
    },
    pingedAt: () => undefined,
    pong: "",
    now: () => 0,
    newRound: () => "1",
    renew: () => Promise.reject(new Error("nobody has a lease")),
  });
  const come = (count: number): boolean[] =>
    Array.from({ length: count }, () => {
      sockets.push(socket);
      return leases.accept(socket);
    });
  expect(come(5)).toEqual([true, true, true, false, false]);
  expect(counts).toBe(1);
  sockets.length -= 10;
  await leases.round();
  counts = 0;
  expect(come(9)).toEqual([true, true, true, true, true, true, true, true, false]);
  expect(counts).toBe(1);
});

test("one tenant's idle leases leave room for another's", () => {
  const leases = new IdleLeases<IdleSocket>({
    sockets: () => [],
    pingedAt: () => undefined,
    pong: "",
    now: () => 0,
    newRound: () => "1",
    renew: () => Promise.resolve([]),
  });
  const isAttached = (tag: bigint): boolean => {
    let isClosed = false;
    const socket = {
      send: () => undefined,
      close: () => (isClosed = true),
      serializeAttachment: () => undefined,
      deserializeAttachment: () => null,
    };
    leases.attach(socket, (tag << 32n) | 1n, Infinity);
    return !isClosed;
  };
  const greedy = Array.from({ length: IDLE_LEASES_MAX }, () => isAttached(7n));
  expect(greedy.filter(Boolean)).toHaveLength(0.8 * IDLE_LEASES_MAX);
  expect(isAttached(8n)).toBe(true);
});
