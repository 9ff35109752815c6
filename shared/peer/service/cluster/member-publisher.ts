/**
 * Publishes this member's name and client URLs through the Raft log, and retries until the entry is
 * applied here. As in etcd, the member is then ready to serve. If the cluster already has them,
 * nothing is proposed, and a confirmed read index marks readiness instead.
 */
import type { ServiceContext } from "../context.ts";
import type { Duty } from "../../duty.ts";
import { sleepTraits } from "../../sleep-traits.ts";

const RETRY_MILLISECONDS = 500;

export class MemberPublisher implements Duty {
  readonly done: Promise<void>;
  readonly #context: ServiceContext;
  readonly #admission: { readonly takesPart: boolean };
  #resolve: () => void = () => {};
  #triedAt = Number.NEGATIVE_INFINITY;
  #isFinished = false;
  #isAwaited = false;

  constructor(context: ServiceContext, admission: { readonly takesPart: boolean }) {
    this.#admission = admission;
    this.#context = context;
    this.done = new Promise((resolve) => {
      this.#resolve = resolve;
    });
  }

  /** Whether the member takes part in the cluster, and has published its name. */
  get isEstablished(): boolean {
    const { state, config } = this.#context;
    return this.#admission.takesPart && state.members.member(config.memberId)?.name === config.name;
  }

  /** Returns `done`, and makes sure that it resolves also on a member that may sleep. */
  awaitReady(): Promise<void> {
    this.#isAwaited = true;
    return this.done;
  }

  start(): void {
    this.#review();
  }

  leadershipChanged(): void {
    this.#review();
  }

  ticked(): void {
    this.#review();
  }

  stop(): void {
    this.#isFinished = true;
  }

  /** Tries, or retries if that is due. */
  #review(): void {
    const { host, consensus, config, state } = this.#context;
    if (this.#isFinished || consensus.leadership.leader === undefined) return;
    // A member that sleeps starts too often to spend a read on a readiness that nobody awaits.
    if (!sleepTraits(host).worksWhenIdle && !this.#isAwaited && this.isEstablished) return;
    const now = host.now();
    if (now - this.#triedAt < RETRY_MILLISECONDS) return;
    this.#triedAt = now;
    const known = state.members.member(config.memberId);
    const same =
      known !== undefined &&
      known.name === config.name &&
      known.clientUrls.join(" ") === config.clientUrls.join(" ");
    const failed = (): void => {};
    if (same) {
      consensus.confirm({ confirmed: () => this.#finish(), failed }, RETRY_MILLISECONDS);
      return;
    }
    const { memberId: member, name, clientUrls } = config;
    consensus.propose(
      { kind: "memberAttributes", member, name, clientUrls },
      { applied: () => this.#finish(), failed },
      { timeoutMilliseconds: 2 * RETRY_MILLISECONDS },
    );
  }

  #finish(): void {
    this.#isFinished = true;
    this.#resolve();
  }
}
