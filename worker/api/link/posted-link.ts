/**
 * The entry point `POST /link`. A POST with one call takes the call path.
 * The edge makes a single attempt, and the client retries.
 *
 * Any other batch, such as a handshake or calls that started together, goes to one member as a whole. So its writes
 * keep their order, and it costs one subrequest. Only its functions take the path, since a Node member can't run them.
 * But if replicas cover all of a batch's gets, no member is called.
 */
import { RpcError } from "../../../shared/api/errors.ts";
import { assert } from "../../../shared/base/assert.ts";
import type { Bytes } from "../../../shared/base/bytes.ts";
import { isOverloaded } from "../../../shared/base/cloudflare-errors.ts";
import { LIMITS } from "../../../shared/base/limits.ts";
import type { CallEnd } from "../../../shared/transport/call-admission.ts";
import { errorOf } from "../../../shared/transport/caller.ts";
import type { CallFrame } from "../../../shared/transport/unary-call.ts";
import {
  beginsWithFailure,
  encodeReplyFrame,
  joinBatches,
  joinFrames,
} from "../../../shared/wire/link-codec.ts";
import { LINK_VERSION, isLinkWrite } from "../../../shared/wire/link.ts";
import type { LinkCallFrame, LinkReplyFrame, LinkWelcome } from "../../../shared/wire/link.ts";
import { routeCall } from "../../upstream/path/call-path.ts";
import { timeLeft, type Call } from "../../upstream/path/call.ts";
import { CallRoute } from "../../upstream/path/call-route.ts";
import { ENTRY_POINTS } from "../../upstream/path/entry-points.ts";
import { createStore } from "../../upstream/path/stages/create-store.ts";
import { isReplicatedRange, readAtReplica } from "../../upstream/path/stages/read-at-replica.ts";
import type { Exchange } from "../exchange.ts";
import { deadlineOf, errorReply } from "./link-call.ts";
import { knownFrames } from "./member-failure.ts";
import { PostTransport, REFUSAL_BYTES_MAX, type MemberReplies } from "./post-transport.ts";
import { readPostedBatch, type PostedBatch } from "./posted-batch.ts";

/** A client puts no more gets into one POST (`post-batcher.ts`). */
const REPLICA_GETS_MAX = 128;

export async function servePost(exchange: Exchange): Promise<Response> {
  const { config, upstream } = exchange;
  const batch = await readPostedBatch(exchange);
  const route = new CallRoute(config, batch.grant, {
    ...upstream.origin,
    entry: ENTRY_POINTS.post,
  });
  const replies = await whenAdmitted(exchange, route, batch, (admitted) =>
    admitted.soleCall === undefined
      ? serveWhole(route, admitted)
      : serveSoleCall(exchange, route, admitted.hello, admitted.soleCall),
  );
  const headers = { "content-type": "application/cbor", "cache-control": "no-store" };
  return new Response(bodyOf(replies), { headers });
}

/**
 * Thousands of clients with one call each have no window of their own, so their POSTs pass the isolate's. A client
 * puts only calls of one kind and one timeout into a batch, so the first call stands for all.
 */
async function whenAdmitted(
  { request }: Exchange,
  route: CallRoute,
  batch: PostedBatch,
  serve: (batch: PostedBatch) => Promise<MemberReplies>,
): Promise<MemberReplies> {
  const { admission, tenant: flow } = route;
  const calls = batch.frames.filter((frame) => frame.kind === "call");
  const [first] = calls;
  if (first === undefined || admission === undefined) return serve(batch);
  const call = { deadline: deadlineOf(first, route), route };
  let ticket = admission.enter(first.request, {
    timeoutMilliseconds: timeLeft(call),
    flow,
    // A runtime may create the signal when it is first read, and only a call that waits needs it.
    get signal() {
      return request.signal;
    },
  });
  let admitted: PostedBatch = { ...batch, hello: { ...batch.hello, hasWindow: true } };
  if (ticket instanceof Promise) {
    try {
      ticket = await ticket;
    } catch (error) {
      return encodeReplies([...batch.refusals, ...calls.map((frame) => errorReply(frame, error))]);
    }
    admitted = withTimeout(admitted, Math.ceil(timeLeft(call)));
  }
  try {
    const replies = await serve(admitted);
    admission.leave(ticket, endOf(replies));
    return replies;
  } catch (error) {
    admission.leave(ticket, { error });
    throw error;
  }
}

/** A quick refusal must not pass for the latency of a store that has time. Long replies aren't decoded. */
function endOf(replies: MemberReplies): CallEnd {
  if (!(replies instanceof Uint8Array) || replies.length > REFUSAL_BYTES_MAX) return {};
  const last = knownFrames(replies).at(-1);
  if (last?.kind === "result") return { response: last.response };
  return last !== undefined && "failure" in last ? { error: errorOf(last.failure) } : {};
}

function withTimeout(batch: PostedBatch, timeoutMilliseconds: number): PostedBatch {
  const frames = batch.frames.map((frame) =>
    frame.kind === "call" ? { ...frame, timeoutMilliseconds } : frame,
  );
  return {
    ...batch,
    frames,
    soleCall: batch.soleCall && { ...batch.soleCall, timeoutMilliseconds },
  };
}

