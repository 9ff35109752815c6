/**
 * Which cluster a list of members stands for. A machine that was rebuilt without its flags founds a cluster
 * of its own at a listed URL, and nobody may be served from that.
 *
 * The first member to respond is believed if its own members account for most of the list, so a healthy
 * deployment pays nothing. Otherwise, and whenever a member names another cluster, all are asked, and the
 * cluster that most of them name is chosen. That also follows a restore, which changes the ID.
 *
 * While the right members are down, a stray one looks like a cluster that was restored to one machine. But a
 * cluster that has responded beside the right one, and was outvoted, is not its successor. It needs a majority
 * of the list from then on. Any other choice without a majority is provisional, and is counted again.
 *
 * A Worker's requests share a census and can't share a promise, so each one that doubts asks by itself.
 */
import { RpcError } from "../api/errors.ts";
import { isWorkerd } from "../base/is-workerd.ts";
import { settledWithin } from "../base/time/timers.ts";
import { urlTag } from "../wire/cluster-identity.ts";
import type { LinkWelcome } from "../wire/link.ts";
import {
  COUNT_MILLISECONDS,
  OUTVOTED_MAX,
  RECOUNT_MILLISECONDS,
  VOTE_MILLISECONDS,
} from "./census-tuning.ts";

/** Resolves to a member's welcome, which it doesn't validate. It must end within a timeout. */
export type AskMember = (name: string) => Promise<LinkWelcome>;

/** What the census says by now about the cluster of an open socket (`cluster-guard.ts`). */
export interface Standing {
  /** Returns an error if another cluster has replaced the socket's. */
  refusal(): RpcError | undefined;
  isProvisional(): boolean;
  /** Counts again, unless another caller has just done so. It never rejects. */
  recount(): Promise<void>;
}

export class Census {
  /** The only cluster that may serve, if the settings name one. Nothing is counted then. */
  readonly pinned: bigint | undefined;
  /** The chosen cluster; undefined before the first welcome. */
  clusterId: bigint | undefined;
  readonly #names: readonly string[];
  readonly #now: () => number;
  readonly #votes = new Map<string, { readonly welcome: LinkWelcome; readonly at: number }>();
  /** When a choice that lacks a majority is due for another count. */
  #recountAt = Infinity;
  /** The latest choice that was not provisional. */
  #certainId: bigint | undefined;
  /** Oldest first. It never contains `clusterId`. */
  #outvoted: bigint[] = [];

  constructor(names: readonly string[], now: () => number, pinned?: bigint) {
    this.pinned = pinned;
    this.clusterId = pinned;
    this.#names = [...new Set(names)];
    this.#now = now;
  }

  get admitsAll(): boolean {
    return this.pinned === undefined && this.#names.length === 1;
  }

  get isSettled(): boolean {
    return this.clusterId !== undefined && this.#now() < this.#recountAt;
  }

