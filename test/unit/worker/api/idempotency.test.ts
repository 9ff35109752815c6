/** worker/api/idempotency: the race that real members can't be made to lose. */
import { expect, onTestFinished, test, vi } from "vitest";
import { rpcError } from "../../../../shared/api/errors.ts";
import { EMPTY, hexOf } from "../../../../shared/base/bytes.ts";
import type { SendOptions } from "../../../../shared/transport/retry-loop.ts";
import type { LinkRequest } from "../../../../shared/wire/link.ts";
import { receiptResult } from "../../../../shared/wire/receipt.ts";
import { createApp } from "../../../../worker/app.ts";
import { configOf } from "../../../../worker/upstream/edge-config.ts";
import { Upstream } from "../../../../worker/upstream/upstream.ts";

test("if a TTL's lease id was taken, every copy of a put moves on to the same client id", async () => {
  const env = { QUORATE_PEERS: "http://127.0.0.1:9" };
  const header = { revision: 2, raftTerm: 1 };
  const clients: string[] = [];
  async function respond(request: LinkRequest, { identity }: SendOptions): Promise<object> {
    configOf(env).lanes.heard(7);
    if (request.method === "txn")
      return { header, ...receiptResult(request.op.receipt ?? EMPTY, 1) };
    expect(identity?.floor).toBe(7);
    clients.push(hexOf(identity?.client ?? EMPTY));
    if (clients.at(-1) === clients[0]) throw rpcError("leaseExist");
    return { header };
  }
  const members = vi.spyOn(Upstream.prototype, "call").mockImplementation(respond as never);
  onTestFinished(() => members.mockRestore());
  for (let copy = 0; copy < 2; copy += 1) {
    const init = { method: "PUT", headers: { "idempotency-key": "k" } };
    const response = await createApp().fetch(new Request("http://127.0.0.1/kv/a?ttl=5", init), env);
    expect(await response.json()).toEqual({ revision: 2 });
  }
  const [taken, next] = clients;
  expect(clients).toEqual([taken, next, taken, next]);
});
