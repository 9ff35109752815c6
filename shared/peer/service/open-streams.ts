/**
 * Tracks clients' open streams, and ends them from the server's side:
 *
 * - A stream that requires a leader ends after three election timeouts without one. It may still
 *   open during the first: etcd's clients permanently give up a watch that is rejected for lack of
 *   a leader, and every leader restart takes a moment.
 * - An endless stream ends when the member shuts down, and its client reopens it at another member.
 * - Any other stream ends when its client has read nothing for `LIMITS.streamStallMilliseconds`,
 *   because a snapshot pins a view of the store.
 */
import { RpcError, rpcError } from "../../api/errors.ts";
import { LIMITS } from "../../base/limits.ts";
import type { Duty } from "../duty.ts";
import { electionMillisecondsOf } from "../peer.ts";
import type { CallContext, Connection } from "../services.ts";
import type { OpenStream, StreamOptions, StreamService } from "../services.ts";
import type { WatchContext } from "./watch/watch-context.ts";

const ELECTIONS_WITHOUT_LEADER = 3;
const STALL_SECONDS = LIMITS.streamStallMilliseconds / 1000;

interface StreamsContext extends Pick<WatchContext, "consensus"> {
  readonly host: Pick<WatchContext["host"], "now">;
  readonly config: Pick<WatchContext["config"], "electionTicks" | "tickMilliseconds">;
}

interface Entry {
  readonly requireLeader: boolean;
  readonly connection: Connection | undefined;
  readonly options: StreamOptions;
}

export class OpenStreams implements StreamService, Duty {
  readonly #context: StreamsContext;
  readonly #streams = new Set<Entry>();
  /** The streams that may time out, by the time at which their clients stopped reading, oldest first. */
  readonly #stalled = new Map<Entry, number>();
  #isLeaving = false;

  constructor(context: StreamsContext) {
    this.#context = context;
  }

  open(call: CallContext, options: StreamOptions): OpenStream {
    if (this.#isLeaving && options.endless) throw rpcError("stopped");
    if (call.requireLeader && this.#elections() > 1) throw rpcError("noLeader");
    const { requireLeader, connection } = call;
    const stream: Entry = { requireLeader, connection, options };
    this.#streams.add(stream);
    return {
      stalled: (isStalled) => {
        if (!isStalled) this.#stalled.delete(stream);
        else if (!options.endless && this.#streams.has(stream) && !this.#stalled.has(stream)) {
          this.#stalled.set(stream, this.#context.host.now());
        }
      },
      over: () => this.#forget(stream),
    };
  }

  /** True while a stream is open that needs ticks, because a stalled client must end it. */
  get isBusy(): boolean {
    for (const { options } of this.#streams) if (!options.endless) return true;
    return false;
  }

  ticked(now: number): void {
    this.#endStalled(now);
    if (this.#elections() <= ELECTIONS_WITHOUT_LEADER) return;
    this.#end(rpcError("noLeader"), ({ requireLeader }) => requireLeader);
  }

  /** Ends the endless streams, and rejects new ones. */
  leave(): void {
    this.#isLeaving = true;
    this.#end(rpcError("stopped"), ({ options }) => options.endless);
  }

  /** Ends the streams of some connections. */
  endConnections(error: RpcError, which: (connection: Connection) => boolean): void {
    this.#end(error, ({ connection }) => connection !== undefined && which(connection));
  }

  /** Ends all remaining streams. */
  stop(): void {
    this.#isLeaving = true;
    this.#end(rpcError("stopped"), () => true);
  }

  /** Returns the time without a leader, in election timeouts. */
  #elections(): number {
    const { consensus, config, host } = this.#context;
    return consensus.leaderlessMilliseconds(host.now()) / electionMillisecondsOf(config);
  }

  #endStalled(now: number): void {
    for (const [stream, stalledAt] of this.#stalled) {
      if (now - stalledAt < LIMITS.streamStallMilliseconds) return;
      const text = `the client has read nothing from this stream for ${STALL_SECONDS} s`;
      this.#forget(stream);
      stream.options.end(new RpcError("deadlineExceeded", text, { code: "readerTooSlow" }));
    }
  }

  #end(error: RpcError, which: (stream: Entry) => boolean): void {
    for (const stream of this.#streams) {
      if (!which(stream)) continue;
      this.#forget(stream);
      stream.options.end(error);
    }
  }

  #forget(stream: Entry): void {
    this.#streams.delete(stream);
    this.#stalled.delete(stream);
  }
}
