/**
 * The router of a `NearStore`: reads and watches of copied keys go to the copy, and all else to the
 * members.
 */
import { LIMITS } from "../../base/limits.ts";
import { readsUsage } from "../../wire/quota-keys.ts";
import type { CallOptions, Caller, WatchHandle, WatchListener } from "../../transport/caller.ts";
import type { SessionMark } from "../client/data/consistency.ts";
import { isOutage } from "../../transport/signals.ts";
import type { KeyRange } from "../../base/key-value.ts";
import type {
  LinkResponseOf,
  LinkMethod,
  LinkRequest,
  LinkRequestOf,
  WatchCreate,
} from "../../wire/link.ts";
import type { LocalCopy } from "./local-copy.ts";

export class NearCaller implements Caller {
  readonly #members: Caller;
  readonly #copies: readonly LocalCopy[];
  readonly #session: Pick<SessionMark, "revision">;

  constructor(
    members: Caller,
    copies: readonly LocalCopy[],
    session: Pick<SessionMark, "revision">,
  ) {
    this.#members = members;
    this.#copies = copies;
    this.#session = session;
  }

  get timeoutMilliseconds(): number {
    return this.#members.timeoutMilliseconds ?? LIMITS.clientTimeoutMilliseconds;
  }

  get inTurn(): Caller["inTurn"] {
    return this.#members.inTurn;
  }

  get closed(): boolean {
    return this.#members.closed === true;
  }

  async call<Method extends LinkMethod>(
    request: LinkRequestOf<Method>,
    options: CallOptions = {},
  ): Promise<LinkResponseOf<Method>> {
    const asked = request as LinkRequest;
    if (asked.method !== "range") return this.#members.call(request, options);
    const copy = this.#copyOf(asked.op);
    if (copy === undefined) return this.#members.call(request, options);
    return this.#read(copy, asked, options) as Promise<unknown> as Promise<LinkResponseOf<Method>>;
  }

  async #read(
    copy: LocalCopy,
    request: LinkRequestOf<"range">,
    options: CallOptions,
  ): Promise<LinkResponseOf<"range">> {
    const begun = performance.now();
    const response = await copy.range(request, options);
    if (response !== undefined) return response;
    const timeoutMilliseconds = options.timeoutMilliseconds ?? this.timeoutMilliseconds;
    const left = Math.max(1, timeoutMilliseconds - (performance.now() - begun));
    try {
      return await this.#members.call(request, { ...options, timeoutMilliseconds: left });
    } catch (error) {
      const old = isOutage(error) ? await copy.rangeOffline(request) : undefined;
      if (old === undefined) throw error;
      return old;
    }
  }

  async watch(
    create: WatchCreate,
    listener: WatchListener,
    traceparent?: string,
  ): Promise<WatchHandle> {
    if (create.call !== undefined) return this.#members.watch(create, listener, traceparent);
    const handle = this.#copyOf(create)?.watch(create, listener, this.#session.revision);
    return handle ?? this.#members.watch(create, listener, traceparent);
  }

  /** Closes the copies. The connection belongs to the original store. */
  close(): void {
    for (const copy of this.#copies) copy.close();
  }

  #copyOf(range: KeyRange): LocalCopy | undefined {
    // After a close or a change of user, the copies must not serve the former user's data.
    if (this.closed || readsUsage(range)) return undefined;
    return this.#copies.find((copy) => copy.covers(range));
  }
}
