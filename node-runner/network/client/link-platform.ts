/**
 * The TypeScript client's platform for commands. Node's `fetch` and `WebSocket` take no TLS options,
 * and they hide why a connection failed.
 */
import type { ConnectionOptions } from "node:tls";
import { bufferOf } from "../../../shared/base/bytes.ts";
import { defaultPlatform } from "../../../shared/transport/platform.ts";
import type { ClientPlatform } from "../../../shared/transport/platform.ts";
import { NoEndpointError } from "./connection.ts";
import { parseEndpoint } from "./endpoint.ts";
import { readBody, sendHttp } from "./http-request.ts";

export function platformWith(tls: ConnectionOptions): ClientPlatform {
  return {
    ...defaultPlatform(),
    openSocket: async (url) => (await import("../link-socket.ts")).openLinkSocket(url, tls),
    fetch: async (url, { headers, body, signal }) => {
      const endpoint = parseEndpoint(url, true);
      if ("problem" in endpoint) throw new TypeError(`${url} ${endpoint.problem}`);
      const request = { method: "POST", path: "", body } as const;
      const response = await sendHttp(endpoint, request, { tls, headers, signal }).catch(
        (cause: unknown) => {
          // The TypeScript client names the endpoint itself.
          throw cause instanceof NoEndpointError
            ? new Error(cause.reasons[0]?.[1]?.message, { cause })
            : cause;
        },
      );
      return {
        status: response.statusCode ?? 0,
        arrayBuffer: async () => bufferOf(await readBody(response, signal, Infinity)),
      };
    },
  };
}
