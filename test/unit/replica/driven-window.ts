/** A test fixture: the core of a regional relay in virtual time, and watchers that check its responses. */
import { EMPTY, prefixEnd, textOf, utf8 } from "../../../shared/base/bytes.ts";
import { messageOf } from "../../../shared/base/message-of.ts";
import { wholeRange } from "../../../shared/mvcc/types.ts";
import { OWN_CALL } from "../../../shared/peer/services.ts";
import type { WatchCreate, WatchResponse, WatchStream } from "../../../shared/peer/services.ts";
import type { WindowLimits } from "../../../shared/replica/event-window.ts";
import { WindowReplica } from "../../../shared/replica/window-replica.ts";
import type { Freshness, LinkRequest, LinkResponse } from "../../../shared/wire/link.ts";
import type { LinkResponseOf, WatchedEvent } from "../../../shared/wire/link.ts";
import { watchRequest } from "../../support/clients/watch-request.ts";
import { ManualClock } from "../../support/peers/clocks.ts";
import { ScriptedCluster } from "../../support/peers/scripted-cluster.ts";
import { driven } from "./driven-replica.ts";

/** A window of about five small events. */
export const SMALL: WindowLimits = { bytesMax: 3000, backfillRevisions: 3 };

export class DrivenWindow {
  readonly clock = new ManualClock();
  readonly cluster: ScriptedCluster;
  readonly replica: WindowReplica;
  /** The messages of its fatal errors. */
  readonly fatal: string[] = [];
  readonly forwarded: LinkRequest[] = [];
  /** The timers that have neither run nor been cancelled. */
  readonly timers = new Set<() => void>();

  constructor(cluster = new ScriptedCluster(), limits = SMALL) {
    const { clock } = this;
    this.cluster = cluster;
    this.replica = new WindowReplica({
      host: {
        now: () => clock.now(),
        random: () => 0.5,
        schedule: (milliseconds, callback) => this.#schedule(milliseconds, callback),
        defer: (callback) => clock.defer(callback),
        report: () => undefined,
      },
      timing: { askMilliseconds: 300_000, silenceMillisecondsMax: 900_000, noteMilliseconds: 0 },
      incarnation: 1n,
      limits,
      openSource: (welcomed) => cluster.openSource(welcomed),
      forward: async (request) => this.#serve(request),
      appliedIndex: () => 1,
      fatal: (error) => this.fatal.push(messageOf(error)),
    });
    this.replica.start();
  }

  /** Lets enough time pass for a new connection, a round and the passes of a catch-up. */
  async settle(): Promise<this> {
    await this.clock.advance(1500);
    return this;
  }

  /** Writes revisions that no watcher of these tests wants. */
  writeOthers(count: number): void {
    for (let written = 0; written < count; written += 1) this.cluster.put("other", `${written}`);
  }

  /** Makes a get that may be stale. */
  async get(key: string, fresh: Freshness = {}): Promise<LinkResponseOf<"range">> {
    const op = { kind: "range", ...wholeRange(utf8(key), EMPTY) } as const;
    const request = { method: "range", op, serializable: true, fresh } as const;
    const response = this.replica.services.relay?.(request, OWN_CALL);
    return driven(this.clock, response as Promise<LinkResponseOf<"range">>);
  }

  #serve(request: LinkRequest): LinkResponse {
    const { store, raftTerm } = this.cluster;
    this.forwarded.push(request);
    const header = { revision: store.revision, raftTerm };
    const result = request.method === "range" ? store.range(request.op) : undefined;
    if (result === undefined || "code" in result) return { method: "compact", header };
    return { method: "range", header, ...result };
  }

  #schedule(milliseconds: number, callback: () => void): () => void {
    const cancel = this.clock.schedule(milliseconds, () => {
      this.timers.delete(cancel);
      callback();
    });
    this.timers.add(cancel);
    return () => {
      this.timers.delete(cancel);
      cancel();
    };
  }
}

/** Formats an event as "key=value@revision", or "key@revision" for a delete, and then "<previous". */
export function shownEvent({ type, kv, previous }: WatchedEvent): string {
  const value = type === "put" ? `=${textOf(kv.value)}` : "";
  const before = previous === undefined ? "" : `<${textOf(previous.value)}`;
  return `${textOf(kv.key)}${value}@${kv.modRevision}${before}`;
}

/** A watcher of a prefix, on a stream of its own. */
export class Watcher {
  readonly events: string[] = [];
  readonly stream: WatchStream;
  readonly responses: WatchResponse[] = [];
  /** The revision in the response that confirmed it. */
  createdAt: number | undefined;
  compactedAt: number | undefined;
  endedBy: string | undefined;
  /** The responses that it takes until it is full. */
  #room = Infinity;

  constructor(
    { replica }: DrivenWindow,
    prefix: string,
    options: Partial<WatchCreate> = {},
    call = OWN_CALL,
  ) {
    const sink = {
      send: (response: WatchResponse) => this.#take(response),
      end: ({ message }: Error) => void (this.endedBy = message),
    };
    const range = { key: utf8(prefix), rangeEnd: prefixEnd(utf8(prefix)) as Uint8Array };
    this.stream = replica.services.watch.open(sink, call);
    this.stream.create(watchRequest({ ...range, resumable: true, ...options }));
  }

  /** Makes room for so many responses. */
  allow(responses: number): void {
    this.#room = responses;
    this.stream.resume();
  }

  #take(response: WatchResponse): boolean {
    this.responses.push(response);
    if (response.created) this.createdAt = response.header.revision;
    if (response.canceled) this.compactedAt = response.compactRevision;
    this.events.push(...response.events.map(shownEvent));
    return (this.#room -= 1) > 0;
  }
}
