/** The configuration of an edge in front of members that a test provides. */
import { FixedRing } from "../../../shared/transport/endpoints.ts";
import type { ClientPlatform } from "../../../shared/transport/platform.ts";
import type { MemberNetwork } from "../../../worker/upstream/bindings.ts";
import { configOf, type EdgeConfig } from "../../../worker/upstream/edge-config.ts";
import { HealthTable } from "../../../worker/upstream/members/member-health.ts";
import { urlMembers } from "../../../worker/upstream/members/members.ts";

/** The edge reaches the members at `peers` through the `fetch` and `openSocket` of `given`. */
export function configOver(peers: string, given: Partial<ClientPlatform>): EdgeConfig {
  const config = configOf({ QUORATE_PEERS: peers });
  const platform = { ...config.platform, ...given };
  const { peers: urls } = config.settings;
  const sockets = urlMembers(urls, undefined, platform);
  const members = urlMembers(urls, platform as unknown as MemberNetwork, platform).map(
    (member, index) => ({ ...member, dial: () => (sockets[index] ?? member).dial() }),
  );
  const ring = new FixedRing(members);
  const leave = ring.leave.bind(ring);
  // The edge's rings tell members by their names, since callers may have their own views of them.
  ring.leave = ({ name }) => leave(members.find((member) => member.name === name) ?? ring.at(1));
  return { ...config, platform, members: ring, health: new HealthTable() };
}
