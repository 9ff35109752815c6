/** A Worker with the old release of `task-releases.ts`. */
import { createApp, withFunctions } from "../../../worker/edge.ts";
import { oldRelease } from "../../support/task-releases.ts";

export { LeaseHub, Replica } from "../../../worker/edge.ts";

export class PeerObject extends withFunctions(oldRelease) {}

export default createApp();
