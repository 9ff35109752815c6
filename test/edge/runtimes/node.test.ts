/**
 * The edge on Node, as `quorate/proxy/node` serves it. There are no Durable Objects, so renewals go
 * to the members one by one.
 *
 * @module-tag long
 * @module-tag extended
 */
import { serveProxy } from "../../../node-runner/proxy/index.ts";
import { checkDescribed } from "../described.ts";
import { edgeAt } from "../edge.ts";
import type { StartEdge } from "../edge.ts";
import { proxySuite } from "../suites/proxy-suite.ts";

const serveOnNode: StartEdge = async (peers, variables = {}) => {
  const running = await serveProxy({ ...variables, QUORATE_PEERS: peers.join(",") }, { port: 0 });
  const edge = edgeAt(running.port);
  return {
    ...edge,
    async fetch(path, init = {}) {
      const response = await edge.fetch(path, init);
      await checkDescribed(`${edge.url}${path}`, init, response);
      return response;
    },
    stop: () => running.stop(),
  };
};

proxySuite("on Node", serveOnNode);
