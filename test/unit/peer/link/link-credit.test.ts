/** A link's watches while it has no credit, at a real member in memory. */
import { expect, onTestFinished, test } from "vitest";
import { textOf, utf8 } from "../../../../shared/base/bytes.ts";
import { serveLink, type LinkPort } from "../../../../shared/peer/link/link-service.ts";
import { OWN_CALL, type WatchCreate } from "../../../../shared/peer/services.ts";
import { startTestCluster } from "../../../../shared/sdk/testing/index.ts";
import { decodeReplyBatch, encodeCallFrame } from "../../../../shared/wire/link-codec.ts";
import { joinFrames } from "../../../../shared/wire/link-codec.ts";
import { PROMPT_PROGRESS_ID } from "../../../../shared/wire/link.ts";
import type { LinkCallFrame, LinkReplyFrame } from "../../../../shared/wire/link.ts";
import { watchRequest } from "../../../support/clients/watch-request.ts";
import { useVirtualTime } from "../../../support/virtual-time.ts";
import { putOp } from "../driven-cluster.ts";

useVirtualTime();

const PATIENT = { timeout: 10_000 };
const CALL = { kind: "call", timeoutMilliseconds: 0, requireLeader: false } as const;

/** Returns a link that watches the key "k". `seen` has one word for each frame after its created response. */
async function watchingLink(options: Partial<WatchCreate>) {
  const cluster = await startTestCluster();
  onTestFinished(() => cluster.stop());
  const { services } = cluster.member(0);
  const seen: string[] = [];
  const port: LinkPort = {
    send: (batch) => seen.push(...decodeReplyBatch(batch).map(wordFor)) > 0,
    close() {},
    defer: (callback) => void setImmediate(callback),
  };
  const serve = () =>
    serveLink(services, port, { clusterId: 1n, memberId: 1n, push: true, accepts: () => true });
  let session = serve();
  const send = (...frames: LinkCallFrame[]): void =>
    session.receive(joinFrames(frames.map(encodeCallFrame)));
  send(
    { kind: "hello", version: 1, role: "edge", token: "" },
    { kind: "watchOpen", stream: 1, requireLeader: false },
    { kind: "watchCreate", stream: 1, create: watchRequest({ key: utf8("k"), ...options }) },
  );
  await expect.poll(() => seen, PATIENT).toContain("created");
  seen.length = 0;
  return {
    seen,
    send,
    grant: (limitBytes: number) => send({ kind: "credit", receivedBytes: 0, limitBytes }),
    put: (key: string) => services.kv.put(putOp(key, "v"), OWN_CALL),
    hibernate: (): void => {
      const saved = session.save();
      session.closed();
      session = serve();
      expect(saved && session.restore(structuredClone(saved))).toBe(true);
    },
  };
}

function wordFor(frame: LinkReplyFrame): string {
  if (frame.kind !== "watchResponse") return frame.kind;
  const { created, events, watchId, header } = frame.response;
  if (created) return "created";
  if (events.length > 0) return events.map(({ kv }) => textOf(kv.key)).join();
  return `${watchId === PROMPT_PROGRESS_ID ? "prompt " : ""}progress ${header.revision}`;
}

test("a response passes a watch without credit, and no progress goes with it while that lags", async () => {
  const { seen, send, grant, put } = await watchingLink({ eagerProgress: true });
  grant(0);
  await put("k");
  send({ ...CALL, id: 1, request: { method: "status" } });
  await expect.poll(() => seen, PATIENT).toContain("result");
  expect(seen).toEqual(["result"]);
  grant(1000);
  await expect.poll(() => seen, PATIENT).toEqual(["result", "k", "progress 2"]);
});

test("a link that hibernates still has no credit, and still gets prompt progress", async () => {
  const { seen, send, grant, put, hibernate } = await watchingLink({ promptProgress: true });
  grant(0);
  hibernate();
  await put("other");
  await expect.poll(() => seen, PATIENT).toEqual(["prompt progress 2"]);
  await put("k");
  send({ ...CALL, id: 1, request: { method: "status" } });
  await expect.poll(() => seen, PATIENT).toContain("result");
  expect(seen).not.toContain("k");
  grant(1000);
  await expect.poll(() => seen, PATIENT).toContain("k");
});
