/** How a replica or a regional relay in a Durable Object reaches the members: its feed's link, and single calls. */
import type { Schedule } from "../../shared/base/time/timers.ts";
import type { Host } from "../../shared/peer/host.ts";
import type { FollowerOptions } from "../../shared/replica/follower.ts";
import { Aborter } from "../../shared/transport/aborter.ts";
import { endpointsOf, FixedRing, type Ring } from "../../shared/transport/endpoints.ts";
import type { Endpoint } from "../../shared/transport/platform.ts";
import type { LinkMethod, LinkRequestOf } from "../../shared/wire/link.ts";
import type { LinkResponseOf, LinkWelcome } from "../../shared/wire/link.ts";
import type { ObjectTimers } from "../host/object-timers.ts";
import type { EdgeConfig } from "../upstream/edge-config.ts";
import { ListedRing } from "../upstream/members/listed-ring.ts";
import { MemberCaller, type AttemptOptions } from "../upstream/members/member-caller.ts";

type OnWelcome = (welcome: LinkWelcome) => void;

interface Attempt extends Omit<AttemptOptions, "aborter" | "signal"> {
  readonly heard: OnWelcome;
}

export class FollowerUpstream {
  /** The applied index in the last handshake. */
  appliedIndex = 0;
  /** Whether the feed's last handshake has said that the members enforce the order of writes. */
  #keepsOrder = false;
  readonly #config: EdgeConfig;
  readonly #timers: ObjectTimers;
  /** A timer that the object doesn't know of could hold its clock back unnoticed. */
  readonly #schedule: Schedule = (milliseconds, run) => this.#timers.after(milliseconds, run);

  /** It makes all single calls. Each connection of the feed has a client of its own. */
  readonly #caller: MemberCaller;

  constructor(config: EdgeConfig, timers: ObjectTimers) {
    this.#config = config;
    this.#timers = timers;
    this.#caller = this.#client();
  }

  /** Each connection of the feed tries `parent` before the members. */
  followerOptions(
    report: Host["report"],
    parent?: Endpoint,
  ): Pick<FollowerOptions, "host" | "incarnation" | "openSource" | "readApart"> & {
    keepsOrder(this: void): boolean;
  } {
    const timers = this.#timers;
    const [incarnation = 0n] = crypto.getRandomValues(new BigUint64Array(1));
    const ring = this.#memberRing();
    return {
      host: {
        now: timers.wallClock,
        isClockLate: () => timers.isLate,
        random: () => Math.random(),
        schedule: this.#schedule,
        defer: (callback) => timers.defer(callback),
        report,
      },
      incarnation,
      keepsOrder: () => this.#keepsOrder,
      openSource: (welcomed) => {
        const sources = parent ? new FixedRing([parent, ...endpointsOf(ring)]) : ring;
        const heard: OnWelcome = (welcome) => {
          this.#keepsOrder = welcome.keepsOrder === true;
          welcomed(welcome);
        };
        return this.#client(heard).openLink(sources);
      },
      readApart:
        this.#config.voters &&
        ((request, { timeoutMilliseconds, welcomed: heard }) =>
          this.attempt(request, { timeoutMilliseconds, heard, requireLeader: true })),
    };
  }

  /** Makes one attempt of a call at the current member. If that has failed, the next call goes to another. */
  async attempt<Method extends LinkMethod>(
    request: LinkRequestOf<Method>,
    attempt: Attempt,
  ): Promise<LinkResponseOf<Method>> {
    const aborter = new Aborter();
    const cancel = this.#schedule(attempt.timeoutMilliseconds, () => aborter.abort());
    try {
      return await this.#caller.attempt(request, { ...attempt, aborter });
    } finally {
      cancel();
      this.#timers.inputArrived();
    }
  }

  /** The ring of Node members starts at a random one, to spread replicas over members that are equally near. */
  #memberRing(): Ring {
    const { members, voters } = this.#config;
    const first = Math.floor(Math.random() * members.count);
    // A serverless store's voters can change, and only their own ring tracks that.
    return voters ?? new ListedRing(endpointsOf(members, first), this.#config, this.#schedule);
  }

  #client(welcomed?: OnWelcome): MemberCaller {
    const onWelcome: OnWelcome = (welcome) => {
      this.appliedIndex = welcome.appliedIndex;
      welcomed?.(welcome);
    };
    return new MemberCaller(this.#config, { schedule: this.#schedule, onWelcome });
  }
}
