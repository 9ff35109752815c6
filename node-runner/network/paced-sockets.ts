/**
 * Spreads the TLS dials of one process over iterations of its event loop. Each takes milliseconds of CPU. If thousands
 * of clients dialled in one iteration, as after a member's restart, every handshake would time out before its second
 * step, and they would all dial again without end.
 */
import type { SocketLike } from "../../shared/transport/platform.ts";
import { openLinkSocket } from "./link-socket.ts";

const DIALS_PER_ITERATION = 16;
/** An app's tests may replace the global later. */
const { setImmediate } = globalThis;

const waiting: (() => void)[] = [];
/** The dials of this iteration. While there are any, `nextIteration` is scheduled. */
let dials = 0;

export function openPacedSocket(url: string): SocketLike | Promise<SocketLike> {
  if (!url.startsWith("wss:")) return openLinkSocket(url);
  if (dials === DIALS_PER_ITERATION)
    return new Promise<void>((resolve) => waiting.push(resolve)).then(() => openLinkSocket(url));
  if (dials === 0) setImmediate(nextIteration);
  dials += 1;
  return openLinkSocket(url);
}

function nextIteration(): void {
  const admitted = waiting.splice(0, DIALS_PER_ITERATION);
  dials = admitted.length;
  if (dials > 0) setImmediate(nextIteration);
  for (const admit of admitted) admit();
}
