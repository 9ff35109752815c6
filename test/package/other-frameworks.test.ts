/**
 * The apps of the frameworks other than SvelteKit.
 *
 * @module-tag retry-registry
 * @module-tag extended
 * @module-tag long
 */
import { describeApps } from "./framework-app.ts";

describeApps([
  { name: "nuxt", storageRoute: "/api/item" },
  {
    name: "next",
    isReact: true,
    bannerRoute: "/banner",
    nodeOnly: { file: "next.config.ts", settings: /cacheComponents.*: true/ },
  },
  { name: "tanstack-start", isReact: true },
  { name: "astro" },
  { name: "react-router", isReact: true, hasOwnWorker: true },
]);
