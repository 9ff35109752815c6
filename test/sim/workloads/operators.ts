/**
 * Changes the membership through the API of any member, during faults: adds learners and voters,
 * promotes, removes (the leader too) and replaces. Like a human operator, it checks the member list
 * after an addition with unknown outcome.
 */
import { RpcError } from "../../../shared/api/errors.ts";
import type { Prng } from "../../../shared/base/prng.ts";
import { OWN_CALL } from "../../../shared/peer/services.ts";
import type { ClusterService, MembersResponse } from "../../../shared/peer/services.ts";
import type { SimCluster, SimMember } from "../world/sim-cluster.ts";

const MEMBERS_MAX = 6;
const ANSWER_MILLISECONDS_MAX = 4000;
/** Attempts to promote a new learner, and the pause between them. */
const PROMOTIONS_MAX = 5;
const BETWEEN_MILLISECONDS = 500;

type Ask<Answer> = (cluster: ClusterService) => Promise<Answer>;

export class Operators {
  /** Acknowledged changes. */
  changes = 0;
  /** Acknowledged joint changes. */
  jointChanges = 0;
  readonly #cluster: SimCluster;
  #names: number;
  /** The index of the member to ask for the list. Advances when one doesn't answer. */
  #asked = 0;

  constructor(cluster: SimCluster) {
    this.#cluster = cluster;
    this.#names = cluster.members.length;
  }

  async add(prng: Prng, options: { isLearner: boolean }): Promise<SimMember | undefined> {
    const { members } = this.#cluster;
    if (members.length >= MEMBERS_MAX) return undefined;
    if (!options.isLearner && !this.#cluster.toleratesAbsentVoter) return undefined;
    const name = this.#newName();
    if (!options.isLearner) this.#cluster.requestedVoters.add(name);
    const added = await this.#ask(prng, `add ${name}`, (cluster) =>
      cluster.memberAdd({ ...options, peerUrls: [urlOf(name)] }, OWN_CALL),
    );
    // If the outcome is unknown, the member may appear in the list later.
    return added === undefined ? undefined : this.#cluster.admit(added.member.id, name);
  }

