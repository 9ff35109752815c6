/** The Python client etcd3gw takes each HTTP chunk of a stream for one message. */
import { expect, onTestFinished, test } from "vitest";
import { serveProxy } from "../../../node-runner/proxy/index.ts";
import { postForChunks } from "../../support/clients/http-chunks.ts";
import { startQuorate } from "../../support/processes/cluster.ts";

const WATCHES = 20;

test.for(["a member", "an edge on Node"])(
  "%s sends each message in its own chunk",
  async (server) => {
    const cluster = await startQuorate();
    onTestFinished(() => cluster.stop());
    let url = `http://${cluster.addresses[0]}`;
    if (server !== "a member") {
      const edge = await serveProxy({ QUORATE_PEERS: url }, { port: 0 });
      onTestFinished(() => edge.stop());
      url = `http://127.0.0.1:${edge.port}`;
    }
    const key = btoa("k");
    const create = `${JSON.stringify({ create_request: { key } })}\n`;
    using watch = postForChunks(`${url}/v3/watch`, create.repeat(WATCHES));
    await expect.poll(() => watch.chunks.join("").match(/"created"/g)).toHaveLength(WATCHES);
    await fetch(`${url}/v3/kv/put`, { method: "POST", body: JSON.stringify({ key }) });
    await expect.poll(() => watch.chunks.join("").match(/"kv"/g)).toHaveLength(WATCHES);
    expect(watch.chunks.filter((chunk) => !/^( |\{.*\}\n)$/.test(chunk))).toEqual([]);
  },
);
