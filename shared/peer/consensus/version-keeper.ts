/**
 * Maintains the cluster version: the newest protocol version that all members speak, replicated
 * through the log. During a rolling upgrade the older version holds. Once every member speaks a
 * newer one, the leader proposes it, and from then on its features may appear in the log. It never
 * decreases.
 *
 * With a `baseVersion`, the leader stops there, so that the release before can still open the data.
 * The first command that needs more waits while its member has the leader raise the version, and so
 * does the operator's `upgrade finalize`.
 */
import type { Consensus } from "./consensus.ts";
import type { Duty } from "../duty.ts";
import { pauseOn, type Host } from "../host.ts";
import type { PeerConfig } from "../peer.ts";
import type { StateMachine } from "../state/state-machine.ts";
import type { PeerReply } from "../../wire/peer-call.ts";
import { PEER_VERSION } from "../../wire/versions.ts";

/** A proposal may be lost in a leader change, so it is repeated. */
const RETRY_MILLISECONDS = 1000;
/** How often a member checks for the version that a command waits for. */
const POLL_MILLISECONDS = 100;

export interface VersionKeeperParts {
  readonly host: Host;
  readonly config: PeerConfig;
  readonly state: StateMachine;
  readonly consensus: Consensus;
}

/** Throws if the cluster has moved to a version that this member doesn't speak. */
export function assertVersion(state: StateMachine, config: PeerConfig): void {
  const own = config.version ?? PEER_VERSION;
  const { version } = state.members;
  if (version <= own) return;
  throw new Error(
    `the cluster's version is ${version}, this member speaks ${own}: run a newer one`,
  );
}

/** Returns the version of a new cluster, which is also the newest that the leader proposes unasked. */
export function baseVersionOf(config: Pick<PeerConfig, "version" | "baseVersion">): number {
  return Math.min(config.version ?? PEER_VERSION, config.baseVersion ?? Infinity);
}

export class VersionKeeper implements Duty {
  readonly #parts: VersionKeeperParts;
  /** The raises that commands wait for, by version. */
  readonly #raises = new Map<number, Promise<boolean>>();
  #proposedAt = Number.NEGATIVE_INFINITY;
  #isStopped = false;

  constructor(parts: VersionKeeperParts) {
    this.#parts = parts;
  }

  /** Stops the member if it doesn't speak the cluster's version, which a snapshot may have raised. */
  stateReplaced(): void {
    const { host, state, config } = this.#parts;
    try {
      assertVersion(state, config);
    } catch (error) {
      host.fatal(error as Error);
    }
  }

  ticked(now: number): void {
    const { config, state } = this.#parts;
    const base = baseVersionOf(config);
    if (base > state.members.version) this.#propose(Math.min(base, this.#common()), now);
  }

  stop(): void {
    this.#isStopped = true;
  }

  /** Resolves to true once this member has applied the version, or to false if a member is older or down. */
  raise(version: number): Promise<boolean> {
    let raising = this.#raises.get(version);
    if (raising === undefined) {
      raising = this.#awaitVersion(version).finally(() => this.#raises.delete(version));
      this.#raises.set(version, raising);
    }
    return raising;
  }

  /** Proposes the version if this member leads, and knows that all members speak it. */
  respond(version: number): PeerReply & { kind: "raiseVersion" } {
    if (this.#common() >= version) this.#propose(version, this.#parts.host.now());
    const isRefused = this.#spoken().some((spoken) => spoken !== undefined && spoken < version);
    return { kind: "raiseVersion", isRefused };
  }

  async #awaitVersion(version: number): Promise<boolean> {
    const { host, state, consensus, config } = this.#parts;
    if (version > (config.version ?? PEER_VERSION)) return false;
    const deadline = host.now() + consensus.requestMilliseconds;
    while (state.members.version < version) {
      if (this.#isStopped || host.now() >= deadline) return false;
      consensus.wake();
      await pauseOn(host, POLL_MILLISECONDS);
      if (await this.#isRefusedByLeader(version)) return false;
    }
    return true;
  }

  /** Asks the leader once. Without a leader or a response, the caller asks again. */
  async #isRefusedByLeader(version: number): Promise<boolean> {
    const { transport } = this.#parts.host;
    const { leads, leader } = this.#parts.consensus.leadership;
    if (leads) return this.respond(version).isRefused;
    if (leader === undefined) return false;
    const spoken = transport.versionOf(leader);
    if (spoken === undefined) return false;
    if (spoken < version) return true;
    const call = transport.call(leader, { kind: "raiseVersion", version }, RETRY_MILLISECONDS);
    const reply = await call.catch(() => undefined);
    return reply?.kind === "raiseVersion" && reply.isRefused;
  }

  #propose(version: number, now: number): void {
    const { host, state, consensus } = this.#parts;
    const { leads, term } = consensus.leadership;
    if (!leads || now - this.#proposedAt < RETRY_MILLISECONDS) return;
    if (version <= state.members.version) return;
    this.#proposedAt = now;
    host.report("info", "all members speak a newer version", { version });
    consensus.proposeAsLeader({ kind: "clusterVersion", version: String(version) }, term);
  }

  /** Returns the newest version that all members speak, or 0 while some of them are not connected. */
  #common(): number {
    return Math.min(...this.#spoken().map((version) => version ?? 0));
  }

  /** Returns each member's newest version, or undefined for one that is not connected. */
  #spoken(): (number | undefined)[] {
    const { config, host, state } = this.#parts;
    const others = state.members.members.filter(({ id }) => id !== config.memberId);
    const own = config.version ?? PEER_VERSION;
    return [own, ...others.map(({ id }) => host.transport.versionOf(String(id)))];
  }
}
