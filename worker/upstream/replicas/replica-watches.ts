/**
 * Routes one request's watches to the nearest replica that covers their range. If the replica refuses
 * or is too slow, the members serve the watch.
 */
import { RpcError } from "../../../shared/api/errors.ts";
import { within } from "../../../shared/base/time/timers.ts";
import type { WatchHandle, WatchListener } from "../../../shared/transport/caller.ts";
import { FixedRing } from "../../../shared/transport/endpoints.ts";
import type { LinkCaller } from "../../../shared/transport/link-caller.ts";
import type { WatchCreate } from "../../../shared/wire/link.ts";
import type { FollowedRanges } from "./followed-ranges.ts";
import type { MemberCaller } from "../members/member-caller.ts";

export class ReplicaWatches {
  readonly #followed: FollowedRanges;
  readonly #client: MemberCaller;
  readonly #hint: string | undefined;
  /** The open links, by the replicas' names. */
  readonly #links = new Map<string, LinkCaller>();

  /** `hint` is the caller's region, if known. */
  constructor(followed: FollowedRanges, client: MemberCaller, hint: string | undefined) {
    this.#followed = followed;
    this.#client = client;
    this.#hint = hint;
  }

  /** The cluster that the replicas follow. */
  get cluster(): string {
    return this.#followed.cluster;
  }

  /** Returns undefined if the replica lacks the history for the watch or is unreachable. */
  async watch(create: WatchCreate, listener: WatchListener): Promise<WatchHandle | undefined> {
    const { platform } = this.#client.options;
    const replica = this.#followed.replicaFor(create, this.#hint);
    if (replica === undefined || this.#followed.isResting(replica.name, platform.now())) {
      return undefined;
    }
    // The request's watches share one link: a lagging reader resumes often, and each dial counts
    // against the request's subrequest limit.
    const { name } = replica;
    const link = this.#links.get(name) ?? this.#client.openLink(new FixedRing([replica]));
    this.#links.set(name, link);
    const close = (): void => {
      if (this.#links.get(name) === link) this.#links.delete(name);
      link.close();
    };
    const first = Promise.withResolvers<boolean>();
    let state: "opening" | "open" | "over" = "opening";
    const opening = link.watch(create, {
      ...listener,
      response: (response) => {
        if (state === "opening") {
          state = response.canceled ? "over" : "open";
          first.resolve(state === "open");
        }
        if (state === "open") listener.response(response);
      },
      end: (error) => {
        const wasOpen = state === "open";
        state = "over";
        first.resolve(false);
        if (!wasOpen) return;
        close();
        listener.end(error);
      },
    });
    opening.catch(first.reject);
    const late = (): RpcError =>
      new RpcError("deadlineExceeded", "the replica did not respond in time", {
        code: "unreachable",
      });
    try {
      // The timeout includes opening the link.
      if (await within(first.promise, { milliseconds: this.#followed.waitMilliseconds }, late)) {
        const handle = await opening;
        return {
          close: () => {
            state = "over";
            handle.close();
          },
        };
      }
    } catch (error) {
      this.#followed.failed(name, error, platform.now());
    }
    state = "over";
    close();
    return undefined;
  }

  close(): void {
    for (const link of this.#links.values()) link.close();
  }
}
