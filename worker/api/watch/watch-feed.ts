/**
 * Turns a watch into messages for HTTP readers, independent of their carrier. An `id` is
 * "<revision>.<position>", where the position counts that revision's matching events, so that a
 * reader can resume in the middle of one. In a named store it begins with "<cluster id in hex>-",
 * and no other store resumes from it.
 *
 * The events are `ready` (nothing is missed from here on), `put`, `delete`, `compacted` (reload the
 * state; the feed continues from the oldest remaining revision) and `error` (a problem document;
 * nothing follows).
 */
import { RpcError } from "../../../shared/api/errors.ts";
import type { Bytes } from "../../../shared/base/bytes.ts";
import { within } from "../../../shared/base/time/timers.ts";
import { CompactedError } from "../../../shared/sdk/client/store/watch.ts";
import type { Watch, WatchEvent } from "../../../shared/sdk/client/store/watch.ts";
import { checkExpiry } from "../../auth/grant.ts";
import type { Grant } from "../../auth/grant.ts";
import { jsonBytes } from "../../http/encoding.ts";
import type { Encoding } from "../../http/encoding.ts";
import { entryJson } from "../../http/entry-json.ts";
import { HttpError, problemOf } from "../../http/problem.ts";
import type { StoreAccess } from "../../upstream/named-stores/store-access.ts";

/** A reader's position in the history. */
export interface Position {
  readonly revision: number;
  /** Matching events of that revision that were delivered. */
  readonly delivered: number;
  /** The named store whose history it is. */
  readonly storeId?: string | undefined;
}

export function formatPosition({ revision, delivered, storeId }: Position): string {
  return `${storeId === undefined ? "" : `${storeId}-`}${revision}.${delivered}`;
}

/** Parses an event id. A suffix after the position belongs to a ticket (`auth/watch-ticket.ts`). */
export function positionOf(text: string): Position {
  const match = /^(?:([\da-f]{1,16})-)?(\d{1,16})\.(\d{1,9})(?:\.[\w-]+)?$/.exec(text);
  if (match === null || Number(match[2]) < 1) {
    throw new HttpError(400, "Last-Event-ID is <revision>.<position>, as this edge sends them");
  }
  return { revision: Number(match[2]), delivered: Number(match[3]), storeId: match[1] };
}

export interface Message {
  readonly event: "ready" | "put" | "delete" | "compacted" | "error";
  readonly data: object;
  readonly id?: string;
  /** The change behind a put or delete, for carriers that need no JSON. */
  readonly change?: WatchEvent<Bytes>;
}

/** Returns the last message of a feed that ends with this error. */
export function errorMessage(error: unknown): Message {
  return { event: "error", data: problemOf(error) };
}

export interface FeedOptions {
  readonly encoding: Encoding;
  readonly start: Position | undefined;
  /** The reader's grant; the feed ends when it expires. */
  readonly grant: Grant | undefined;
  /** Undefined for the default store. */
  readonly store?: Pick<StoreAccess, "id"> | undefined;
  /** Called for each event that leaves the watch's buffer. */
  readonly taken?: (event: WatchEvent<Bytes>) => void;
}

export class WatchFeed {
  readonly #open: (from: number | undefined) => Watch<Bytes>;
  readonly #encoding: Encoding;
  readonly #grant: Grant | undefined;
  readonly #taken: FeedOptions["taken"];
  readonly #store: FeedOptions["store"];
  /** The store that the reader's last event came from. */
  readonly #resumedStore: string | undefined;
  #watch: Watch<Bytes>;
  #events: AsyncIterator<WatchEvent<Bytes>>;
  #revision: number;
  #delivered: number;
  /** The events of `#revision` that an earlier feed has delivered, and that are skipped. */
  #skip: number;
  #opening: Message | undefined;

  /** `open` watches from a revision, or from now on. */
  constructor(open: (from: number | undefined) => Watch<Bytes>, options: FeedOptions) {
    const { start } = options;
    this.#open = open;
    this.#watch = open(start?.revision);
    this.#events = this.#watch[Symbol.asyncIterator]();
    this.#encoding = options.encoding;
    this.#grant = options.grant;
    this.#taken = options.taken;
    this.#store = options.store;
    this.#resumedStore = start?.storeId;
    this.#revision = start?.revision ?? 0;
    this.#skip = start?.delivered ?? 0;
    this.#delivered = this.#skip;
  }

  /**
   * Waits until a member has created the watch. A failure until then is an error response, not an
   * event. `problems` returns what is known to be wrong with the members.
   */
  async begin(timeoutMilliseconds: number, problems?: () => readonly string[]): Promise<void> {
    const late = (): Error => {
      const advice = problems?.().join("; ") || "try again";
      return new RpcError("unavailable", `no member created the watch in time: ${advice}`, {
        code: "unreachable",
      });
    };
    try {
      const revision = await within(this.#watch.ready, { milliseconds: timeoutMilliseconds }, late);
      if (this.#revision === 0) this.#revision = revision;
      const data = { revision: this.#revision };
      this.#opening = { event: "ready", data, id: this.#position };
    } catch (error) {
      if (!(error instanceof CompactedError)) throw error;
    }
    if (this.#resumedStore === undefined || this.#resumedStore === this.#store?.id) return;
    const remedy = "read the keys again, and watch without it";
    const text = `the event id is from another store, or from a deleted one: ${remedy}`;
    throw new RpcError("failedPrecondition", text, { code: "clusterIdMismatch" });
  }

  close(): void {
    this.#watch.close();
  }

  /** Where the feed is; undefined before `begin`, or when its start was compacted. */
  get id(): string | undefined {
    return this.#revision === 0 ? undefined : this.#position;
  }

  get #position(): string {
    const storeId = this.#store?.id;
    return formatPosition({ revision: this.#revision, delivered: this.#delivered, storeId });
  }

  /** The next message; undefined once the feed was closed. */
  async next(): Promise<Message | undefined> {
    if (this.#opening !== undefined) {
      const opening = this.#opening;
      this.#opening = undefined;
      return opening;
    }
    try {
      for (;;) {
        const next = await this.#events.next();
        if (next.done === true) return undefined;
        this.#taken?.(next.value);
        if (this.#grant !== undefined) checkExpiry(this.#grant, Date.now());
        const message = this.#messageOf(next.value);
        if (message !== undefined) return message;
      }
    } catch (error) {
      if (error instanceof CompactedError) return this.#compacted(error.compactRevision);
      return errorMessage(error);
    }
  }

  #messageOf(event: WatchEvent<Bytes>): Message | undefined {
    if (event.revision !== this.#revision) {
      this.#revision = event.revision;
      this.#delivered = 0;
      this.#skip = 0;
    }
    if (this.#skip > 0) {
      this.#skip -= 1;
      return undefined;
    }
    this.#delivered += 1;
    const { type, revision, entry, previous } = event;
    const changed =
      type === "put"
        ? entryJson(entry, this.#encoding)
        : { ...jsonBytes("key", entry.keyBytes, this.#encoding), modRevision: revision };
    const before = previous === undefined ? {} : { previous: entryJson(previous, this.#encoding) };
    const id = this.#position;
    return { event: type, data: { revision, ...changed, ...before }, id, change: event };
  }

  /** Tells the reader that it has missed history, and continues with what remains. */
  #compacted(compactRevision: number): Message {
    this.#watch = this.#open(compactRevision);
    this.#events = this.#watch[Symbol.asyncIterator]();
    this.#revision = compactRevision;
    this.#delivered = 0;
    this.#skip = 0;
    return { event: "compacted", data: { compactRevision }, id: this.#position };
  }
}
