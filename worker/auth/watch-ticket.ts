/**
 * Watch tickets: signed URLs for a browser's EventSource, which can't send an Authorization header.
 * `POST /watch` with a token returns one.
 *
 *   /watch?prefix=chat/&ticket=<opens>.<ends>.<caller>.<signature>
 *
 *   opens      the last time at which the ticket opens a watch, in seconds since 1970
 *   ends       the time at which that watch is closed at the latest
 *   caller     a hash of the caller's name, for rate limiting; then a named store's generation, unless 1
 *   signature  HMAC-SHA-256 with the edge's secret, over everything before it
 *
 * A ticket is valid for exactly that watch. URLs end up in logs and histories, so it opens nothing
 * after a minute. But an EventSource reconnects to the same URL, with the last event's id in a
 * header. So the event ids of such a watch end with a second signature, which never appears in a
 * URL. With it the watch can resume until the original token expires.
 */
import { utf8 } from "../../shared/base/bytes.ts";
import { routedPath } from "../http/base-path.ts";
import { HttpError } from "../http/problem.ts";
import { invalidToken } from "./grant.ts";
import type { Grant } from "./grant.ts";
import { SECRET_BYTES_MIN } from "./jwt-keys.ts";
import { sameSecret } from "./same-secret.ts";
import { Signer } from "./signer.ts";

/**
 * A watch ticket can open a watch for this long, so a URL that appears in a log is soon
 * worthless. The watch ends when the token that requested the ticket expires, or after a day.
 */
export const EDGE_TICKET_SECONDS = 60;
export const EDGE_TICKETED_SECONDS_MAX = 24 * 60 * 60;

/** The ticket must be the last parameter. The signature covers what precedes it. */
const TICKETED = /^(.*)&ticket=(((\d{1,12})\.(\d{1,12})\.([\w-]+))\.([\w-]+))$/s;

/** A parsed ticket with a valid signature. */
interface Ticket {
  readonly ticket: string;
  readonly opens: number;
  readonly ends: number;
  readonly caller: string;
  /** The generation of the named store for which it was issued; 1 for the default store. */
  readonly generation: number;
  /** The signer whose secret signed the ticket. */
  readonly signer: Signer;
}

/** The named store for which tickets are valid. */
export interface TicketScope {
  readonly name: string;
  /** Looks up the current generation, which costs a call. */
  generation(): Promise<number>;
}

const CALLER_LENGTH = 11;

export class WatchTickets {
  /** All of them verify, and the first one signs. */
  readonly #signers: readonly Signer[];

  readonly #scope: TicketScope | undefined;

  /** `secrets` are the edge's secret and, during a rotation, the previous or next one. */
  constructor(secrets: readonly (string | undefined)[], scope?: TicketScope) {
    this.#scope = scope;
    const long = secrets.map((secret) => utf8(secret ?? ""));
    // A ticket lets its holder guess the secret offline, so short secrets sign nothing.
    this.#signers = long
      .filter(({ length }) => length >= SECRET_BYTES_MIN)
      .map((secret) => new Signer(secret));
  }

  /** Returns `query` with a ticket for the watch that it describes. */
  async issue(query: string, grant: Grant, nowMilliseconds: number): Promise<string> {
    const [signer] = this.#signers;
    if (signer === undefined) {
      const text = `tickets need a QUORATE_SECRET of at least ${SECRET_BYTES_MIN} random characters`;
      throw new HttpError(400, text);
    }
    const now = Math.floor(nowMilliseconds / 1000);
    const opens = now + EDGE_TICKET_SECONDS;
    const ends = Math.min(Math.floor(grant.expiresAt / 1000), now + EDGE_TICKETED_SECONDS_MAX);
    const caller = (await signer.sign(`caller\n${grant.caller}`)).slice(0, CALLER_LENGTH);
    const generation = (await this.#scope?.generation()) ?? 1;
    const terms = `${opens}.${ends}.${caller}${generation === 1 ? "" : generation}`;
    const signed = this.#signedText(generation, query, terms);
    return `${query}&ticket=${terms}.${await signer.sign(signed)}`;
  }

  /** Returns what the request's ticket allows, or undefined if it has none. Throws 401. */
  async grantOf(request: Request, nowMilliseconds: number): Promise<Grant | undefined> {
    // Only GET /watch over SSE takes tickets: the signed query fully describes it, and WebSockets
    // can send a token.
    if (!request.url.includes("&ticket=")) return undefined;
    const isWatch = request.method === "GET" && /^\/watch\/?$/.test(routedPath(request));
    if (!isWatch || request.headers.has("upgrade")) return undefined;
    const verified = await this.#verifiedTicket(request);
    if (verified === undefined) return undefined;
    const expiresAt = verified.ends * 1000;
    const mayOpen =
      nowMilliseconds < verified.opens * 1000 || (await isResuming(request, verified));
    if (!mayOpen || nowMilliseconds >= expiresAt) {
      throw invalidToken("the ticket has expired: get a new one with POST /watch");
    }
    // This check is the last one, so that a made-up or expired ticket costs no call.
    if (verified.generation !== ((await this.#scope?.generation()) ?? 1)) throw invalidTicket();
    const nothing = { admin: false, write: [], tenant: undefined };
    return {
      ...nothing,
      caller: `ticket ${verified.caller}`,
      read: [new Uint8Array(0)],
      expiresAt,
    };
  }

  /**
   * Returns the suffix of event ids that lets the watch resume. It is empty for a watch without a
   * ticket.
   */
  async idSuffixOf(request: Request): Promise<string> {
    const verified = await this.#verifiedTicket(request);
    return verified === undefined ? "" : `.${await idProofOf(verified)}`;
  }

  #signedText(generation: number, query: string, terms: string): string {
    const store = this.#scope === undefined ? "" : ` ${this.#scope.name} ${generation}`;
    return `watch${store}\n${query}\n${terms}`;
  }

  async #verifiedTicket({ url }: Request): Promise<Ticket | undefined> {
    const found = TICKETED.exec(new URL(url).search.slice(1));
    if (found === null) return undefined;
    const [, query = "", ticket = "", terms = "", opens, ends, caller = "", signature = ""] = found;
    const generation = Number(caller.slice(CALLER_LENGTH) || 1);
    const signed = this.#signedText(generation, query, terms);
    for (const signer of this.#signers) {
      if (!sameSecret(signature, await signer.sign(signed))) continue;
      return { ticket, opens: Number(opens), ends: Number(ends), caller, generation, signer };
    }
    throw invalidTicket();
  }
}

function invalidTicket(): HttpError {
  return invalidToken("the ticket is not valid for this watch: get one with POST /watch");
}

function idProofOf({ ticket, signer }: Ticket): Promise<string> {
  return signer.sign(`goes on\n${ticket}`);
}

async function isResuming({ headers }: Request, verified: Ticket): Promise<boolean> {
  const id = headers.get("last-event-id") ?? "";
  return sameSecret(id.slice(id.lastIndexOf(".") + 1), await idProofOf(verified));
}
