/** Refuses a request that an edge has meant for another cluster, before it has any effect. */
import { CLUSTER_HEADER, OTHER_CLUSTER_STATUS } from "../../../shared/wire/cluster-identity.ts";
import type { HttpHandler } from "../../network/http2/http-handler.ts";

export function withOwnCluster(clusterId: bigint, handler: HttpHandler): HttpHandler {
  const own = clusterId.toString(16);
  return (request, response) => {
    if ((request.header(CLUSTER_HEADER) ?? own) === own) return handler(request, response);
    const headers = { "content-type": "text/plain; charset=utf-8", [CLUSTER_HEADER]: own };
    response.writeHead(OTHER_CLUSTER_STATUS, headers);
    response.end("this member belongs to another cluster\n");
  };
}
