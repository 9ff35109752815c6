/**
 * The edge's suites against the published Worker on the strict platform, which calls members over HTTP/2.
 *
 * @module-tag long
 */
import { makeTempDir, removeTempDir } from "../../support/processes/temp-dir.ts";
import { startEvictable } from "../edge.ts";
import { proxySuite } from "../suites/proxy-suite.ts";

proxySuite("in workerd", async (peers, variables = {}) => {
  const dataDir = makeTempDir("edge");
  const edge = await startEvictable({ peers, variables, dataDir });
  return {
    ...edge,
    async stop() {
      await edge.stop();
      removeTempDir(dataDir);
    },
  };
});
