/**
 * The limits per caller at a member: written bytes per second, leases, watches, and a fair share of
 * the writes in flight. A caller is a user without the role root. Reads, revocations and small deletes
 * are never refused here, so a caller that is over a limit can get below it again.
 *
 * Leases are counted in the store, so that limit holds for the cluster. It also applies to an edge's
 * tenants, as does the share of the writes in flight. The other counts protect this member's memory
 * and time, and are its own.
 */
import { RpcError } from "../../../api/errors.ts";
import { Tally } from "../../../base/fair-share.ts";
import { TokenBuckets } from "../../../base/token-buckets.ts";
import { type LeaseHolder, tenantTag } from "../../../lease/lease-layout.ts";
import type { Author, Command } from "../../../wire/command.ts";
import { type Budgets, NODE_BUDGETS } from "../../budgets.ts";
import type { Host } from "../../host.ts";
import type { StateMachine } from "../../state/state-machine.ts";
import { PUT_OVERHEAD_BYTES, requestBytes } from "../kv/request-size.ts";
import { tooManyLeases, tooManyWatches, writesTooFast, writtenBytes } from "./named-limits.ts";
import type { CallerLimitsConfig, NamedLimit } from "./named-limits.ts";
import { callerTag } from "../../../wire/caller-tag.ts";

/** So few bytes in flight burden nobody. A larger transaction may be refused even if it only deletes. */
const MODEST_BYTES = 64 * 1024;

export class CallerLimits {
  readonly #host: Pick<Host, "now">;
  readonly #state: StateMachine;
  readonly #config: CallerLimitsConfig;
  readonly #edgeTag: number | undefined;
  readonly #writeRates: TokenBuckets | undefined;
  readonly #bytesInFlight = new Tally<number>();
  readonly #bytesInFlightMax: number;
  readonly #grantsInFlight = new Tally<number>();
  readonly #watches = new Tally<string>();

  constructor(
    host: Pick<Host, "now">,
    state: StateMachine,
    config: CallerLimitsConfig,
    budgets: Budgets = NODE_BUDGETS,
  ) {
    this.#bytesInFlightMax = budgets.uncommittedBytes;
    this.#host = host;
    this.#state = state;
    this.#config = config;
    this.#edgeTag = config.edgeUser === undefined ? undefined : callerTag("user", config.edgeUser);
    const rate = config.writeBytesPerSecond;
    this.#writeRates = rate && new TokenBuckets(rate.max);
  }

  /**
   * Accounts for a write of the user or tenant with this tag, or throws. The returned function must
   * be called once the write is over.
   */
  beginWrite(command: Command, caller: number, isUser: boolean): () => void {
    const written = writtenBytes(command);
    const size = command.kind === "txn" ? requestBytes(command) : 0;
    const bytes = Math.max(written, size, PUT_OVERHEAD_BYTES);
    const mayBeRefused = written > 0 || size > MODEST_BYTES;
    if (mayBeRefused && !this.#bytesInFlight.hasShare(caller, this.#bytesInFlightMax)) {
      const text = "this caller has its share of the writes in flight: wait for their responses";
      throw new RpcError("resourceExhausted", text, { code: "requestTooManyRequests" });
    }
    const hasRate = isUser && caller !== this.#edgeTag;
    const rates = hasRate && written > 0 ? this.#writeRates : undefined;
    if (rates?.take(String(caller), this.#host.now(), written) === false) {
      throw writesTooFast(this.#config.writeBytesPerSecond as NamedLimit);
    }
    this.#bytesInFlight.add(caller, bytes);
    return () => this.#bytesInFlight.add(caller, -bytes);
  }

  /** Runs a grant, unless its user, or the tenant that a chosen id names, has reached the limit. */
  async withinLeases<Result>(
    { id, isChosen }: { readonly id: bigint; readonly isChosen: boolean },
    author: Author | undefined,
    grant: () => Promise<Result>,
  ): Promise<Result> {
    const limit = this.#config.leases;
    const holder = limit && this.#leaseHolder(isChosen ? tenantTag(id) : 0, author);
    const { lessor } = this.#state;
    // The retry of a grant that was applied must get its response.
    if (limit === undefined || holder === undefined || lessor.lookup(id) !== undefined) {
      return grant();
    }
    if (lessor.counts.count(holder) + this.#grantsInFlight.of(holder.tag) >= limit.max) {
      throw tooManyLeases(limit);
    }
    this.#grantsInFlight.add(holder.tag, 1);
    try {
      return await grant();
    } finally {
      this.#grantsInFlight.add(holder.tag, -1);
    }
  }

  #leaseHolder(tenant: number, author: Author | undefined): LeaseHolder | undefined {
    const user = this.#state.userTag(author);
    if (user !== undefined) return { kind: "user", tag: user };
    return tenant > 0 ? { kind: "tenant", tag: tenant } : undefined;
  }

  /** Returns why the user can't have another watch, or undefined if it can. */
  watchRefusal(user: string | undefined, memberMax: number): string | undefined {
    if (user === undefined || !this.#isLimited(user)) return undefined;
    const limit = user === this.#config.edgeUser ? undefined : this.#config.watches;
    if (limit !== undefined && this.#watches.of(user) >= limit.max) {
      return tooManyWatches(limit).message;
    }
    if (this.#watches.hasShare(user, memberMax)) return undefined;
    return "too many watches: this user has its share of the member's: cancel those that are no longer needed";
  }

  /** Counts a watch that begins (1) or ends (-1). */
  watchesChanged(user: string | undefined, change: 1 | -1): void {
    if (user !== undefined) this.#watches.add(user, change);
  }

  #isLimited(user: string): boolean {
    return this.#state.users.rootRefusal({ user, revision: 0 }) !== undefined;
  }
}
