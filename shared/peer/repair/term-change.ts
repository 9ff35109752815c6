/** Ends a leader's term, because only a new leader forgets what this member has acknowledged. */
import type { NodeId } from "../../raft/types.ts";
import { mayRespond } from "../consensus/shutdown-transfer.ts";
import type { Host } from "../host.ts";
import { electionMillisecondsOf, type PeerConfig } from "../peer.ts";

/** Election timeouts for which the leader is asked to hand over, before its term is ended for it. */
const TRANSFER_ELECTIONS = 3;

export class TermChange {
  readonly #host: Host;
  readonly #self: NodeId;
  readonly #others: () => readonly NodeId[];
  readonly #electionMilliseconds: number;
  /** When the leader was first asked. */
  #since: number | undefined;
  #askedAt = -Infinity;
  #transfers = 0;

  constructor(host: Host, config: PeerConfig, others: () => readonly NodeId[]) {
    this.#host = host;
    this.#self = String(config.memberId);
    this.#others = others;
    this.#electionMilliseconds = electionMillisecondsOf(config);
  }

  /** A transfer costs clients almost nothing, whereas a deposed leader costs them an election timeout. */
  ask(leader: NodeId, term: number): void {
    const host = this.#host;
    const now = host.now();
    if (now - this.#askedAt < this.#electionMilliseconds) return;
    this.#since ??= now;
    const envelope = { from: this.#self, to: leader };
    if (now - this.#since >= TRANSFER_ELECTIONS * this.#electionMilliseconds) {
      this.#askedAt = now;
      host.transport.send(leader, [
        { ...envelope, type: "heartbeatReply", term: term + 1, round: 0 },
      ]);
      return;
    }
    const candidates = this.#others().filter((id) => id !== leader && mayRespond(host, id));
    if (candidates.length === 0) return;
    const transferee = candidates[this.#transfers % candidates.length] as NodeId;
    this.#transfers += 1;
    this.#askedAt = now;
    host.transport.send(leader, [{ ...envelope, type: "transferLeader", term, transferee }]);
  }
}
