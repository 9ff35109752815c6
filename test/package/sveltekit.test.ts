/**
 * The cheapest of the frameworks' apps, and so the first one to run after a change.
 *
 * @module-tag retry-registry
 * @module-tag long
 * @module-tag extended
 */
import { describeApps } from "./framework-app.ts";

describeApps([{ name: "sveltekit" }]);
