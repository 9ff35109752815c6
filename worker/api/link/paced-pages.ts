/**
 * Fits the pages of a socket's lists into its client's window (`client-window.ts`). A client that reads a
 * list to its end takes pages of any size, so the edge lowers their `limitBytes`.
 *
 * A list's first page never waits, because most lists are small calls, and because the link orders reads.
 * It gets half of the free room, unless a turn waits for that. Each later page waits for its turn. It reads
 * at a fixed revision, so nothing that overtakes it can change its result.
 */
import { RpcError } from "../../../shared/api/errors.ts";
import type { Bytes } from "../../../shared/base/bytes.ts";
import { LIMITS } from "../../../shared/base/limits.ts";
import { repliedCalls } from "../../../shared/peer/link/batch-parts.ts";
import type { CallFrame } from "../../../shared/transport/unary-call.ts";
import type { LinkRequestOf } from "../../../shared/wire/link.ts";
import type { ClientWindow, Turn } from "./client-window.ts";

/** The least share of the window for a first page. So many lists at once fill the window a second time. */
const FIRST_PAGE_SHARE_MIN = 1 / 64;
/** The least share for a later page. Smaller ones would cost more calls, and larger ones longer waits. */
const PAGE_SHARE_MIN = 1 / 8;

const TOO_MANY = new RpcError(
  "resourceExhausted",
  `at most ${LIMITS.linkCallsMax} pages may be in flight on a link`,
  { code: "limitExceeded" },
);
const CANCELED = new RpcError("canceled", "the call was cancelled", { code: "canceled" });

export type PageFrame = CallFrame & { readonly request: LinkRequestOf<"range"> };

export function isPage(frame: CallFrame): frame is PageFrame {
  const { request } = frame;
  return request.method === "range" && (request.op.isPage ?? isPageOfOlderClient(request));
}

/**
 * Clients of 0.2.0 to 0.4.0 don't mark their pages. They ask for the client's page size, or for less in a
 * later page without a count, as `listPage` does near its bound.
 */
function isPageOfOlderClient(request: PageFrame["request"]): boolean {
  const { limitBytes = 0, skipsCount } = request.op;
  if (limitBytes === LIMITS.clientPageBytes) return true;
  const isSmaller = limitBytes > 0 && limitBytes < LIMITS.clientPageBytes;
  return isSmaller && skipsCount === true && isLaterPage(request);
}

/** A later page has its list's revision. It begins right after a key, unless the list descends. */
function isLaterPage({ op }: PageFrame["request"]): boolean {
  if (op.revision <= 0) return false;
  return op.sortOrder === "descend" ? op.skipsCount === true : op.key.at(-1) === 0;
}

export interface PageRoute {
  /** Sends a page on its way. Its response, or its error, must then be passed to `delivered`. */
  send(frame: PageFrame): void;
  fail(frame: PageFrame, error: RpcError): void;
}

export class PacedPages {
  readonly #window: ClientWindow;
  readonly #route: PageRoute;
  /** By the calls' ids: the pages that wait for a turn, and the reserved bytes of those in flight. */
  readonly #waiting = new Map<number, Turn & { readonly frame: PageFrame }>();
  readonly #inFlight = new Map<number, number>();

  constructor(window: ClientWindow, route: PageRoute) {
    this.#window = window;
    this.#route = route;
  }

  add(frame: PageFrame): void {
    const window = this.#window;
    if (this.#count >= LIMITS.linkCallsMax) return this.#route.fail(frame, TOO_MANY);
    if (this.#waiting.has(frame.id) || this.#inFlight.has(frame.id)) {
      const text = `call ${frame.id} is already in flight`;
      return this.#route.fail(
        frame,
        new RpcError("invalidArgument", text, { code: "invalidArgument" }),
      );
    }
    if (!isLaterPage(frame.request)) return this.#sendFirst(frame);
    const neededBytes = (): number => window.bytes * Math.max(1 / this.#count, PAGE_SHARE_MIN);
    const start = (): void => {
      const bytes = neededBytes();
      this.#waiting.delete(frame.id);
      this.#send(frame, bytes, { reserves: true });
    };
    const turn = { frame, neededBytes, start };
    this.#waiting.set(frame.id, turn);
    window.enqueue(turn);
  }

  /** Fails a page that still waits. Any other call is left to its member. */
  cancel(id: number): void {
    const turn = this.#waiting.get(id);
    if (turn === undefined) return;
    this.#waiting.delete(id);
    this.#route.fail(turn.frame, CANCELED);
    this.#window.cancel(turn);
  }

  /** Takes a batch that the client has just been sent, and so counts as unread. Throws `WireError`. */
  delivered(batch: Bytes): void {
    if (this.#inFlight.size === 0) return;
    for (const id of repliedCalls(batch)) {
      const bytes = this.#inFlight.get(id);
      if (bytes === undefined) continue;
      this.#inFlight.delete(id);
      this.#window.release(bytes);
    }
  }

  get #count(): number {
    return this.#waiting.size + this.#inFlight.size;
  }

  /** Lists that overlap would always hold room, so none is reserved ahead of a waiting turn. */
  #sendFirst(frame: PageFrame): void {
    const { bytes, freeBytes, hasWaitingTurns } = this.#window;
    const leastBytes = FIRST_PAGE_SHARE_MIN * bytes;
    if (hasWaitingTurns) this.#send(frame, leastBytes, { reserves: false });
    else this.#send(frame, Math.max(freeBytes / 2, leastBytes), { reserves: true });
  }

  #send(frame: PageFrame, bytes: number, { reserves }: { readonly reserves: boolean }): void {
    const { request } = frame;
    const limitBytes = Math.min(Math.ceil(bytes), request.op.limitBytes ?? Infinity);
    const reservedBytes = reserves ? limitBytes : 0;
    this.#inFlight.set(frame.id, reservedBytes);
    this.#window.reserve(reservedBytes);
    this.#route.send({ ...frame, request: { ...request, op: { ...request.op, limitBytes } } });
  }
}
