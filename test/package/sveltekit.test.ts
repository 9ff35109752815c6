/**
 * The cheapest of the frameworks' apps, which every run of CI builds.
 *
 * @module-tag retry-registry
 * @module-tag long
 */
import { describeApps } from "./framework-app.ts";

describeApps([{ name: "sveltekit" }]);
