/** `quorate/client` on Node: why a peer can't be reached, and programs that end though one is silent. */
import { once } from "node:events";
import { createServer, type AddressInfo } from "node:net";
import { expect, test } from "vitest";
import { connect } from "../../../node-runner/client.ts";

test("the error of a call says why no peer can be reached", async () => {
  const port = createServer().listen(0, "127.0.0.1");
  await once(port, "listening");
  const endpoints = `http://127.0.0.1:${(port.address() as AddressInfo).port}`;
  port.close();
  const store = connect({ endpoints, timeoutMilliseconds: 2000 });
  await expect(store.get("a")).rejects.toThrow("ECONNREFUSED");
  store.close();
});
