/**
 * The Worker with the route `/groups?kind=put|get&size=N&count=N&via=voter|relay`, which sends groups of
 * calls one after another. It uses no client, so that nearly all CPU time is the objects'. For the same
 * reason, a socket to `/regional` ends at a regional relay without passing the edge.
 */
import { EMPTY, utf8 } from "../../shared/base/bytes.ts";
import type { Bytes } from "../../shared/base/bytes.ts";
import { wholeRange } from "../../shared/mvcc/types.ts";
import { decodeReplyBatch, encodeCallFrame, joinFrames } from "../../shared/wire/link-codec.ts";
import { LINK_VERSION, type LinkRequest } from "../../shared/wire/link.ts";
import { packCalls, readParts, type Outcome } from "../../worker/cluster/call-group.ts";
import { objectUrl } from "../../worker/cluster/object-url.ts";
import { relayInTier } from "../../worker/cluster/regional-tiers.ts";
import app from "../../worker/index.ts";
import type { EdgeEnv } from "../../worker/upstream/bindings.ts";
import { ServerlessLanes } from "../../worker/upstream/serverless-lanes.ts";
import { StoreObjects } from "../../worker/upstream/store-objects.ts";

export { PeerObject } from "../../worker/index.ts";

const HELLO = encodeCallFrame({ kind: "hello", version: LINK_VERSION, role: "edge", token: "" });
const KEYS = 100;
const PUT = {
  kind: "put",
  lease: 0n,
  previousKv: false,
  ignoreValue: false,
  ignoreLease: false,
} as const;

const lanes = new ServerlessLanes();
let sent = 0;

function nextRequest(isPut: boolean, keys: number): LinkRequest {
  sent += 1;
  const key = utf8(`key-${sent % keys}`);
  return isPut
    ? { method: "put", op: { ...PUT, key, value: utf8(`${sent}`.padEnd(100, "v")) } }
    : { method: "range", op: { kind: "range", ...wholeRange(key, EMPTY) }, serializable: false };
}

function check(outcome: Outcome): void {
  const [welcome, reply] = outcome instanceof Uint8Array ? decodeReplyBatch(outcome) : [];
  if (welcome?.kind !== "welcome" || reply?.kind !== "result") throw new Error("a call has failed");
  lanes.heard(welcome.appliedIndex);
}

async function sendGroup(objects: StoreObjects, query: URLSearchParams): Promise<void> {
  const isPut = query.get("kind") === "put";
  const length = Number(query.get("size"));
  const identities = Array.from({ length }, () => (isPut ? lanes.begin() : undefined));
  const calls = identities.map((identity) => {
    const call = { kind: "call", id: 1, timeoutMilliseconds: 0, requireLeader: true } as const;
    const frame = encodeCallFrame({
      ...call,
      identity,
      request: nextRequest(isPut, Math.max(KEYS, length)),
    });
    return { batch: joinFrames([HELLO, frame]), tenant: 0 };
  });
  const place = query.get("via") === "relay" ? { level: 0, index: 0 } : undefined;
  const stub = objects.stubInTree(objects.voter(0), place);
  if (length === 1) {
    check((await stub.link(calls[0]?.batch as Bytes))?.[0]);
  } else {
    const first = await stub.linkGroup({ calls: packCalls(calls), origins: 1, width: 0 });
    if (first === undefined) throw new Error("the group was declined");
    await readParts(first, (outcomes) => outcomes.forEach(([, outcome]) => check(outcome)));
  }
  for (const identity of identities) if (identity !== undefined) lanes.end(identity);
}

export default {
  async fetch(request: Request, env: EdgeEnv, context: ExecutionContext): Promise<Response> {
    const { pathname, searchParams } = new URL(request.url);
    const objects = new StoreObjects(env);
    if (pathname === "/regional") {
      return objects.stubInRegion(relayInTier("oc", 1, 0)).fetch(objectUrl("/link"), request);
    }
    if (pathname !== "/groups") return app.fetch(request, env, context);
    for (let left = Number(searchParams.get("count")); left > 0; left -= 1) {
      await sendGroup(objects, searchParams);
    }
    return new Response("sent");
  },
};
