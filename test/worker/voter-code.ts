/** The voters' class, as an entry that tests bundle from the last release's sources. */
export { PeerObject } from "../../worker/edge.ts";
