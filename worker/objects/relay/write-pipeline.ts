/**
 * Keeps the writes of one socket in order on their way from a regional relay to a voter. Separate calls
 * take separate paths, so the writes that wait together leave as one batch of frames, which a voter
 * starts in order. The next batch leaves when all of them have ended.
 */
import { RpcError, rpcError } from "../../../shared/api/errors.ts";
import { assert } from "../../../shared/base/assert.ts";
import type { Bytes } from "../../../shared/base/bytes.ts";
import { deferred, type Deferred } from "../../../shared/base/deferred.ts";
import type { Endpoint } from "../../../shared/transport/platform.ts";
import { isEndpointFailure } from "../../../shared/transport/endpoint-health.ts";
import {
  decodeCallBatch,
  decodeReplyBatch,
  encodeCallFrame,
  encodeReplyFrame,
  joinFrames,
} from "../../../shared/wire/link-codec.ts";
import type { LinkCallFrame, LinkReplyFrame } from "../../../shared/wire/link.ts";
import { GROUP_BYTES_MAX, GROUP_CALLS_MAX } from "../../cluster/call-group.ts";

/** Once this much of a socket waits, its further writes get backpressure. */
const WAITING_BYTES_MAX = 4 * 1024 * 1024;

/** Returns an endpoint whose one call waits for its turn. */
export type InOrder = (endpoint: Endpoint) => Endpoint;

interface Write {
  readonly endpoint: Endpoint;
  /** A hello and one call. */
  readonly batch: Bytes;
  readonly how: Parameters<Endpoint["link"]>[1];
  readonly replies: Deferred<Bytes>;
  /** Resolves when its attempt has ended, also by a timeout. */
  readonly ended: Promise<void>;
}

export class WritePipeline {
  /** Writes wait only while `#isDraining`. */
  readonly #waiting: Write[] = [];
  #waitingBytes = 0;
  #isDraining = false;
  /** The client sends a lost write again on a new socket, so no later write of this one may pass. */
  #hasLostWrite = false;

  /** Runs one attempt of a write, which must call its endpoint before it first awaits. */
  async send<Response>(attempt: (inOrder: InOrder) => Promise<Response>): Promise<Response> {
    if (this.#waitingBytes >= WAITING_BYTES_MAX) throw rpcError("requestTooManyRequests");
    const ended = deferred();
    const inOrder: InOrder = (endpoint) => ({
      ...endpoint,
      link: (batch, how) => {
        const replies = deferred<Bytes>();
        this.#waiting.push({ endpoint, batch, how, replies, ended: ended.promise });
        this.#waitingBytes += batch.length;
        if (!this.#isDraining) void this.#drain();
        return replies.promise;
      },
    });
    try {
      return await attempt(inOrder);
    } catch (error) {
      if (error instanceof Overtaking)
        throw new RpcError("unavailable", error.message, { code: error.code });
      const isLost = (error as RpcError).status === "unavailable" && isEndpointFailure(error);
      this.#hasLostWrite ||= isLost;
      throw error;
    } finally {
      ended.resolve();
    }
  }

  async #drain(): Promise<void> {
    this.#isDraining = true;
    // The other writes of the socket's message arrive in this turn.
    await Promise.resolve();
    while (this.#waiting.length > 0) {
      const writes = this.#takeBatch().filter(({ how }) => !how.aborter.isAborted);
      const sent = this.#hasLostWrite ? Promise.reject(new Overtaking()) : sendTogether(writes);
      sent.catch((error: unknown) => {
        for (const { replies } of writes) replies.reject(error);
      });
      await Promise.all(writes.map(({ ended }) => ended));
    }
    this.#isDraining = false;
  }

  /** Takes the oldest write, and those after it that fit and take the same path. */
  #takeBatch(): Write[] {
    const { name, isServerless } = (this.#waiting[0] as Write).endpoint;
    let count = 0;
    let bytes = 0;
    for (const { endpoint, batch } of this.#waiting) {
      bytes += batch.length;
      const fits = count < GROUP_CALLS_MAX && bytes <= GROUP_BYTES_MAX;
      const isSamePath = endpoint.name === name && endpoint.isServerless === isServerless;
      if (count > 0 && !(fits && isSamePath)) break;
      count += 1;
      this.#waitingBytes -= batch.length;
    }
    return this.#waiting.splice(0, count);
  }
}

/** The refusal of a write that follows a lost one. Its status keeps the voter from being blamed. */
class Overtaking extends RpcError {
  constructor() {
    super("aborted", "an earlier write of this socket has failed: connect again", {
      code: "earlierWriteFailed",
    });
  }
}

/** Gives each write the replies that it would have got alone. */
async function sendTogether(writes: readonly Write[]): Promise<void> {
  const last = writes.at(-1);
  if (last === undefined) return;
  if (writes.length === 1) return sendAlone(last);
  const batch = joinFrames(writes.flatMap(framesOf).map(encodeCallFrame));
  const how = { ...last.how, request: undefined };
  const handshake: LinkReplyFrame[] = [];
  const byId = new Map<number, LinkReplyFrame>();
  for (const reply of decodeReplyBatch(await last.endpoint.link(batch, how))) {
    if ("id" in reply) byId.set(reply.id, reply);
    else handshake.push(reply);
  }
  const lastApplied = writes.findLastIndex((_, id) => byId.get(id)?.kind === "result");
  for (const [id, write] of writes.entries()) {
    const reply = byId.get(id);
    // A write that a later one has overtaken keeps its refusal, or it would overwrite that one.
    if (reply !== undefined && isTooLarge(reply) && id > lastApplied) await sendAlone(write);
    else write.replies.resolve(joinFrames(handshake.concat(reply ?? []).map(encodeReplyFrame)));
  }
}

async function sendAlone({ endpoint, batch, how, replies }: Write): Promise<void> {
  replies.resolve(await endpoint.link(batch, how));
}

/** Returns a write's call, with its position as the id. The first also brings the hello. */
function framesOf({ batch }: Write, position: number): LinkCallFrame[] {
  const [hello, call] = decodeCallBatch(batch);
  assert(hello !== undefined && call?.kind === "call", "an attempt is a hello and a call");
  const numbered = { ...call, id: position };
  return position === 0 ? [hello, numbered] : [numbered];
}

/** The writes of a batch share the size limit of one response, so one that is refused may fit alone. */
function isTooLarge(reply: LinkReplyFrame): boolean {
  if (reply.kind !== "error" || reply.failure.outcome !== "none") return false;
  return reply.failure.code === "requestTooLarge";
}
