/**
 * The ring of the members that the settings list, usually as `QUORATE_PEERS`. The list says nothing
 * about distance, so an isolate's first call waits for a race of handshakes. That finds the nearest
 * member, skips a silent one, and replaces the handshake that a first write needs anyway.
 * A get leaves beside the race (`hedge-read.ts`).
 */
import { pollWhile } from "../../../shared/base/time/poll.ts";
import { runtimeTimer } from "../../../shared/base/time/timers.ts";
import type { Schedule } from "../../../shared/base/time/timers.ts";
import type { Aborter } from "../../../shared/transport/aborter.ts";
import { MemberCaller, type ClientConfig } from "./member-caller.ts";
import type { Member } from "./members.ts";
import { NearestRing, PROBE_MILLISECONDS, type ProbeKind } from "./nearest-ring.ts";

/** Probes are subrequests, of which a request on the free plan has 50. So a short one runs one race at most. */
const RACES_APART_MILLISECONDS = 5000;
/** How often other requests poll for the first race's result. */
const POLL_MILLISECONDS = 5;
/** They give up this long after its start, since its request may have been canceled. */
const POLLING_MILLISECONDS = 1000;

export class ListedRing extends NearestRing {
  readonly #client: MemberCaller;
  readonly #schedule: Schedule;
  /** When the latest race began; undefined before the first. */
  #racedAt: number | undefined;
  #hasFinishedRace = false;

  /** The ring starts at the first member, and stays there unless another is clearly nearer. */
  constructor(
    members: readonly Member[],
    config: Omit<ClientConfig, "members">,
    schedule: Schedule = runtimeTimer,
  ) {
    super(schedule);
    this.#schedule = schedule;
    this.#client = new MemberCaller({ ...config, members: this });
    this.setMembers(members);
  }

  locate(timeoutMilliseconds: number): Promise<void> | undefined {
    if (this.count < 2) return undefined;
    const waitMax = timeoutMilliseconds / 2;
    if (this.#racedAt === undefined) return this.#runFirstRace(waitMax);
    const age = Math.abs(Date.now() - this.#racedAt);
    if (!this.#hasFinishedRace && age < POLLING_MILLISECONDS) {
      return this.#pollFirstRace(Math.min(waitMax, POLLING_MILLISECONDS - age));
    }
    if (age >= RACES_APART_MILLISECONDS) this.seekNearest();
    return undefined;
  }

  protected override async race(): Promise<void> {
    this.#racedAt = Date.now();
    await super.race();
    this.#hasFinishedRace = true;
  }

  protected async probe(member: Member, aborter: Aborter, kind: ProbeKind): Promise<void> {
    const how = { timeoutMilliseconds: PROBE_MILLISECONDS, aborter, requireLeader: false };
    if (kind === "responds") return this.#client.handshake(member, how);
    const { response } = await this.#client.send(member, { method: "status" }, how);
    if (response.leader === 0n || response.isLearner) throw new Error(`${member.name} can't serve`);
  }

  #runFirstRace(milliseconds: number): Promise<void> {
    return new Promise((resolve) => {
      const cancel = this.#schedule(Math.min(milliseconds, PROBE_MILLISECONDS), resolve);
      void this.race().then(cancel).then(resolve);
    });
  }

  async #pollFirstRace(milliseconds: number): Promise<void> {
    const poll = { intervalMilliseconds: POLL_MILLISECONDS, schedule: this.#schedule };
    await pollWhile((waited) => waited < milliseconds && !this.#hasFinishedRace, poll);
  }
}
