/**
 * Plain HTTP requests to a peer port: the member list, and whether the other side is etcd. An etcd
 * member serves most of the same paths, so it is recognized by its version response.
 */
import * as http from "node:http";
import * as https from "node:https";
import type { ConnectionOptions } from "node:tls";
import { URL } from "node:url";
import { socketPathOf } from "../../network/url.ts";

export interface PeerRequestOptions {
  /** The peer secret, if any. */
  readonly secret: string | undefined;
  /** Returns the current TLS options for dialling members. */
  readonly tls: () => ConnectionOptions;
  /** The default is GET. A POST has no body. */
  readonly method?: "POST";
}

export interface PeerResponse {
  readonly status: number | undefined;
  readonly headers: http.IncomingHttpHeaders;
  readonly body: string;
}

export const ETCD_MEMBER =
  "it is a member of etcd, whose cluster quorate can't join: start a new cluster from its data " +
  '("quorate snapshot save", then "quorate snapshot restore"), or copy them with "quorate make-mirror"';

const ASK_MILLISECONDS = 2000;
/** Enough for the member list of a very large cluster. */
const RESPONSE_BYTES_MAX = 1024 * 1024;

/** Requests a path at a member's peer URL. Rejects without a complete response in time. */
export function askPeer(
  url: string,
  path: string,
  { secret, tls, method }: PeerRequestOptions,
): Promise<PeerResponse> {
  return new Promise((resolve, reject) => {
    const socketPath = socketPathOf(url);
    const secure = /^(https|unixs):/.test(url);
    const local = secure ? "https://localhost" : "http://localhost";
    const target = new URL(path, socketPath === undefined ? url : local);
    const headers = secret === undefined ? {} : { authorization: `Bearer ${secret}` };
    const signal = AbortSignal.timeout(ASK_MILLISECONDS);
    const common = { method, headers, agent: false, signal, socketPath };
    const receive = (response: http.IncomingMessage): void => {
      let body = "";
      response.setEncoding("utf8");
      response.on("data", (chunk: string) => {
        body += chunk;
        if (body.length > RESPONSE_BYTES_MAX)
          response.destroy(new Error("the response is too long"));
      });
      response.on("error", reject);
      response.on("end", () => {
        resolve({ status: response.statusCode, headers: response.headers, body });
      });
    };
    const request = secure
      ? https.get(target, { ...tls(), ...common }, receive)
      : http.get(target, common, receive);
    request.on("error", reject);
  });
}

/** Detects etcd by a `/version` without Quorate's field. Returns false if there is no response. */
export async function isEtcd(url: string, options: PeerRequestOptions): Promise<boolean> {
  try {
    const { body } = await askPeer(url, "/version", options);
    const versions = JSON.parse(body) as Readonly<Record<string, unknown>> | null;
    return versions?.["etcdserver"] !== undefined && versions["quorate"] === undefined;
  } catch {
    return false;
  }
}
