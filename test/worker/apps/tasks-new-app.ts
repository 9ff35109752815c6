/** A Worker with the new release of `task-releases.ts`. */
import { createApp, withFunctions } from "../../../worker/edge.ts";
import { newRelease } from "../../support/task-releases.ts";

export { LeaseHub, Replica } from "../../../worker/edge.ts";

export class PeerObject extends withFunctions(newRelease) {}

export default createApp();
