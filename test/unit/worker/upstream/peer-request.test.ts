/** worker/upstream/peer-request: which member is tried next when calls fail. */
import { expect, test } from "vitest";
import { EMPTY } from "../../../../shared/base/bytes.ts";
import { sendToPeer } from "../../../../worker/upstream/peer-request.ts";
import { configOver } from "../../../support/peers/edge-config.ts";

const PEERS = "http://127.0.0.1:1,http://127.0.0.1:2";
const read = { path: "/v3/kv/range", headers: {}, body: EMPTY, write: false };

test("calls that fail together at one member fail over once, to the one that responds", async () => {
  const asked: string[] = [];
  const request = async (url: string): Promise<Response> => {
    asked.push(url);
    if (url.startsWith("http://127.0.0.1:1/")) throw new Error("refused");
    return new Response("{}");
  };
  const config = configOver(PEERS, { fetch: request });
  const answers = await Promise.all([sendToPeer(config, read), sendToPeer(config, read)]);
  expect(answers.map(({ status }) => status)).toEqual([200, 200]);
  expect(asked).toHaveLength(4);
  expect(config.members.current.name).toBe("http://127.0.0.1:2");
});

test.each([520, 521, 522, 530])(
  "Cloudflare's status %d for a dead origin fails over",
  async (status) => {
    const fetch = async (url: string) =>
      url.startsWith("http://127.0.0.1:1/")
        ? new Response("<html>", { status })
        : new Response("{}");
    for (const request of [read, { ...read, path: "/v3/kv/put", write: true }]) {
      expect((await sendToPeer(configOver(PEERS, { fetch }), request)).status).toBe(200);
    }
  },
);

test("a write that gets Cloudflare's 520 may have arrived, and is not sent again", async () => {
  const fetch = async (url: string) =>
    new Response("", { status: url.endsWith(":1/v3/kv/put") ? 520 : 200 });
  const sent = sendToPeer(configOver(PEERS, { fetch }), {
    ...read,
    path: "/v3/kv/put",
    write: true,
  });
  await expect(sent).rejects.toMatchObject({ status: "unavailable", outcome: "unknown" });
});

test("a write fails over from a member that has stopped just after a response", async () => {
  let isStopped = false;
  const fetch = async (url: string): Promise<Response> => {
    if (isStopped && url.startsWith("http://127.0.0.1:1/")) throw new Error("connection lost");
    return new Response("{}");
  };
  const config = configOver(PEERS, { fetch });
  const write = { ...read, path: "/v3/kv/put", write: true };
  await sendToPeer(config, write);
  isStopped = true;
  expect((await sendToPeer(config, write)).status).toBe(200);
});
