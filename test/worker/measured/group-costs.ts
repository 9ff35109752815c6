/**
 * The Worker with the route `/groups?kind=put|get&size=N&count=N`, which sends the voter groups of calls one
 * after another. It uses no client, so that nearly all CPU time is the voter's. For the same reason,
 * `/relayed?size=N&count=N` runs only a relay's code, and a socket to `/regional` ends at a regional relay
 * without passing the edge.
 */
import { EMPTY, utf8 } from "../../../shared/base/bytes.ts";
import type { Bytes } from "../../../shared/base/bytes.ts";
import { wholeRange } from "../../../shared/mvcc/types.ts";
import { realTimer } from "../../../shared/base/time/real-time.ts";
import { decodeReplyBatch, encodeCallFrame, joinFrames } from "../../../shared/wire/link-codec.ts";
import { LINK_VERSION, type LinkRequest } from "../../../shared/wire/link.ts";
import { packCalls, packOutcomes, readParts } from "../../../worker/cluster/call-group.ts";
import type { GroupedCall, CallOutcome } from "../../../worker/cluster/call-group.ts";
import { objectUrl } from "../../../worker/cluster/object-url.ts";
import { relayInTier } from "../../../worker/cluster/regional-tiers.ts";
import app from "../../../worker/index.ts";
import { CallRelay } from "../../../worker/objects/relay/call-relay.ts";
import type { EdgeEnv } from "../../../worker/upstream/bindings.ts";
import { LastingLanes } from "../../../shared/transport/write-lanes.ts";
import { StoreObjects } from "../../../worker/upstream/voters/store-objects.ts";

export { PeerObject } from "../../../worker/index.ts";

const HELLO = encodeCallFrame({ kind: "hello", version: LINK_VERSION, role: "edge", token: "" });
const KEYS = 100;
const PUT = {
  kind: "put",
  lease: 0n,
  previousKv: false,
  ignoreValue: false,
  ignoreLease: false,
} as const;

const lanes = new LastingLanes();
let sent = 0;

function nextRequest(isPut: boolean, keys: number): LinkRequest {
  sent += 1;
  const key = utf8(`key-${sent % keys}`);
  return isPut
    ? { method: "put", op: { ...PUT, key, value: utf8(`${sent}`.padEnd(100, "v")) } }
    : { method: "range", op: { kind: "range", ...wholeRange(key, EMPTY) }, serializable: false };
}

function callOf(request: LinkRequest, identity?: ReturnType<typeof lanes.begin>): GroupedCall {
  const call = { kind: "call", id: 1, timeoutMilliseconds: 0, requireLeader: true } as const;
  return { batch: joinFrames([HELLO, encodeCallFrame({ ...call, identity, request })]), tenant: 0 };
}

function check(outcome: CallOutcome | undefined): asserts outcome is Bytes {
  const [welcome, reply] = outcome instanceof Uint8Array ? decodeReplyBatch(outcome) : [];
  if (welcome?.kind !== "welcome" || reply?.kind !== "result") throw new Error("a call has failed");
  lanes.heard(welcome.appliedIndex);
}

async function sendGroup(objects: StoreObjects, query: URLSearchParams): Promise<void> {
  const isPut = query.get("kind") === "put";
  const length = Number(query.get("size"));
  const identities = Array.from({ length }, () => (isPut ? lanes.begin() : undefined));
  const calls = identities.map((identity) => callOf(nextRequest(isPut, KEYS), identity));
  const stub = objects.stub(objects.voter(0));
  if (length === 1) {
    check((await stub.link(calls[0]?.batch as Bytes, 0))?.[0]);
  } else {
    const first = await stub.linkGroup({
      calls: packCalls(calls),
      origins: 1,
      callers: 0,
      width: 0,
    });
    if (first === undefined) throw new Error("the group was declined");
    await readParts(first, (outcomes) => outcomes.forEach(([, outcome]) => check(outcome)));
  }
  for (const identity of identities) if (identity !== undefined) lanes.end(identity);
}

/** Passes groups of different gets through a relay, whose parent repeats one of the voter's replies. */
async function relayGroups(objects: StoreObjects, query: URLSearchParams): Promise<void> {
  const length = Number(query.get("size"));
  const { batch } = callOf(nextRequest(false, KEYS));
  const [reply] = (await objects.stub(objects.voter(0)).link(batch)) ?? [];
  check(reply);
  const calls = Array.from({ length }, () => callOf(nextRequest(false, length)));
  const group = { calls: packCalls(calls), origins: 1, width: 1 };
  const outcomes = packOutcomes(calls.map((_, position) => [position, reply]));
  const stubAt = () => ({ linkGroup: async () => ({ outcomes }) });
  const relay = new CallRelay(undefined, { now: () => Date.now(), after: realTimer, stubAt });
  for (let left = Number(query.get("count")); left > 0; left -= 1) {
    const part = await relay.serve(group);
    if (part.outcomes.length !== outcomes.length) throw new Error("the relay has lost a reply");
  }
}

export default {
  async fetch(request: Request, env: EdgeEnv, context: ExecutionContext): Promise<Response> {
    const { pathname, searchParams } = new URL(request.url);
    const objects = new StoreObjects(env);
    if (pathname === "/regional") {
      return objects.stubInRegion(relayInTier("oc", 1, 0)).fetch(objectUrl("/link"), request);
    }
    if (pathname === "/relayed") {
      await relayGroups(objects, searchParams);
      return new Response("relayed");
    }
    if (pathname !== "/groups") return app.fetch(request, env, context);
    for (let left = Number(searchParams.get("count")); left > 0; left -= 1) {
      await sendGroup(objects, searchParams);
    }
    return new Response("sent");
  },
};