async function serveSoleCall(
  { upstream }: Exchange,
  route: CallRoute,
  hello: LinkCallFrame,
  frame: CallFrame,
): Promise<MemberReplies> {
  const transport = new PostTransport(route, hello);
  try {
    const outcome = await routeCall({
      frame,
      deadline: deadlineOf(frame, route),
      route,
      transport,
    });
    if (outcome.kind === "forwarded") return transport.replies;
    upstream.served = outcome.replica;
    const result = { kind: "result", id: frame.id, response: outcome.response } as const;
    return encodeReplies([route.welcome ?? ownWelcome(outcome.clusterId), result]);
  } catch (error) {
    // Monitors and proxies learn of an unreachable member from the HTTP status.
    if (transport.hasFailed && !isUnsentWrite(frame, error)) throw error;
    return encodeReplies([route.welcome, errorReply(frame, route.visible(error))]);
  }
}

/**
 * A client takes a status of 500 or more for an unknown outcome, so only a frame can tell it that its write
 * never left. An overloaded object's callers get the status anyway, because it comes with `Retry-After`.
 */
function isUnsentWrite({ request }: CallFrame, error: unknown): boolean {
  const hadNoEffect = error instanceof RpcError && error.outcome === "none";
  return isLinkWrite(request) && hadNoEffect && !isOverloaded(error);
}

async function serveWhole(route: CallRoute, batch: PostedBatch): Promise<MemberReplies> {
  const { hello, frames, refusals, review } = batch;
  const isRun = (frame: LinkCallFrame): boolean =>
    frame.kind === "call" && route.runsFunction(frame.request);
  const transport = new PostTransport(route, hello);
  const onward = frames.filter((frame) => !isRun(frame));
  const calls = frames.filter((frame) => frame.kind === "call");
  const firstCall = onward.find((frame) => frame.kind === "call");
  const deadline = deadlineOf(firstCall, route);
  if (batch.isPlain && calls.length === frames.length) {
    const served = await serveAtReplicas(
      calls.map((frame) => ({ frame, deadline, route, transport })),
    );
    if (served !== undefined) return served;
  }
  try {
    for (const frame of calls) {
      const creating = createStore({ frame, deadline, route, transport });
      if (creating instanceof Promise) await creating;
    }
    await transport.forward(onward, deadline);
  } catch (error) {
    if (!calls.some((frame) => isUnsentWrite(frame, error))) throw error;
    return encodeReplies([
      route.welcome,
      ...refusals,
      ...calls.map((frame) => errorReply(frame, route.visible(error))),
    ]);
  }
  const isComplete = review === undefined && refusals.length === 0 && !calls.some(isRun);
  if (isComplete) return transport.replies;
  const replies = new Uint8Array(await new Response(bodyOf(transport.replies)).arrayBuffer());
  // A client that gets a `bye` takes none of its calls to have had an effect.
  const runs = beginsWithFailure(replies) ? [] : calls.filter(isRun);
  const results = await Promise.all(runs.map((frame) => serveRun(route, transport, frame)));
  return joinBatches([review?.(replies) ?? replies, encodeReplies([...refusals, ...results])]);
}

/** Returns undefined unless all calls are gets that replicas serve, and one response holds their results. */
async function serveAtReplicas(calls: readonly Call[]): Promise<Bytes | undefined> {
  if (calls.length > REPLICA_GETS_MAX || !calls.every(isReplicatedGet)) return undefined;
  const results: Bytes[] = [];
  let bytes = 0;
  let clusterId: bigint | undefined;
  const read = async (call: Call): Promise<void> => {
    const outcome = await readAtReplica(call);
    if (outcome.kind !== "responded") return;
    clusterId ??= outcome.clusterId;
    const result = encodeReplyFrame({
      kind: "result",
      id: call.frame.id,
      response: outcome.response,
    });
    bytes += result.length;
    if (bytes <= LIMITS.frameBytesMax && outcome.clusterId === clusterId) results.push(result);
  };
  await Promise.all(calls.map(read));
  const welcome = ownWelcome(clusterId);
  if (welcome === undefined || results.length < calls.length) return undefined;
  return joinFrames([encodeReplyFrame(welcome), ...results]);
}

function isReplicatedGet(call: Call): boolean {
  const { request } = call.frame;
  return request.method === "range" && request.op.rangeEnd.length === 0 && isReplicatedRange(call);
}

async function serveRun(
  route: CallRoute,
  transport: PostTransport,
  frame: CallFrame,
): Promise<LinkReplyFrame> {
  try {
    const outcome = await routeCall({
      frame,
      deadline: deadlineOf(frame, route),
      route,
      transport,
    });
    assert(outcome.kind === "responded", "the edge runs the function");
    return { kind: "result", id: frame.id, response: outcome.response };
  } catch (error) {
    return errorReply(frame, route.visible(error));
  }
}

/**
 * Returns the welcome for a response of a replica or a hub, which know no log index. A write whose
 * idempotency key starts from the index 0 may be refused once, and is then repeated.
 */
function ownWelcome(clusterId: bigint | undefined): LinkWelcome | undefined {
  if (clusterId === undefined) return undefined;
  return {
    kind: "welcome",
    version: LINK_VERSION,
    clusterId,
    server: "intermediary",
    appliedIndex: 0,
  };
}

function bodyOf(replies: MemberReplies): Uint8Array<ArrayBuffer> | Response["body"] {
  return replies instanceof Uint8Array ? (replies as Uint8Array<ArrayBuffer>) : replies.body;
}

function encodeReplies(frames: readonly (LinkReplyFrame | undefined)[]): Bytes {
  return joinFrames(frames.filter((frame) => frame !== undefined).map(encodeReplyFrame));
}