  async promote(prng: Prng, { id, name }: SimMember): Promise<boolean> {
    const promote: Ask<MembersResponse> = (cluster) => cluster.memberPromote(id, OWN_CALL);
    return (await this.#ask(prng, `promote ${name}`, promote)) !== undefined;
  }

  async remove(prng: Prng, member: SimMember): Promise<boolean> {
    const { id, name } = member;
    member.mayLeave = true;
    const remove: Ask<MembersResponse> = (cluster) => cluster.memberRemove(id, OWN_CALL);
    return (await this.#ask(prng, `remove ${name}`, remove)) !== undefined;
  }

  /** A joint change that may promote a learner, add a member and remove members. */
  async changeSeveral(
    prng: Prng,
    wanted: {
      promote: SimMember | undefined;
      remove: readonly SimMember[];
      add: "voter" | "learner" | undefined;
    },
  ): Promise<boolean> {
    const { promote, remove, add } = wanted;
    const room = this.#cluster.members.length < MEMBERS_MAX;
    const name = add === undefined || !room ? undefined : this.#newName();
    const isLearner = add === "learner";
    for (const member of remove) member.mayLeave = true;
    const parts = [
      ...(name === undefined ? [] : [`add ${name}`]),
      ...(promote === undefined ? [] : [`promote ${promote.name}`]),
      ...remove.map((member) => `remove ${member.name}`),
    ];
    const change = {
      add: name === undefined ? [] : [{ isLearner, peerUrls: [urlOf(name)] }],
      promote: promote === undefined ? [] : [promote.id],
      remove: remove.map(({ id }) => id),
    };
    const answer = await this.#ask(prng, parts.join(" and "), (cluster) =>
      cluster.memberChange(change, OWN_CALL),
    );
    for (const { id, peerUrls } of answer?.added ?? []) this.#cluster.admit(id, nameOf(peerUrls));
    if (answer !== undefined && parts.length > 1) this.jointChanges += 1;
    return answer !== undefined;
  }

  /** Adds a learner, then promotes it and removes another member in one joint change. */
  async swap(prng: Prng, leaving: SimMember): Promise<void> {
    const added = await this.add(prng, { isLearner: true });
    if (added === undefined) return;
    for (let tries = 0; tries < PROMOTIONS_MAX; tries += 1) {
      await this.#cluster.world.sleep(BETWEEN_MILLISECONDS);
      const wanted = { promote: added, remove: [leaving], add: undefined };
      if (await this.changeSeveral(prng, wanted)) return;
    }
  }

  /** Adds a learner and promotes it as soon as it is ready. */
  async grow(prng: Prng): Promise<void> {
    const added = await this.add(prng, { isLearner: true });
    if (added === undefined) return;
    for (let tries = 0; tries < PROMOTIONS_MAX; tries += 1) {
      await this.#cluster.world.sleep(BETWEEN_MILLISECONDS);
      if (await this.promote(prng, added)) return;
    }
  }

  async replace(prng: Prng, member: SimMember): Promise<void> {
    if (await this.remove(prng, member)) await this.grow(prng);
  }

  /** Removes a member that has lost its data, retrying until it has left, and adds a new one. */
  async replaceLost(prng: Prng, member: SimMember): Promise<void> {
    while (!member.hasLeft) {
      await this.remove(prng, member);
      await this.#cluster.world.sleep(BETWEEN_MILLISECONDS);
    }
    await this.grow(prng);
  }

  /**
   * Returns the linearizable member list and starts the members that aren't running. If that read
   * fails, it starts those of a local list, since the quorum may need a member that was never
   * started. Members are asked in turn, because a removed one may never learn of its removal if all
   * members it knows are gone.
   */
  async settle(prng: Prng): Promise<readonly SimMember[] | undefined> {
    const { members } = this.#cluster;
    const member = members[this.#asked % members.length] ?? prng.pick(members);
    const list = (linearizable: boolean): Promise<MembersResponse | undefined> => {
      const ask: Ask<MembersResponse> = (cluster) => cluster.memberList({ linearizable }, OWN_CALL);
      return this.#askAt(member, undefined, ask);
    };
    const answer = await list(true);
    if (answer !== undefined) return this.#startAll(answer);
    this.#asked += 1;
    const older = await list(false);
    // A member of a stale list may have been removed by now, and will then stop.
    for (const member of older === undefined ? [] : this.#startAll(older)) member.mayLeave = true;
    return undefined;
  }

  #startAll({ members }: MembersResponse): readonly SimMember[] {
    return members.map(({ id, peerUrls }) => {
      const known = this.#cluster.members.find((member) => member.id === id);
      return known ?? this.#cluster.admit(id, nameOf(peerUrls));
    });
  }

  #newName(): string {
    this.#names += 1;
    return `m${this.#names}`;
  }

  /** Asks a random member. Returns undefined on an error or a timeout. */
  #ask<Answer>(
    prng: Prng,
    change: string | undefined,
    ask: Ask<Answer>,
  ): Promise<Answer | undefined> {
    const able = this.#cluster.members.filter(({ hasLostDisk }) => !hasLostDisk);
    return this.#askAt(prng.pick(able), change, ask);
  }

  #askAt<Answer>(
    member: SimMember,
    change: string | undefined,
    ask: Ask<Answer>,
  ): Promise<Answer | undefined> {
    const { world } = this.#cluster;
    const { process } = member;
    return new Promise((resolve) => {
      const finish = (answer: Answer | undefined, text: string): void => {
        if (change !== undefined) world.note(`operator: ${change} at ${member.name}: ${text}`);
        resolve(answer);
      };
      const cancel = world.schedule(ANSWER_MILLISECONDS_MAX, () => finish(undefined, "no answer"));
      if (process === undefined) return;
      process.enter(() => {
        const { peer } = member;
        if (peer === undefined) return;
        ask(peer.services.cluster).then(
          (answer) => {
            if (member.process !== process) return;
            cancel();
            if (change !== undefined) this.changes += 1;
            finish(answer, "done");
          },
          (error: unknown) => {
            if (!(error instanceof RpcError)) world.fail(`operator: ${String(error)}`);
            if (member.process !== process) return;
            cancel();
            finish(undefined, error instanceof Error ? error.message : String(error));
          },
        );
      });
    });
  }
}

/** A member's peer URL. */
export function urlOf(name: string): string {
  return `http://${name}:2380`;
}

function nameOf([url]: readonly string[]): string {
  return new URL(url ?? "").hostname;
}
