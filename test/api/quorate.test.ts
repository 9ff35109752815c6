/**
 * Runs the API suite on a cluster of three real Quorate processes.
 *
 * @module-tag quick
 * @module-tag long
 */
import { describeApiOnQuorate } from "./quorate-target.ts";

describeApiOnQuorate(3);
