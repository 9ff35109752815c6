/**
 * Starts the calls of an ordered client's link one after the other, where they run. A function must read
 * what its predecessor has written, so it starts when that has ended, and its successor waits for it.
 *
 * This only saves round trips. A call whose predecessor wasn't seen to succeed still names it, and is
 * refused unless the store has applied that one (`consensus/write-order.ts`). Its client then sends it again.
 *
 * A client doesn't know which functions are read-only, and the store never records a call of one. So its
 * successor gets its predecessor, and waits for that one alone.
 */
import { setNewest } from "../../base/bounded-map.ts";
import { toBinaryString } from "../../base/bytes.ts";
import { deferred } from "../../base/deferred.ts";
import type { WriteName } from "../../wire/command.ts";
import type { LinkCallFrame, LinkRequest } from "../../wire/link.ts";
import { requestBytes } from "../service/kv/request-size.ts";

/** The lanes whose last call is remembered: twice the calls that an ordered client has in flight. */
const LANES_MAX = 512;
/** What the waiting calls of one link may hold. A further call starts at once, and is refused. */
const WAITING_BYTES_MAX = 1024 * 1024;
/** What a waiting call holds beside its request. */
const CALL_BYTES = 1024;

type CallFrame = LinkCallFrame & { readonly kind: "call" };

/** Starts a call. Resolves with whether it has succeeded, and never rejects. */
export type StartCall = (frame: CallFrame) => Promise<boolean>;

export interface SequencerOptions {
  isReadOnly(name: string): boolean;
  /** False at a relay, which passes functions on in their order, for the voter's sequencer. */
  readonly runsFunctions: boolean;
}

interface Predecessor {
  readonly name: WriteName;
  /** Undefined unless this link has carried it. */
  readonly call: Sequenced | undefined;
}

interface Sequenced {
  readonly sequence: number;
  readonly kind: "write" | "function" | "readOnly";
  /** What a read-only call hands on to its successor. */
  readonly predecessor: Predecessor | undefined;
  state: "waiting" | "started" | "succeeded" | "failed";
  readonly started: Promise<void>;
  readonly ended: Promise<void>;
}

export class CallSequencer {
  readonly #options: SequencerOptions;
  /** The last call of each lane, least recently used first. */
  readonly #lanes = new Map<string, Sequenced>();
  #waitingBytes = 0;

  constructor(options: SequencerOptions) {
    this.#options = options;
  }

  /** Calls `start` once, and at once unless the call must wait. */
  add(frame: CallFrame, start: StartCall): void {
    const { identity, request } = frame;
    if (identity?.isOrdered !== true) return void start(frame);
    const kind = this.#kindOf(request);
    const predecessor = identity.after && this.#predecessorNamed(identity.after);
    const started = deferred();
    const ended = deferred();
    const call: Sequenced = {
      sequence: identity.sequence,
      kind,
      predecessor: kind === "readOnly" ? predecessor : undefined,
      state: "waiting",
      started: started.promise,
      ended: ended.promise,
    };
    setNewest(this.#lanes, toBinaryString(identity.client), call, LANES_MAX);
    const begin = async (): Promise<void> => {
      const after = predecessor?.call?.state === "succeeded" ? undefined : predecessor?.name;
      const isOrdered = kind !== "readOnly";
      call.state = "started";
      started.resolve();
      const hasSucceeded = await start({ ...frame, identity: { ...identity, after, isOrdered } });
      call.state = hasSucceeded ? "succeeded" : "failed";
      ended.resolve();
    };
    const turn = predecessor?.call && this.#turnBehind(predecessor.call, call);
    if (turn === undefined || this.#waitingBytes >= WAITING_BYTES_MAX) return void begin();
    const bytes = CALL_BYTES + bytesOf(request);
    this.#waitingBytes += bytes;
    void turn.then(() => {
      this.#waitingBytes -= bytes;
      return begin();
    });
  }

  #kindOf(request: LinkRequest): Sequenced["kind"] {
    if (request.method !== "run") return "write";
    if (this.#options.isReadOnly(request.name)) return "readOnly";
    return this.#options.runsFunctions ? "function" : "write";
  }

  #predecessorNamed(name: WriteName): Predecessor | undefined {
    const last = this.#lanes.get(toBinaryString(name.client));
    const call = last?.sequence === name.sequence ? last : undefined;
    if (call?.kind === "readOnly") return call.predecessor;
    // The client id is copied, because it is a view of the batch in which it arrived.
    return { name: { client: name.client.slice(), sequence: name.sequence }, call };
  }

  /** Returns what the call must wait for, if anything. A write may follow another into the log. */
  #turnBehind(ahead: Sequenced, call: Sequenced): Promise<void> | undefined {
    const mayPipeline = ahead.kind === "write" && call.kind === "write";
    if (mayPipeline) return ahead.state === "waiting" ? ahead.started : undefined;
    return ahead.state === "waiting" || ahead.state === "started" ? ahead.ended : undefined;
  }
}

function bytesOf(request: LinkRequest): number {
  if (request.method === "run") return request.name.length + request.args.length;
  return "op" in request ? requestBytes(request.op) : 0;
}
