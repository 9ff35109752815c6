/** The entry point of a serverless store under `workerd serve`. */
import edge from "quorate/edge";

export { LeaseHub, PeerObject, Replica } from "quorate/edge";

// oxlint-disable-next-line import/no-default-export -- workerd calls the default export
export default {
  fetch(request, env, context) {
    // The edge trusts this header, because Cloudflare sets it. Here a caller could claim to be on loopback.
    const headers = new Headers(request.headers);
    headers.set("cf-connecting-ip", "unknown");
    return edge.fetch(new Request(request, { headers }), env, context);
  },
};
