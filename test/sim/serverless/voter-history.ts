/**
 * A store's one history, as a watch at its voters receives it past the edge and all relays, and the checks
 * of what other clients have seen against it. Only revisions that it already has may be compacted.
 */
import { connect } from "../../../shared/sdk/client/index.ts";
import type { SocketLike } from "../../../shared/transport/platform.ts";
import type { Store } from "../../../shared/sdk/client/store/store.ts";
import { objectUrl } from "../../../worker/cluster/object-url.ts";
import {
  inSpan,
  type KeySpan,
  type ObservedEvent,
  type ObservedKv,
} from "../../../node-runner/cli/commands/diagnostics/consistency/history.ts";
import {
  sameEvents,
  sameKvs,
} from "../../../node-runner/cli/commands/diagnostics/consistency/model.ts";
import { byRevision } from "../checkers/observers.ts";
import type { Run } from "./run.ts";
import { observedKv } from "../../../node-runner/cli/commands/diagnostics/consistency/register-workload.ts";

export interface SeenEvent extends ObservedEvent {
  readonly previous: ObservedKv | undefined;
  /** Whether a compaction that takes its previous value was sent before it arrived. */
  readonly mayBeCompacted?: boolean;
}

/** What one watch has asked for, and what it has got. */
export interface SeenWatch {
  readonly name: string;
  readonly span: KeySpan;
  readonly previous: boolean;
  readonly only: "put" | "delete" | undefined;
  /** Its first revision; undefined until a watch from now is created. */
  from: number | undefined;
  readonly events: SeenEvent[];
}

/** The result of a get, which must have been current at `floor` or later. */
export interface SeenGet {
  readonly name: string;
  readonly key: string;
  readonly floor: number;
  readonly found: ObservedKv | undefined;
}

interface Objects {
  readonly PEER: { getByName(name: string): { fetch: typeof fetch } };
}

export class VoterHistory {
  /** The last revision that it has whole. */
  revision = 1;
  /** The revisions of all compactions that were sent. */
  readonly compactions = new Set<number>();
  readonly #run: Run;
  readonly #store: Store<string>;
  readonly #events: SeenEvent[] = [];
  /** The entries after the last event. */
  readonly #current = new Map<string, ObservedKv>();

  constructor(run: Run, voters: readonly string[]) {
    const endpoints = voters.map((_, number) => `http://localhost:${number + 1}`);
    const openSocket = async (url: string): Promise<SocketLike> => {
      // A fault may have crashed the isolate of the last socket.
      const { PEER } = run.platform.envOf(run.platform.newIsolate("observer")) as Objects;
      const voter = PEER.getByName(voters[Number(new URL(url).port) - 1] as string);
      const response = await voter.fetch(objectUrl("/link"), { headers: { upgrade: "websocket" } });
      const { webSocket } = response as { webSocket?: SocketLike };
      if (webSocket === undefined) throw new Error(`status ${response.status}`);
      return webSocket;
    };
    this.#run = run;
    this.#store = connect({
      endpoints,
      transport: "socket",
      ordered: false,
      platform: { openSocket },
    });
    void this.#follow();
  }

  get byRevision(): ReadonlyMap<number, readonly ObservedEvent[]> {
    return byRevision(this.#events);
  }

  has(key: string): boolean {
    return this.#current.has(key);
  }

  /** Resolves once it has all events up to `revision`. */
  reach(revision: number): Promise<void> {
    return this.#run.eventually("the voters' own watch gets its events", async () => {
      if (this.revision < revision) throw new Error(`it is at ${this.revision} of ${revision}`);
    });
  }

  close(): void {
    this.#store.close();
  }

  /** Whether the watch has as many events as the history has for it. */
  isComplete(watch: SeenWatch): boolean {
    return watch.from !== undefined && watch.events.length >= this.#expectedBy(watch).length;
  }

  /** Checks that the watch has got a prefix of its events. */
  checkWatch(watch: SeenWatch): void {
    const all = this.#expectedBy(watch);
    for (const [position, seen] of watch.events.entries()) {
      const [expected, { key, modRevision }] = [all[position], seen.kv];
      const got = `${watch.name} got ${key}@${modRevision}`;
      if (expected === undefined || !sameEvents([seen], [expected])) {
        return this.#run.world.fail(`${got}, and its next event is ${nameOf(expected?.kv)}`);
      }
      const previous = watch.previous ? expected.previous : undefined;
      if (seen.previous === undefined && seen.mayBeCompacted === true) continue;
      this.#run.check(
        isSame(seen.previous, previous),
        () => `${got} after ${nameOf(seen.previous)}, not after ${nameOf(previous)}`,
      );
    }
  }

  /** Checks that somebody has compacted a revision that the watch may still have needed. */
  checkCompacted({ name, from = 0, events }: SeenWatch, compactRevision: number): void {
    const next = events.at(-1)?.kv.modRevision ?? from;
    this.#run.check(
      this.compactions.has(compactRevision) && next < compactRevision,
      () => `${name} is told at revision ${next} of a compaction at ${compactRevision}`,
    );
  }

  checkGet({ name, key, floor, found }: SeenGet): void {
    const changes = this.#events.filter(({ kv }) => kv.key === key);
    const atFloor = changes.findLast(({ kv }) => kv.modRevision <= floor);
    const allowed = [atFloor, ...changes.filter(({ kv }) => kv.modRevision > floor)].map(
      stateAfter,
    );
    this.#run.check(
      allowed.some((each) => isSame(each, found)),
      () => `${name} found ${nameOf(found)}; revision ${floor} has ${nameOf(allowed[0])}`,
    );
  }

  #expectedBy({ from = Infinity, span, only }: SeenWatch): SeenEvent[] {
    return this.#events.filter(
      ({ type, kv }) => kv.modRevision >= from && inSpan(kv.key, span) && type === (only ?? type),
    );
  }

  async #follow(): Promise<void> {
    const watch = this.#store.watch({ from: "a", to: "z" }, { fromRevision: 1 });
    for await (const { type, key, entry, revision, more } of watch) {
      const kv = observedKv(entry);
      this.#events.push({ type, kv, previous: this.#current.get(key) });
      if (type === "put") this.#current.set(key, kv);
      else this.#current.delete(key);
      if (!more) this.revision = revision;
    }
  }
}

function stateAfter(event: ObservedEvent | undefined): ObservedKv | undefined {
  return event?.type === "put" ? event.kv : undefined;
}

function isSame(one: ObservedKv | undefined, other: ObservedKv | undefined): boolean {
  return sameKvs(one ? [one] : [], other ? [other] : []);
}

function nameOf(kv: ObservedKv | undefined): string {
  return kv === undefined ? "nothing" : `${kv.key}@${kv.modRevision}`;
}
