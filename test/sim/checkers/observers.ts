/**
 * Every started member gets a watch on all keys from the first revision. All must report the same
 * history: each revision once, in order, without gaps.
 */
import { EMPTY, hexOf, textOf } from "../../../shared/base/bytes.ts";
import type { Peer } from "../../../shared/peer/peer.ts";
import { OWN_CALL } from "../../../shared/peer/services.ts";
import type { WatchedEvent, WatchResponse } from "../../../shared/peer/services.ts";
import { watchRequest } from "../../support/clients/watch-request.ts";
import type {
  ObservedEvent,
  ObservedKv,
} from "../../../node-runner/cli/commands/diagnostics/consistency/history.ts";
import { MERGED_PREFIX } from "../../../node-runner/cli/commands/diagnostics/consistency/history.ts";
import { sameEvents } from "../../../node-runner/cli/commands/diagnostics/consistency/model.ts";
import type { SimCluster } from "../world/sim-cluster.ts";
import type { World } from "../../../shared/sdk/testing/simulation/virtual-time.ts";

const RETRY_MILLISECONDS = 10;

export const WATCH_ALL = watchRequest({
  key: Uint8Array.of(0),
  rangeEnd: Uint8Array.of(0),
  startRevision: 1,
});

export function observedKv(kv: WatchedEvent["kv"]): ObservedKv {
  const { createRevision, modRevision, version, lease } = kv;
  const key = textOf(kv.key);
  return {
    key,
    value: (key.startsWith(MERGED_PREFIX) ? hexOf : textOf)(kv.value ?? EMPTY),
    createRevision,
    modRevision,
    version,
    lease,
  };
}

export function observedEvents(response: WatchResponse): ObservedEvent[] {
  return response.events.map(({ type, kv }) => ({ type, kv: observedKv(kv) }));
}

/** Events by revision; a response holds whole revisions. */
export function byRevision(events: readonly ObservedEvent[]): Map<number, ObservedEvent[]> {
  const revisions = new Map<number, ObservedEvent[]>();
  for (const event of events) {
    const list = revisions.get(event.kv.modRevision);
    if (list === undefined) revisions.set(event.kv.modRevision, [event]);
    else list.push(event);
  }
  return revisions;
}

export class EventHistory {
  /** What each revision changed, in the order of the first report. */
  readonly events = new Map<number, readonly ObservedEvent[]>();
  /** Called for each revision when any member first reports it. */
  seen: (events: readonly ObservedEvent[]) => void = () => {};
  readonly #world: World;
  /** The members that have ended their watch, as one with a hung disk does. */
  readonly #unwatched = new WeakSet<Peer>();

  constructor(world: World) {
    this.#world = world;
  }

  /** If a leader has no watch, a slow follower may be the first to report what the leader has long applied. */
  mayLag({ members }: SimCluster): boolean {
    return members.some(
      ({ peer }) =>
        peer !== undefined && this.#unwatched.has(peer) && peer.raftStatus().role === "leader",
    );
  }

  /** Watches all keys on this member while it runs. */
  observe(cluster: SimCluster, name: string, peer: Peer, from = 2): void {
    if (peer.services.storage?.refusal() !== undefined)
      return this.#observeLater(cluster, name, peer);
    this.#unwatched.delete(peer);
    let next = from;
    // A watch could start at the compacted revision itself, but that revision's deletions are gone.
    const alive = (): boolean => cluster.members.some((member) => member.peer === peer);
    const stream = peer.services.watch.open(
      {
        send: (response) => {
          if (!alive()) return true;
          if (response.canceled) {
            const compacted = response.compactRevision;
            if (compacted < next) {
              this.#world.fail(`${name}: watch from ${next} cancelled, compacted at ${compacted}`);
            }
            next = compacted + 1;
            stream.create({ ...WATCH_ALL, startRevision: next });
            return true;
          }
          for (const [revision, events] of byRevision(observedEvents(response))) {
            if (revision !== next) {
              this.#world.fail(`${name}: watched ${revision} where ${next} was due`);
            }
            next = revision + 1;
            this.#take(name, revision, events);
          }
          return true;
        },
        end: (error) => {
          if (!alive()) return;
          this.#unwatched.add(peer);
          this.#world.note(`${name}: watch ended: ${error.message}`);
          this.#observeLater(cluster, name, peer);
        },
      },
      OWN_CALL,
    );
    stream.create({ ...WATCH_ALL, startRevision: from });
  }

  /**
   * Watches again once the member takes watches, which one that shuts down never does. A damaged member can't show
   * all its history, so the next watch begins with the first revision that is unknown.
   */
  #observeLater(cluster: SimCluster, name: string, peer: Peer): void {
    const { process } = cluster.members.find((member) => member.peer === peer) ?? {};
    process?.after(RETRY_MILLISECONDS, () => {
      if (cluster.stoppingPeers.has(peer)) return;
      if (peer.counts().stalledMilliseconds > 0) return this.#observeLater(cluster, name, peer);
      this.observe(cluster, name, peer, Math.max(1, ...this.events.keys()) + 1);
    });
  }

  #take(name: string, revision: number, events: readonly ObservedEvent[]): void {
    const known = this.events.get(revision);
    if (known === undefined) {
      this.events.set(revision, events);
      this.#world.note(`revision ${revision}: ${show(events)}`);
      this.seen(events);
    } else if (!sameEvents(known, events)) {
      this.#world.fail(
        `${name}: revision ${revision} is ${show(events)}, elsewhere ${show(known)}`,
      );
    }
  }
}

function show(events: readonly ObservedEvent[]): string {
  return events.map(({ type, kv }) => `${type} ${kv.key}=${kv.value.slice(0, 9)}`).join(", ");
}
