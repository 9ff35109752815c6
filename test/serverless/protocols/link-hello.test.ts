/** A link without a valid hello calls no Durable Object, and its socket doesn't stay open. */
import { once } from "node:events";
import { afterAll, beforeAll, expect, test } from "vitest";
import { WebSocket } from "ws";
import { encodeCallFrame, joinFrames } from "../../../shared/wire/link-codec.ts";
import { LINK_VERSION, type LinkCallFrame } from "../../../shared/wire/link.ts";
import { objectUrl } from "../../../worker/cluster/object-url.ts";
import { PATIENT, answered, startServerless, type StrictEdge } from "../../edge/edge.ts";
import { makeTempDir, removeTempDir } from "../../support/processes/temp-dir.ts";

const SECRET = "the-link-hello-tests-secret-of-32-chars";
const PATHS = ["/link", "/link?idle=5", "/stores/made-up/link", "/stores/made-up/link?idle=5"];
const dataDir = makeTempDir("link-hello");
let edge: StrictEdge;

beforeAll(async () => {
  const variables = { ...PATIENT, QUORATE_VOTERS: "1", QUORATE_SECRET: SECRET };
  edge = await startServerless(dataDir, variables);
});
afterAll(async () => {
  await edge?.stop();
  removeTempDir(dataDir);
});

/** Returns a hello with this token, followed by a renewal. */
function firstBatch(token: string): Uint8Array<ArrayBuffer> {
  const request = { method: "leaseKeepAlive", ids: [5n] } as const;
  const frames: LinkCallFrame[] = [
    { kind: "hello", version: LINK_VERSION, role: "client", token },
    { kind: "call", id: 1, timeoutMilliseconds: 0, requireLeader: true, request },
  ];
  return Uint8Array.from(joinFrames(frames.map(encodeCallFrame)));
}

async function open(path: string): Promise<WebSocket> {
  const socket = new WebSocket(edge.url.replace("http", "ws") + path);
  await once(socket, "open");
  return socket;
}

async function closeReason(socket: WebSocket): Promise<string> {
  const [, reason] = await once(socket, "close", { signal: AbortSignal.timeout(60_000) });
  return String(reason);
}

test("a wrong token calls no object, by socket or by POST", async () => {
  for (const path of PATHS) {
    const socket = await open(path);
    socket.send(firstBatch("wrong"));
    await closeReason(socket);
    const headers = { "content-type": "application/cbor" };
    const posted = await edge.fetch(path, { method: "POST", headers, body: firstBatch("wrong") });
    expect(await posted.json()).toMatchObject({ status: 401 });
  }
  expect((await edge.platform.report()).attempts).toEqual({});
});

test("the edge and the voter close a silent socket, and keep one with a hello", async () => {
  const headers = { authorization: `Bearer ${SECRET}` };
  await (await answered(() => edge.fetch("/kv/a", { method: "PUT", headers }))).text();
  const greeted = await open("/link");
  greeted.send(firstBatch(SECRET));
  await once(greeted, "message");

  const voters = await edge.runtime.getDurableObjectNamespace("PEER");
  const upgrade = { headers: { upgrade: "websocket" } };
  const { webSocket } = await voters.getByName("quorate/0").fetch(objectUrl("/link"), upgrade);
  let voterReason: string | undefined;
  webSocket?.addEventListener("close", ({ reason }) => void (voterReason = reason));
  webSocket?.accept();

  await edge.platform.clear();
  const silent = PATHS.map(async (path) => closeReason(await open(path)));
  const reasons = ["no hello came", "name a lease"];
  expect(await Promise.all(silent)).toEqual([...reasons, ...reasons]);
  await expect.poll(() => voterReason).toBe("no hello came");
  expect((await edge.platform.report()).attempts).toEqual({});
  expect(greeted.readyState).toBe(WebSocket.OPEN);
  greeted.close();
});
