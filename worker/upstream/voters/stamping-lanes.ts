/**
 * The write lanes of the default serverless store, whose first write needs no handshake
 * (`shared/peer/state/evicted-stamps.ts`). Other stores keep theirs: it tells the edge which cluster
 * a listed member belongs to, and a named store's cluster version is usually too old.
 */
import { clientIdBytes } from "../../../shared/base/link-limits.ts";
import { defaultPlatform } from "../../../shared/transport/platform.ts";
import { LastingLanes } from "../../../shared/transport/write-lanes.ts";
import type { WriteIdentity } from "../../../shared/wire/command.ts";
import { stampedId } from "../../../shared/wire/stamped-id.ts";

export class StampingLanes extends LastingLanes {
  beginFloorless(): WriteIdentity {
    const client = stampedId(Date.now(), defaultPlatform().randomBytes(clientIdBytes));
    return { client, sequence: 1, floor: 0, isFloorless: true };
  }
}
