/** An in-memory store with an app's declaration, as an entry that is also bundled from the last release. */
export { collection, defineFunctions, json } from "../../../shared/sdk/client/index.ts";
export { startTestCluster } from "../../../shared/sdk/testing/index.ts";
