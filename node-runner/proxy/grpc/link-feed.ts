/**
 * One watch stream on a link, from its dial until it breaks or is closed. It matches responses to
 * their watches, and reports nothing once it is closed.
 */
import type { Header } from "../../../shared/peer/services.ts";
import type { WatchHandle } from "../../../shared/transport/caller.ts";
import { PROMPT_PROGRESS_ID, type LinkWatchResponse } from "../../../shared/wire/link.ts";
import type { Link } from "./links.ts";
import type { ProxiedWatch } from "./proxied-watch.ts";

/** The watch id of a response to a progress request, and of a refused create. */
export const NO_WATCH = -1n;

export interface FeedListener {
  response(watch: ProxiedWatch, response: LinkWatchResponse, header: Header): void;
  /** These watches have got all their events up to the header's revision. */
  progress(watches: Iterable<ProxiedWatch>, header: Header, cause: "request" | "write"): void;
  broke(error: unknown): void;
}

export interface FeedOptions {
  readonly link: Link;
  readonly listener: FeedListener;
  /** The store is known to be compacted up to this revision. */
  readonly compactRevision: number;
  readonly traceparent: string | undefined;
}

export class LinkFeed {
  readonly #options: FeedOptions;
  /** Resolves once the stream is open, or to undefined if it can't be. The first watch opens it. */
  #handle: Promise<WatchHandle | undefined> | undefined;
  /** The watches without a created response, in the order of those responses. A refusal has no id. */
  readonly #creating: ProxiedWatch[] = [];
  /** The watches that the member has created and not yet canceled, by their id on the link. */
  readonly #created = new Map<bigint, ProxiedWatch>();
  /** A relay confirms a watch with `afterKey` late. Later requests wait for that, or they would overtake it. */
  #resuming: { readonly watch: ProxiedWatch; readonly waiting: (() => void)[] } | undefined;
  #isClosed = false;

  constructor(options: FeedOptions) {
    this.#options = options;
  }

  add(watch: ProxiedWatch): void {
    this.#inTurn(() => this.#create(watch));
  }

  cancel({ linkId }: ProxiedWatch): void {
    this.#inTurn(() => this.#whenOpen((handle) => handle.cancel?.(linkId)));
  }

  requestProgress(): void {
    this.#inTurn(() => this.#whenOpen((handle) => handle.progress?.()));
  }

  close(): void {
    this.#isClosed = true;
    this.#whenOpen((handle) => handle.close());
  }

  #inTurn(request: () => void): void {
    if (this.#resuming === undefined) request();
    else this.#resuming.waiting.push(request);
  }

  #create(watch: ProxiedWatch): void {
    const { link, compactRevision, traceparent } = this.#options;
    const create = watch.begin(compactRevision);
    if (create.afterKey !== undefined) this.#resuming = { watch, waiting: [] };
    this.#creating.push(watch);
    if (this.#handle !== undefined) return this.#whenOpen((handle) => handle.create?.(create));
    const response = (received: LinkWatchResponse): void => this.#receive(received);
    const end = (error: unknown): undefined => {
      if (!this.#isClosed) this.#options.listener.broke(error);
    };
    this.#handle = link.caller.watch(create, { response, end }, traceparent).catch(end);
  }

  #whenOpen(send: (handle: WatchHandle) => void): void {
    void this.#handle?.then((handle) => handle && send(handle));
  }

  #receive(response: LinkWatchResponse): void {
    if (this.#isClosed) return;
    const { link, listener } = this.#options;
    const { watchId, created, canceled } = response;
    const header = link.headerOf(response.header);
    if (!created && (watchId === NO_WATCH || watchId === PROMPT_PROGRESS_ID)) {
      const cause = watchId === NO_WATCH ? "request" : "write";
      return listener.progress(this.#created.values(), header, cause);
    }
    const watch = created ? this.#creating.shift() : this.#created.get(watchId);
    if (watch === undefined) return;
    if (canceled) this.#created.delete(watch.linkId);
    else if (created) this.#created.set(watch.linkId, watch);
    listener.response(watch, response, header);
    if (watch !== this.#resuming?.watch || this.#isClosed) return;
    const { waiting } = this.#resuming;
    this.#resuming = undefined;
    for (const request of waiting) this.#inTurn(request);
  }
}
