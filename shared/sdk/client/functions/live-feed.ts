/** Follows a live function's outcomes, as the only entry of a `LiveRange`. */
import { RpcError } from "../../../api/errors.ts";
import { equalBytes, textOf, utf8 } from "../../../base/bytes.ts";
import type { Bytes } from "../../../base/bytes.ts";
import type { LinkRequestOf } from "../../../wire/link.ts";
import { isLiveRefusal } from "../../../api/live-refusal.ts";
import { KeySpace } from "../data/keys.ts";
import { rangeOp } from "../data/operations.ts";
import { fixedWindow } from "../live/live-query.ts";
import { joinViews } from "../live/view-group.ts";
import type { ViewMember } from "../live/view-group.ts";
import type { FedQuery, Feed, FeedParts } from "../live/window-feed.ts";
import { Entry, bytes } from "../data/values.ts";
import { Watch } from "../store/watch.ts";
import { targetOf } from "./client.ts";
import { encodeArguments } from "./encode-arguments.ts";
import { encodeError } from "./outcome.ts";

/** The key of the entry. */
export const OUTCOME = "outcome";

const NOT_SERVED =
  "this server has no live functions: connect to an edge of release 0.3.0 or later, or pass { functions } to the test cluster";

/** Returns what a `LiveRange` needs to follow a call. `method` is a method of `functionsOf`. */
export function queryOfCall(method: unknown, args: readonly unknown[]): FedQuery<Bytes> {
  const { store, name } = targetOf(method);
  const encoded = encodeArguments(args);
  return {
    store: store.as(bytes),
    name: `function ${JSON.stringify(name)} ${textOf(encoded)}`,
    openFeed: (parts) => new OutcomeFeed(parts, { method: "run", name, args: encoded }),
  };
}

class OutcomeFeed implements Feed {
  readonly isGrouped: boolean;
  readonly #parts: FeedParts<Bytes>;
  readonly #call: LinkRequestOf<"run">;
  /** Undefined while the other views don't wait for this one. */
  #member: ViewMember | undefined;
  #watch: Watch<Bytes> | undefined;
  /** The revision of the last response. */
  #revision = 0;
  #shownOutcome: Bytes | undefined;

  constructor(parts: FeedParts<Bytes>, call: LinkRequestOf<"run">) {
    this.#parts = parts;
    this.#call = call;
    this.isGrouped = this.#join().isGrouped;
  }

  leave(): void {
    this.#member?.leave();
    this.#member = undefined;
  }

  async follow(): Promise<void> {
    const { store, options } = this.#parts;
    const watchOptions = { ...store.defaults, signal: options.signal };
    const { key, rangeEnd } = rangeOp(store.view, "any", {});
    const watched = { key, rangeEnd, call: this.#call };
    const watch = new Watch(store.scope.core, store.view, watched, watchOptions);
    this.#watch = watch;
    try {
      await Promise.all([watch.ready, this.#stageAll(watch)]);
    } catch (error) {
      const { status } = error as RpcError;
      if (isLiveRefusal(error as RpcError))
        throw new RpcError("unimplemented", NOT_SERVED, { code: "unsupported" });
      // These are retried without end. Meanwhile the app must not take the last outcome for current.
      if (status === "deadlineExceeded" || status === "resourceExhausted") {
        this.leave();
        this.#show(encodeError(error), this.#revision);
      }
      throw error;
    } finally {
      watch.close();
    }
  }

  async #stageAll(watch: Watch<Bytes>): Promise<void> {
    for await (const { header, events, canceled } of watch.responses()) {
      if (this.#parts.options.signal.aborted) return;
      if (canceled) continue;
      const { revision } = header;
      const isRestored = revision < this.#revision;
      this.#revision = revision;
      // The watch and the group count the former store's revisions, so the feed starts over.
      if (isRestored) return this.leave();
      const outcome = events[0]?.kv.value;
      if (outcome === undefined) this.#join().reached(revision);
      else this.#join().stage(revision, () => this.#show(outcome, revision));
    }
  }

  #join(): ViewMember {
    this.#member ??= joinViews(this.#parts.store, () => this.#watch?.progress());
    return this.#member;
  }

  #show(outcome: Bytes, revision: number): void {
    // A stream sends an unchanged outcome as an empty one, except as its first.
    if (outcome.length === 0) return;
    if (this.#shownOutcome !== undefined && equalBytes(outcome, this.#shownOutcome)) return;
    this.#shownOutcome = outcome;
    const { store, shown } = this.#parts;
    store.scope.core.session.saw(revision);
    const revisions = { createRevision: revision, modRevision: revision, version: 1 };
    const kv = { key: utf8(OUTCOME), value: outcome, ...revisions, lease: 0n };
    const entries = new Map([[OUTCOME, new Entry(kv, new KeySpace(), bytes)]]);
    shown.replace(fixedWindow(entries, { revision, more: false }), true);
  }
}
