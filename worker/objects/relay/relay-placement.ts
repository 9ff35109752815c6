/**
 * Creates relays near their voter. Cloudflare creates an object near its first caller and never moves it, so a
 * relay that the edge called first could be a continent away.
 *
 * A name's first use takes up to a few hundred milliseconds, and an object has few connections. So the voter
 * calls only the first relay of a range, and that one calls the others.
 */
import { within } from "../../../shared/base/time/timers.ts";
import { packCalls, type GroupPart } from "../../cluster/call-group.ts";
import { placeAt, type RelayRange } from "../../cluster/relay-tree.ts";
import type { SenderHost } from "../../upstream/batching/group-sender.ts";

/** The time for creating one relay. A relay that creates others gets twice as much. */
const CREATION_MILLISECONDS = 3000;

/** Asks the range's first relay to create the others. If it fails or is too old for that, the next one is asked. */
export async function delegateRange(host: SenderHost, { first, end }: RelayRange): Promise<void> {
  for (let number = first; number < end; number += 1) {
    const others = { first: number + 1, end };
    const response = await create(host, number, others).catch(() => undefined);
    if (response?.hasPlaced === true) return;
  }
}

/** Creates the relays of a range. It resolves once each has responded or failed. */
export async function placeRange(host: SenderHost, { first, end }: RelayRange): Promise<void> {
  const numbers = Array.from({ length: end - first }, (_, offset) => first + offset);
  await Promise.allSettled(numbers.map((number) => create(host, number)));
}

async function create(
  host: SenderHost,
  number: number,
  place?: RelayRange,
): Promise<GroupPart | undefined> {
  const group = { calls: packCalls([]), origins: 0, width: 0, place };
  const milliseconds = (place === undefined ? 1 : 2) * CREATION_MILLISECONDS;
  return within(host.stubAt(placeAt(number)).linkGroup(group), {
    milliseconds,
    schedule: host.after,
  });
}
