/** What `released-peer.ts` bundles from a release's sources. */
export { setAsideCondemned } from "../../../shared/peer/repair/repair-record.ts";
export { startPeer } from "../../../shared/peer/start-peer.ts";
export { decodePeerFrame, encodePeerFrame } from "../../../shared/wire/peer-codec.ts";
export { PEER_VERSION } from "../../../shared/wire/versions.ts";
