/**
 * A beacon is an object that stores nothing and sets no timer, so its clock is never held. An edge
 * measures its distance to one (`upstream/voters/own-region.ts`), and a voter asks one for the time
 * (`host/clock-guard.ts`).
 */
import { messageOf } from "../../shared/base/message-of.ts";
import { unfaked } from "../../shared/base/time/real-time.ts";
import { objectUrl } from "../cluster/object-url.ts";
import { stubNamed } from "../cluster/stubs.ts";
import type { Beacon } from "../host/clock-guard.ts";
import { BEACON_PREFIX } from "../upstream/voters/own-region.ts";
import { Role, type RoleParts } from "./role.ts";

const TIME_HEADER = "x-quorate-time";
/** A voter tries its next beacon after a failure, because a gradual deployment may keep one at 0.4.0. */
const BEACONS_PER_VOTER = 64;

export class BeaconRole extends Role {
  protected readonly refusal = "the object is a beacon";

  override fetch(): Response {
    const headers = { [TIME_HEADER]: String(unfaked("Date").now()) };
    return new Response(null, { status: 204, headers });
  }
}

/** Returns a voter's own beacon, which the platform creates near it. */
export function beaconOf({ env, name, settings, report }: RoleParts): Beacon {
  let number = 0;
  return {
    async ask() {
      if (env.PEER === undefined) throw new TypeError("the binding PEER is missing");
      const beacon = `${BEACON_PREFIX}clock:${encodeURIComponent(name.value)}:${number}`;
      const stub = stubNamed(env.PEER, beacon, { jurisdiction: settings.jurisdiction });
      const { headers, status, body } = await stub.fetch(objectUrl("/"));
      const time = Number(headers.get(TIME_HEADER));
      if (time > 0) return time;
      await body?.cancel();
      throw new Error(`its response (${status}) has no time: finish the deployment`);
    },
    failed(error) {
      number = (number + 1) % BEACONS_PER_VOTER;
      report("warn", `calls wait because the clock's beacon has failed: ${messageOf(error)}`);
    },
  };
}
