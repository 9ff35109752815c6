/**
 * The outflow of a long-lived response to a reader that may be slow, in every protocol. It owns the
 * reader's share of the memory budget (`http/slow-readers.ts`), the check for a stall, the keepalive's timer,
 * the token's expiry, and the release of all that. A `Carrier` only frames and sends bytes.
 */
import { whenExpired, type Grant } from "../auth/grant.ts";
import type { HttpError } from "../http/problem.ts";
import type { Reader, Readers } from "../http/slow-readers.ts";

/** Silence on a watch after which the edge sends a comment, so that proxies keep the stream open. */
const EDGE_KEEPALIVE_MILLISECONDS = 15_000;

/** What an outflow asks of its protocol. A carrier that ends closes the outflow, now or once it has drained. */
export interface Carrier {
  /** Ends the response because the reader is over its budget or has stalled. */
  tooSlow(): void;
  expired(error: HttpError): void;
  /** Is called periodically. Proxies close a connection after a minute or two of silence. */
  keepalive?(): void;
}

export class Outflow {
  /** The carrier reports here what it buffers, and what the reader has consumed. */
  readonly reader: Reader;
  readonly #stallMilliseconds: number;
  #carrier: Carrier | undefined;
  /** Undefined once it is closed, so that nothing of the response is retained. */
  #releases: (() => void)[] | undefined = [];

  constructor(readers: Readers) {
    this.reader = readers.enter(() => this.#carrier?.tooSlow());
    this.#stallMilliseconds = readers.stallMilliseconds;
  }

  get isOpen(): boolean {
    return this.#releases !== undefined;
  }

  start(carrier: Carrier, keepaliveMilliseconds: number = EDGE_KEEPALIVE_MILLISECONDS): void {
    this.#carrier = carrier;
    const tick = (): void => {
      this.reader.check();
      this.#carrier?.keepalive?.();
    };
    const timer = setInterval(tick, Math.min(keepaliveMilliseconds, this.#stallMilliseconds));
    this.onClose(() => clearInterval(timer));
  }

  /** Ends even an idle response when the grant expires. */
  expireWith(grant: Pick<Grant, "expiresAt"> | undefined): void {
    if (grant === undefined) return;
    this.onClose(whenExpired(grant, (error) => this.#carrier?.expired(error)));
  }

  /** Calls `release` when the outflow closes, or now if it has. */
  onClose(release: () => void): void {
    if (this.#releases === undefined) release();
    else this.#releases.push(release);
  }

  /** Releases the budget, the timers and the source. It is idempotent. */
  close(): void {
    const releases = this.#releases ?? [];
    this.#releases = undefined;
    this.#carrier = undefined;
    for (const release of releases) release();
    this.reader.leave();
  }
}
