/**
 * Which cluster a list of members stands for. A machine that was rebuilt without its flags founds a cluster
 * of its own at a listed URL, and nobody may be served from that.
 *
 * The first member to respond is believed if its own members account for most of the list, so a healthy
 * deployment pays nothing. Otherwise, and whenever a member names another cluster, all are asked, and the
 * cluster that most of them name is chosen. That also follows a restore, which changes the ID.
 *
 * A Worker's requests share a census and can't share a promise, so each one that doubts asks by itself.
 */
import { RpcError } from "../api/errors.ts";
import { isWorkerd } from "../base/is-workerd.ts";
import { settledWithin } from "../base/time/timers.ts";
import { urlTag } from "../wire/cluster-identity.ts";
import type { LinkWelcome } from "../wire/link.ts";

/** How long a member's welcome counts as its vote, and how long a choice without a majority holds. */
export const VOTE_MILLISECONDS = 5000;
/**
 * How long a call waits for a first count, and for a recount. The lost members of a forced cluster stay silent.
 * If the wait outlasted an attempt's turn (`turn.ts`), the call would leave the only member that responds.
 */
const COUNT_MILLISECONDS = 1000;
const RECOUNT_MILLISECONDS = 250;

/** Resolves to a member's welcome, which it doesn't validate. It must end within a timeout. */
export type AskMember = (name: string) => Promise<LinkWelcome>;

export class Census {
  /** The chosen cluster; undefined before the first welcome. */
  clusterId: bigint | undefined;
  readonly #names: readonly string[];
  readonly #now: () => number;
  readonly #votes = new Map<string, { readonly welcome: LinkWelcome; readonly at: number }>();
  /** When a choice that lacks a majority is due for another count. */
  #recountAt = Infinity;

  constructor(names: readonly string[], now: () => number) {
    this.#names = [...new Set(names)];
    this.#now = now;
  }

  get isSettled(): boolean {
    return this.clusterId !== undefined && this.#now() < this.#recountAt;
  }

  /** Returns nothing if the member may serve. In doubt it returns a promise, which rejects if it may not. */
  admit(name: string, welcome: LinkWelcome, ask: AskMember): Promise<void> | undefined {
    this.#votes.set(name, { welcome, at: this.#now() });
    // Durable Objects and members up to 0.4.0 list no members. They vote, and are never doubted.
    const isExempt = !welcome.memberTags || this.#names.length === 1;
    if (this.clusterId === undefined && (isExempt || this.#isMost(this.#coverage(welcome)))) {
      this.clusterId = welcome.clusterId;
    }
    if (isExempt || (this.isSettled && this.clusterId === welcome.clusterId)) return undefined;
    return this.#count(name, welcome, ask);
  }

  async #count(name: string, welcome: LinkWelcome, ask: AskMember): Promise<void> {
    const start = this.#now();
    // Other calls go on during a recount, since a silent member makes it slow.
    if (start >= this.#recountAt) this.#recountAt = start + VOTE_MILLISECONDS;
    const fresh = [welcome];
    const voted = new Promise((resolve) => {
      const others = this.#names.filter((other) => other !== name);
      const asked = others.map(async (other) => {
        const vote = await ask(other);
        this.#votes.set(other, { welcome: vote, at: this.#now() });
        fresh.push(vote);
        if (this.#isMost(votesFor(vote, fresh))) resolve(undefined);
      });
      void Promise.allSettled(asked).then(resolve);
    });
    const choose = (): bigint => this.#choose(start - VOTE_MILLISECONDS);
    // Votes that come too late for this call count for the next.
    await this.#waitForVotes(welcome, voted.then(choose));
    const chosen = choose();
    if (chosen === welcome.clusterId) return;
    const text = `${name} belongs to the cluster ${welcome.clusterId.toString(16)}, and other listed members to ${chosen.toString(16)}`;
    throw new RpcError("unavailable", text, { code: "wrongCluster" });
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
  #choose(since: number): bigint {
    const votes = [...this.#votes.values()].flatMap(({ welcome, at }) =>
      at < since ? [] : [welcome],
    );
    const inUse = ({ clusterId }: LinkWelcome): number => Number(clusterId === this.clusterId);
    const best = votes.reduce((a, b) => {
      const lead =
        votesFor(b, votes) - votesFor(a, votes) ||
        this.#coverage(b) - this.#coverage(a) ||
        inUse(b) - inUse(a);
      return lead > 0 ? b : a;
    });
    const isCertain = this.#isMost(Math.max(votesFor(best, votes), this.#coverage(best)));
    this.#recountAt = isCertain ? Infinity : this.#now() + VOTE_MILLISECONDS;
    this.clusterId = best.clusterId;
    return best.clusterId;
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
