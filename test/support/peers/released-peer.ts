/** Runs the core of release 0.5.0 as a member of an in-process cluster. Its input passes both releases' codecs. */
import type { StartPeer } from "../../../shared/peer/peer.ts";
import * as current from "../../../shared/wire/peer-codec.ts";
import { importReleased } from "../../workerd-cluster/scripts.ts";

type Codec = typeof current;

function translate<Frame extends current.PeerFrame>(
  frame: Frame,
  from: Codec,
  to: Codec,
  ends: current.LinkEnds = { from: "1", to: "2" },
): Frame {
  const decoded = to.decodePeerFrame(from.encodePeerFrame(frame), ends);
  if (decoded.kind === "malformed") throw new Error(decoded.reason);
  return decoded as Frame;
}

export async function releasedPeer(): Promise<StartPeer> {
  const released = await importReleased<Codec & { startPeer: StartPeer }>(
    "test/support/peers/core-entry.ts",
  );
  return (host, config) => {
    const peer = released.startPeer(host, config);
    const { inbox } = host.transport;
    host.transport.inbox = {
      ...inbox,
      messages(from, messages) {
        const ends = { from, to: String(config.memberId) };
        const frame = translate({ kind: "messages", messages }, current, released, ends);
        inbox.messages(from, frame.messages);
      },
      async call(from, call) {
        const asked = translate({ kind: "call", id: 1, call }, current, released);
        const reply = await inbox.call(from, asked.call);
        return translate({ kind: "reply", id: 1, reply }, released, current).reply;
      },
    };
    return peer;
  };
}
