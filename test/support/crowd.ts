/** A crowd of default clients that loses all its sockets at once, for the simulator and for real processes. */
import { setTimeout as sleep } from "node:timers/promises";
import type { Store } from "../../shared/sdk/client/index.ts";

const LEASE_SECONDS = 60;
const POLL_MILLISECONDS = 500;

export interface Resident {
  readonly store: Store<string>;
  readonly lease: { readonly signal: AbortSignal };
}

export interface CrowdFigures {
  readonly connected: number;
  /** The time from which all clients stayed connected. It is infinite if some were away at the end. */
  readonly secondsToReturn: number;
  readonly dialsPerClient: number;
  readonly leasesLost: number;
}

/** Gives each client a lease and a watch. They arrive over a third of the TTL, so that their renewals are spread. */
export async function gatherCrowd(
  size: number,
  connect: () => Store<string>,
  ttl = LEASE_SECONDS,
): Promise<Resident[]> {
  const crowd: Resident[] = [];
  while (crowd.length < size) {
    const gap = sleep((1000 * ttl) / 3 / size);
    const store = connect();
    const lease = await store.lease(ttl);
    await store.watch(`own/${crowd.length}`).ready;
    crowd.push({ store, lease });
    await gap;
  }
  return crowd;
}

/** Cuts all sockets, and observes the crowd until every lease would have expired without a renewal. */
export async function disconnectCrowd(
  crowd: readonly Resident[],
  network: { disconnect(): void; dials(): number },
): Promise<CrowdFigures> {
  const dialsBefore = network.dials();
  const began = performance.now();
  let seconds = 0;
  let connected = 0;
  let secondsToReturn = Infinity;
  network.disconnect();
  while (seconds <= LEASE_SECONDS) {
    await sleep(POLL_MILLISECONDS);
    seconds = (performance.now() - began) / 1000;
    connected = crowd.filter(({ store }) => store.connection.state === "connected").length;
    secondsToReturn = connected < crowd.length ? Infinity : Math.min(secondsToReturn, seconds);
  }
  return {
    connected,
    secondsToReturn,
    dialsPerClient: (network.dials() - dialsBefore) / crowd.length,
    leasesLost: crowd.filter(({ lease }) => lease.signal.aborted).length,
  };
}
