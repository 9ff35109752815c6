/**
 * Spreads the TLS dials of one process over iterations of its event loop. Each takes milliseconds of CPU. If thousands
 * of clients dialled in one iteration, as after a member's restart, every handshake would time out before its second
 * step, and they would all dial again without end.
 *
 * A client gets its WebSocket at once, and only the TLS connection below it waits. So a socket that is closed before
 * its turn, such as a probe that has become unnecessary, leaves the queue and costs no dial. The client's connect
 * timeout starts with the turn (`handshakes.ts`), because another socket would only wait in the same queue.
 */
import { Agent, type RequestOptions } from "node:https";
import type { Duplex } from "node:stream";
import type { SocketLike } from "../../shared/transport/platform.ts";
import { openLinkSocket } from "./link-socket.ts";

const DIALS_PER_ITERATION = 16;
/** An app's tests may replace the global later. */
const { setImmediate } = globalThis;

/** Each function gives a waiting socket its turn. There are none unless this iteration has had all its dials. */
const waiting = new Set<() => void>();
/** The dials of this iteration. While there are any, `nextIteration` is scheduled. */
let dials = 0;

/** Connects one socket when its turn has come. */
class WaitingAgent extends Agent {
  readonly #turn: Promise<void>;

  constructor(turn: Promise<void>) {
    super();
    this.#turn = turn;
  }

  override createConnection(
    options: RequestOptions,
    created: (error: Error | null, stream?: Duplex) => void,
  ): undefined {
    this.#turn
      .then(() => super.createConnection(options) as Duplex)
      .then((stream) => created(null, stream), created);
  }
}

export function openPacedSocket(url: string): SocketLike {
  if (!url.startsWith("wss:")) return openLinkSocket(url);
  if (dials < DIALS_PER_ITERATION) {
    countDial();
    return openLinkSocket(url);
  }
  const { promise: turn, resolve: admit } = Promise.withResolvers<void>();
  const socket = openLinkSocket(url, { agent: new WaitingAgent(turn) });
  waiting.add(admit);
  socket.addEventListener("close", () => waiting.delete(admit));
  return Object.assign(socket, { turn });
}

function countDial(): void {
  if (dials === 0) setImmediate(nextIteration);
  dials += 1;
}

function nextIteration(): void {
  dials = 0;
  for (const admit of waiting) {
    if (dials === DIALS_PER_ITERATION) return;
    waiting.delete(admit);
    countDial();
    admit();
  }
}
