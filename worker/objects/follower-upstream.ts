/** How a replica or a regional relay in a Durable Object reaches the members: its feed's link, and single calls. */
import type { Host } from "../../shared/peer/host.ts";
import type { FollowerOptions } from "../../shared/replica/follower.ts";
import { Aborter } from "../../shared/sdk/client/aborter.ts";
import type { Caller } from "../../shared/sdk/client/caller.ts";
import { Endpoints, FixedRing, type Ring } from "../../shared/sdk/client/endpoints.ts";
import { LinkCaller } from "../../shared/sdk/client/link-caller.ts";
import { postCall, type PostOptions } from "../../shared/sdk/client/link-post.ts";
import type { Endpoint } from "../../shared/sdk/client/platform.ts";
import type { WriteIdentity } from "../../shared/wire/command.ts";
import { isLinkWrite } from "../../shared/wire/link.ts";
import type { LinkMethod, LinkRequest, LinkRequestOf } from "../../shared/wire/link.ts";
import type { LinkResponseOf } from "../../shared/wire/link.ts";
import type { ObjectTimers } from "../host/object-timers.ts";
import type { EdgeConfig } from "../upstream/edge-config.ts";
import type { Member } from "../upstream/members.ts";

type Attempt = Pick<
  PostOptions,
  "timeoutMilliseconds" | "requireLeader" | "traceparent" | "heard"
> & {
  readonly identity?: WriteIdentity | undefined;
  /** Returns the endpoint by which the call reaches the member, if not the member itself. */
  readonly via?: (member: Member) => Endpoint;
};

export class FollowerUpstream {
  /** The applied index in the last handshake. */
  appliedIndex = 0;
  readonly #config: EdgeConfig;
  readonly #timers: ObjectTimers;

  constructor(config: EdgeConfig, timers: ObjectTimers) {
    this.#config = config;
    this.#timers = timers;
  }

  /** Each connection of the feed tries `parent` before the members. */
  followerOptions(
    report: Host["report"],
    parent?: Endpoint,
  ): Pick<FollowerOptions, "host" | "incarnation" | "openSource" | "readApart"> {
    const timers = this.#timers;
    const [incarnation = 0n] = crypto.getRandomValues(new BigUint64Array(1));
    const ring = this.#memberRing();
    return {
      host: {
        now: timers.wallClock,
        isClockLate: () => timers.isLate,
        random: () => Math.random(),
        schedule: (milliseconds, callback) => timers.after(milliseconds, callback),
        defer: (callback) => timers.defer(callback),
        report,
      },
      incarnation,
      openSource: (welcomed) =>
        this.#openLink(parent ? new FixedRing([parent, ...membersOf(ring)]) : ring, welcomed),
      readApart:
        this.#config.voters &&
        ((request, { timeoutMilliseconds, welcomed: heard }) =>
          this.attempt(request, { timeoutMilliseconds, heard, requireLeader: true })),
    };
  }

  /** Makes one attempt of a call at the current member. If that has failed, the next call goes to another. */
  async attempt<Method extends LinkMethod>(
    request: LinkRequestOf<Method>,
    { identity, via, ...attempt }: Attempt,
  ): Promise<LinkResponseOf<Method>> {
    const { members, settings } = this.#config;
    const [member, aborter] = [members.current, new Aborter()];
    const cancel = this.#timers.after(attempt.timeoutMilliseconds, () => aborter.abort());
    const greeting = { role: "edge", token: settings.credentials } as const;
    const write = isLinkWrite(request as LinkRequest);
    const how = { ...attempt, greeting, aborter, write, heard: this.#noting(attempt.heard) };
    try {
      return await postCall(via?.(member) ?? member, { request, identity }, how);
    } catch (error) {
      const { status } = error as { status?: string };
      if (status === "unavailable" || status === "deadlineExceeded") members.leave(member, error);
      throw error;
    } finally {
      cancel();
      this.#timers.inputArrived();
    }
  }

  /** Node members are tried from a random one on, to spread the replicas' load. */
  #memberRing(): Ring {
    const { members, voters } = this.#config;
    const first = Math.floor(Math.random() * members.count);
    // A serverless store's voters can change, and only their own ring tracks that.
    return voters ?? new FixedRing(membersOf(members, first));
  }

  #openLink(ring: Ring, welcomed: PostOptions["heard"]): Caller {
    const { platform, lanes, settings } = this.#config;
    return new LinkCaller({
      endpoints: new Endpoints(ring),
      lanes,
      platform,
      role: "edge",
      token: settings.credentials,
      timeoutMilliseconds: settings.timeoutMilliseconds,
      // A timer that the object doesn't know of could hold its clock back unnoticed.
      schedule: (milliseconds, run) => this.#timers.after(milliseconds, run),
      onWelcome: this.#noting(welcomed),
    });
  }

  #noting(heard: PostOptions["heard"]): PostOptions["heard"] {
    return (welcome) => {
      this.appliedIndex = welcome.appliedIndex;
      heard(welcome);
    };
  }
}

function membersOf(ring: Ring, first = 0): Endpoint[] {
  return Array.from({ length: ring.count }, (_, offset) => ring.at(first + offset));
}
