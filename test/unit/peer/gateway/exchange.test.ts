/** Reading a request's body for the gateway. */
import { expect, test, vi } from "vitest";
import type { Bytes } from "../../../../shared/base/bytes.ts";
import { readBody } from "../../../../shared/peer/gateway/exchange.ts";
import type { BodyReceiver, PushedRequest } from "../../../../shared/peer/gateway/exchange.ts";

const CHUNK = new Uint8Array(100_000);

/** Reads a body of ten chunks. */
function read(bytesMax: number, check: () => void = () => undefined) {
  const receive = (receiver: BodyReceiver): void => {
    for (let chunk = 0; chunk < 10; chunk += 1) receiver.data(CHUNK);
    receiver.end();
  };
  const request = { receive, hold: () => true } as unknown as PushedRequest;
  const screened: number[] = [];
  const received = vi.fn<(bytes: number) => void>();
  const screen = (start: Bytes): void => {
    screened.push(start.length);
    check();
  };
  return { body: readBody(request, bytesMax, { received, screen }), screened, received };
}

function refuse(): never {
  throw new Error("refused");
}

test("the start of a large body is screened once", async () => {
  const { body, screened } = read(1e6);
  expect([(await body)?.length, screened]).toEqual([1e6, [300_000]]);
});

test("a refused body is read to its end, or to the limit", async () => {
  const { body, received } = read(1e6, refuse);
  await expect(body).rejects.toThrow("refused");
  expect(received).toHaveBeenLastCalledWith(1e6);
  expect(await read(500_000, refuse).body).toBeUndefined();
});
