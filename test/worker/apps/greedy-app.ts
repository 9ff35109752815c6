/** A Worker with `greedy`. It runs them in its voter, or itself if it is in front of Node members. */
import { createApp, withFunctions } from "../../../worker/edge.ts";
import { greedy } from "../../support/greedy-functions.ts";

export { LeaseHub, Replica } from "../../../worker/edge.ts";

export class PeerObject extends withFunctions(greedy) {}

export default createApp({ functions: greedy });
