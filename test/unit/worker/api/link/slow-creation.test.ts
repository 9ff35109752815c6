/** A write that times out while its store is being created must not end the socket's watches for good. */
import { afterEach, expect, test, vi } from "vitest";
import type { SocketLike } from "../../../../../shared/transport/platform.ts";
import { errorOf, mayRepeat } from "../../../../../shared/transport/caller.ts";
import { ClientWindow } from "../../../../../worker/api/link/client-window.ts";
import { SocketTransport } from "../../../../../worker/api/link/socket-transport.ts";
import { Gate } from "../../../../../worker/auth/gate.ts";
import { EVERYTHING } from "../../../../../worker/auth/grant.ts";
import { byeOf } from "../../../../../worker/auth/link-guard.ts";
import type { StoreAccess } from "../../../../../worker/upstream/named-stores/store-access.ts";
import { ENTRY_POINTS } from "../../../../../worker/upstream/path/entry-points.ts";
import { putRequest } from "../../../../support/clients/object-post.ts";
import { configOver } from "../../../../support/peers/edge-config.ts";

afterEach(() => void vi.useRealTimers());

test("the bye after a slow creation lets watches resume", async () => {
  vi.useFakeTimers();
  const store = { isReady: false, ensureCreated: () => new Promise(() => undefined) };
  const openSocket = (): SocketLike => new EventTarget() as unknown as SocketLike;
  const config = {
    ...configOver("http://127.0.0.1:1", { openSocket }),
    store: store as unknown as StoreAccess,
  };
  const client = {
    deliver: vi.fn(),
    address: "127.0.0.1",
    window: new ClientWindow(),
    pong: vi.fn(),
    refuse: vi.fn(),
    end: vi.fn(),
  };
  const options = { entry: ENTRY_POINTS.socket, env: {} };
  const transport = new SocketTransport(config, new Gate(config, EVERYTHING), options, client);
  const call = { kind: "call", id: 1, timeoutMilliseconds: 300, requireLeader: true } as const;
  const sent = transport
    .send([{ ...call, request: putRequest("k", "v") }])
    .catch((error: unknown) => error);
  await vi.advanceTimersByTimeAsync(400);
  // `ClientSocket` sends this bye, and the client hands its error to every watch (`Watch.#lost`).
  const error = errorOf(byeOf(await sent).failure);
  expect([error.status, mayRepeat(error)]).toEqual(["unavailable", true]);
});
