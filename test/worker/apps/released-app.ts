/** The Worker whose storage `test/released/app.ts` records. */
import { createApp, withFunctions } from "../../../worker/edge.ts";
import { functions } from "../../released/app-definitions.ts";

export { LeaseHub, Replica } from "../../../worker/edge.ts";

export class PeerObject extends withFunctions(functions) {}

export default createApp({ functions });
