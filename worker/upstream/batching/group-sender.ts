/**
 * Sends groups of calls toward a voter, for the edge and for relays, and finds a way around relays that fail.
 *
 * A relay that fails once has probably restarted, and is called again. One that fails again is avoided for
 * a while, as when a gradual deploy has left it with a release that has no relays. Its load then goes to
 * other leaves or to its parent, and so reaches the voter in batches as before. An overloaded relay is not
 * avoided, since that would pass the overload on.
 */
import { assert } from "../../../shared/base/assert.ts";
import { isOverloaded, isMethodMissing } from "../../../shared/base/cloudflare-errors.ts";
import { messageOf } from "../../../shared/base/message-of.ts";
import { within } from "../../../shared/base/time/timers.ts";
import type { Schedule } from "../../../shared/base/time/timers.ts";
import { RPC_DECLINED, packCalls, readParts } from "../../cluster/call-group.ts";
import type { CallGroup, GroupedCall, GroupPart } from "../../cluster/call-group.ts";
import type { CallOutcome, VoterNews } from "../../cluster/call-group.ts";
import { leafOf, parentOf, type RelayPlace } from "../../cluster/relay-tree.ts";
import type { ControlStub } from "../../cluster/voter-control.ts";

/** An object has failed if the first part of its response is overdue by this much. */
const LATE_MILLISECONDS = 2000;
const AVOIDED_MILLISECONDS = 5000;
/** Two failures within this time make a relay avoided. */
const REMEMBERED_MILLISECONDS = 2 * AVOIDED_MILLISECONDS;
/** A caller tries this many random leaves before it turns to their parent. */
const DRAWS_MAX = 8;

export interface SenderHost {
  now(): number;
  readonly after: Schedule;
  /** Returns a new stub of a relay, or of the voter. */
  stubAt(place: RelayPlace | undefined): Pick<ControlStub, "linkGroup">;
}

export interface Sending {
  readonly calls: readonly GroupedCall[];
  readonly head: Omit<CallGroup, "calls">;
  /** Called once for each position. */
  readonly settle: (position: number, outcome: CallOutcome) => void;
}

export class GroupSender {
  readonly #host: SenderHost;
  readonly #onNews: (news: VoterNews) => void;
  /** The relays whose last call has failed. */
  readonly #failures = new Map<string, { readonly at: number; readonly isRepeated: boolean }>();

  constructor(host: SenderHost, onNews: (news: VoterNews) => void) {
    this.#host = host;
    this.#onNews = onNews;
  }

  /** Returns where the edge should send a group. Undefined stands for the voter. */
  entry(width: number, random: () => number): RelayPlace | undefined {
    if (width === 0) return undefined;
    let leaf = leafOf(width, random());
    for (let draws = 1; draws < DRAWS_MAX && this.#isAvoided(leaf); draws += 1) {
      leaf = leafOf(width, random());
    }
    return this.around(leaf);
  }

  /** Returns this relay, or else the nearest above it that is not avoided. */
  around(relay: RelayPlace | undefined): RelayPlace | undefined {
    if (relay === undefined || !this.#isAvoided(relay)) return relay;
    return this.around(parentOf(relay));
  }

  /** Resolves after the first part of the response. A failure becomes the outcome of the open calls. */
  async send(to: RelayPlace | undefined, { calls, head, settle }: Sending): Promise<void> {
    assert(calls.length > 0, "a group has a call");
    // A position leaves this set when it is settled, so none is settled twice.
    const open = new Set(calls.keys());
    const sentAt = this.#host.now();
    const settleOpen = (outcome: CallOutcome): void => {
      for (const position of open) settle(position, outcome);
      open.clear();
    };
    const fail = (error: unknown): void => {
      const failure = { message: messageOf(error), isOverloaded: isOverloaded(error) };
      if (to === undefined && isMethodMissing(error)) return settleOpen(RPC_DECLINED);
      if (to !== undefined && !failure.isOverloaded) this.#failed(to, sentAt);
      settleOpen({ ...failure, at: to === undefined ? "voter" : "relay" });
    };
    try {
      const first = await this.#call(to, { ...head, calls: packCalls(calls) });
      if (first === undefined) {
        if (to === undefined) settleOpen(RPC_DECLINED);
        else fail(new Error("it is no relay"));
        return;
      }
      if (to !== undefined) this.#failures.delete(keyOf(to));
      readParts(first, (outcomes, { listed, width }) => {
        if (outcomes.length > 0) this.#onNews({ listed, width });
        for (const [position, outcome] of outcomes) {
          if (open.delete(position)) settle(position, outcome);
        }
      }).catch(fail);
    } catch (error) {
      fail(error);
    }
  }

  #call(to: RelayPlace | undefined, group: CallGroup): Promise<GroupPart | undefined> {
    const response = this.#host.stubAt(to).linkGroup(group);
    const { withinMilliseconds } = group;
    if (withinMilliseconds === undefined) return response;
    return within(response, {
      milliseconds: withinMilliseconds + LATE_MILLISECONDS,
      schedule: this.#host.after,
    });
  }

  /** The calls that were in flight together count as one failure. */
  #failed(relay: RelayPlace, sentAt: number): void {
    const last = this.#failures.get(keyOf(relay));
    const now = this.#host.now();
    if (last !== undefined && sentAt <= last.at) return;
    const isRepeated = last !== undefined && now - last.at < REMEMBERED_MILLISECONDS;
    this.#failures.set(keyOf(relay), { at: now, isRepeated });
  }

  #isAvoided(relay: RelayPlace): boolean {
    if (this.#failures.size === 0) return false;
    const failure = this.#failures.get(keyOf(relay));
    return failure?.isRepeated === true && this.#host.now() - failure.at < AVOIDED_MILLISECONDS;
  }
}

function keyOf({ level, index }: RelayPlace): string {
  return `${level}.${index}`;
}