  /** Returns nothing if the member may serve. In doubt it returns a promise, which rejects if it may not. */
  admit(name: string, welcome: LinkWelcome, ask: AskMember): Promise<void> | undefined {
    if (this.pinned === welcome.clusterId) return undefined;
    if (this.pinned !== undefined) return Promise.reject(this.#refusal(name, welcome));
    this.#votes.set(name, { welcome, at: this.#now() });
    const isExempt = this.#isExempt(welcome);
    if (this.clusterId === undefined && (isExempt || this.#isMost(this.#coverage(welcome)))) {
      this.clusterId = welcome.clusterId;
      this.#certainId = welcome.clusterId;
    }
    if (isExempt || (this.isSettled && this.clusterId === welcome.clusterId)) return undefined;
    return this.#admitByCount(name, welcome, ask);
  }

  /** Returns the standing of a member that `admit` has accepted, or nothing if that can't change. */
  standing(name: string, welcome: LinkWelcome, ask: AskMember): Standing | undefined {
    if (this.pinned !== undefined || this.#isExempt(welcome)) return undefined;
    const { clusterId } = welcome;
    return {
      // A provisional choice ends no socket to the certain cluster, whose members may only be slow to vote.
      refusal: () =>
        clusterId === this.clusterId || clusterId === this.#certainId
          ? undefined
          : this.#refusal(name, welcome),
      isProvisional: () => this.#recountAt !== Infinity,
      recount: async () => {
        // A timer may fire a little before the count is due.
        if (this.#now() < this.#recountAt - RECOUNT_MILLISECONDS) return;
        this.#recountAt = this.#now() + VOTE_MILLISECONDS;
        // The socket may have died silently, so its old welcome is no vote.
        await this.#count(this.#names, [], ask);
      },
    };
  }

  /** Durable Objects and members up to 0.4.0 list no members. They vote, and are never doubted. */
  #isExempt({ memberTags }: LinkWelcome): boolean {
    return !memberTags || this.#names.length === 1;
  }

  async #admitByCount(name: string, welcome: LinkWelcome, ask: AskMember): Promise<void> {
    const start = this.#now();
    // Other calls go on during a recount, since a silent member makes it slow.
    if (start >= this.#recountAt) this.#recountAt = start + VOTE_MILLISECONDS;
    const others = this.#names.filter((other) => other !== name);
    const fresh = [welcome];
    // Votes that come too late for this call count for the next.
    await this.#waitForVotes(welcome, this.#count(others, fresh, ask));
    this.#choose(start, fresh);
    if (this.clusterId !== welcome.clusterId) throw this.#refusal(name, welcome);
  }

  /** Adds these members' votes to `fresh`, and chooses once a majority agrees or all have ended. */
  async #count(names: readonly string[], fresh: LinkWelcome[], ask: AskMember): Promise<void> {
    const start = this.#now();
    await new Promise((resolve) => {
      const asked = names.map(async (name) => {
        const vote = await ask(name);
        this.#votes.set(name, { welcome: vote, at: this.#now() });
        fresh.push(vote);
        if (this.#isMost(votesFor(vote, fresh))) resolve(undefined);
      });
      void Promise.allSettled(asked).then(resolve);
    });
    this.#choose(start, fresh);
  }

  #refusal(name: string, { clusterId }: LinkWelcome): RpcError {
    const others = this.pinned === undefined ? "other listed members" : "not";
    const text = `${name} belongs to the cluster ${clusterId.toString(16)}, and ${others} to ${this.clusterId?.toString(16)}`;
    return new RpcError("unavailable", text, { code: "wrongCluster" });
  }

  #waitForVotes({ clusterId }: LinkWelcome, voted: Promise<unknown>): Promise<unknown> {
    const isRecount = this.clusterId === clusterId;
    // Only a whole count may replace the cluster in use.
    if (!isRecount && this.clusterId !== undefined) return voted;
    // A Worker's count ends with its request, so it gets no late votes.
    const milliseconds = isRecount && !isWorkerd() ? RECOUNT_MILLISECONDS : COUNT_MILLISECONDS;
    return settledWithin(voted, { milliseconds });
  }

  /** A tie goes to the cluster that accounts for more of the list, and then to the one in use. */
  #choose(start: number, fresh: readonly LinkWelcome[]): void {
    const votes = [...this.#votes.values()].flatMap(({ welcome, at }) =>
      at < start - VOTE_MILLISECONDS ? [] : [welcome],
    );
    const eligible = votes.filter(
      (vote) => !this.#outvoted.includes(vote.clusterId) || this.#isMost(votesFor(vote, votes)),
    );
    if (eligible.length === 0) return;
    const inUse = ({ clusterId }: LinkWelcome): number => Number(clusterId === this.clusterId);
    const best = eligible.reduce((a, b) => {
      const lead =
        votesFor(b, votes) - votesFor(a, votes) ||
        this.#coverage(b) - this.#coverage(a) ||
        inUse(b) - inUse(a);
      return lead > 0 ? b : a;
    });
    const isCertain = this.#isMost(Math.max(votesFor(best, votes), this.#coverage(best)));
    this.#recountAt = isCertain ? Infinity : this.#now() + VOTE_MILLISECONDS;
    const losers = new Set(this.#outvoted);
    // A vote from before this count may be the last one of a cluster that has been restored since.
    if (isCertain && votesFor(best, fresh) > 0) {
      for (const { clusterId } of fresh) losers.add(clusterId);
      // A provisional choice has lost too, even if the count ended before its member voted.
      if (this.clusterId !== undefined && this.clusterId !== this.#certainId)
        losers.add(this.clusterId);
    }
    losers.delete(best.clusterId);
    this.#outvoted = [...losers].slice(-OUTVOTED_MAX);
    this.clusterId = best.clusterId;
    if (isCertain) this.#certainId = best.clusterId;
  }

  /** How many listed members a cluster claims. Behind proxies none of its URLs is listed, and its size counts. */
  #coverage({ memberTags = [] }: LinkWelcome): number {
    const tags = memberTags.flat();
    return this.#names.filter((name) => tags.includes(urlTag(name))).length || memberTags.length;
  }

  #isMost(count: number): boolean {
    return 2 * count > this.#names.length;
  }
}

function votesFor({ clusterId }: LinkWelcome, votes: readonly LinkWelcome[]): number {
  return votes.filter((each) => each.clusterId === clusterId).length;
}
