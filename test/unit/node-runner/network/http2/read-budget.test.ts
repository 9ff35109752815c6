/** A flood of requests must not keep the event loop from its other work. */
import { once } from "node:events";
import { Duplex } from "node:stream";
import { setImmediate as nextIteration } from "node:timers/promises";
import { afterEach, expect, test, vi } from "vitest";
import { Http2Connection } from "../../../../../node-runner/network/http2/connection.ts";
import { FRAME, PREFACE } from "../../../../../node-runner/network/http2/protocol.ts";
import { IGNORED } from "../../../../../node-runner/network/http2/stream.ts";
import { untyped } from "../../../../support/untyped.ts";
import { CALL, frame, headers } from "./raw-client.ts";

afterEach(async () => {
  vi.unstubAllGlobals();
  await nextIteration();
});

test.for([
  { milliseconds: 0.1, atOnce: 1000 },
  { milliseconds: 1, atOnce: 400 },
])(
  "of 1000 requests that take $milliseconds ms to read, one iteration reads $atOnce, and later ones the rest",
  async ({ milliseconds, atOnce }) => {
    const socket = new Duplex({ read() {}, write: (_chunk, _encoding, done) => done() });
    const connection = new Http2Connection(untyped(socket), {
      onStream: () => IGNORED,
      onClose() {},
      streamsMax: 1000,
      held: { bytes: 0 },
      keepaliveSeconds: 1,
      keepaliveTimeoutSeconds: 1,
    });
    vi.stubGlobal("performance", { now: () => connection.streamCount * milliseconds });
    socket.push(Buffer.concat([PREFACE, frame(FRAME.settings, 0, 0)]));
    await once(socket, "data");
    await nextIteration();
    const requests = Array.from({ length: 1000 }, (_, index) => headers(2 * index + 1, CALL));
    while (requests.length > 0) socket.push(Buffer.concat(requests.splice(0, 100)));
    expect(connection.streamCount).toBe(atOnce);
    await nextIteration();
    await nextIteration();
    expect(connection.streamCount).toBe(1000);
    connection.destroy();
  },
);
