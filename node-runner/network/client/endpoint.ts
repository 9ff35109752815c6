/**
 * Parses an endpoint of `--endpoints`, and opens a socket to it. TLS is loaded only when it is
 * needed.
 */
import { connect } from "node:net";
import type { Socket } from "node:net";
import type { ConnectionOptions } from "node:tls";
import { RpcError } from "../../../shared/api/errors.ts";
import { timerDelay } from "../../../shared/base/timer-delay.ts";
import { noUrlProblem, socketPathOf } from "../url.ts";
import { speaksWithoutTls } from "../tls/remote-alert.ts";

export interface Endpoint {
  /** The endpoint as the user wrote it. */
  readonly name: string;
  readonly isSecure: boolean;
  readonly place: { readonly host: string; readonly port: number } | { readonly path: string };
}

/**
 * Parses `host:port`, which uses TLS if `isSecure`, or a URL with http, https, unix or unixs.
 * `:port` means localhost.
 */
export function parseEndpoint(
  name: string,
  isSecure: boolean,
): Endpoint | { readonly problem: string } {
  const path = socketPathOf(name);
  if (path !== undefined) return { name, isSecure: name.startsWith("unixs"), place: { path } };
  const text = urlOf({ name, isSecure });
  if (!URL.canParse(text)) return { problem: noUrlProblem(name) };
  const { protocol, hostname, port } = new URL(text);
  if (protocol !== "http:" && protocol !== "https:") {
    return { problem: "is neither host:port nor a URL with http, https or unix" };
  }
  const host = hostname.replace(/^\[|\]$/g, "");
  const fallback = protocol === "https:" ? 443 : 80;
  const place = { host, port: port === "" ? fallback : Number(port) };
  return { name, isSecure: protocol === "https:", place };
}

/** Returns the endpoint as a URL, adding the scheme and host if they were left out. */
export function urlOf({ name, isSecure }: Pick<Endpoint, "name" | "isSecure">): string {
  const url = name.includes("://") ? name : `${isSecure ? "https" : "http"}://${name}`;
  return url.replace(/^(\w+:\/\/)(?=:\d)/, "$1localhost");
}

/** Explains a connection error. OpenSSL's own messages don't say what to do. */
export function reasonOf(error: Error): string {
  const { code = "" } = error as NodeJS.ErrnoException;
  if (speaksWithoutTls(error)) {
    return "it doesn't use TLS: begin its address with http://";
  }
  if (/CERTIFICATE_REQUIRED|ALERT_HANDSHAKE_FAILURE/.test(code)) {
    return "it requires a client certificate: pass --cert and --key";
  }
  if (/UNABLE_TO_(GET_ISSUER|VERIFY)|SELF_SIGNED_CERT/.test(code)) {
    return "its certificate is signed by an unknown CA: pass the CA's certificate with --cacert";
  }
  // Node reports a host with several addresses as an `AggregateError` without a message.
  return error.message || code;
}

/** Opens a socket that is ready for HTTP/2. If it throws `RpcError`, nothing was sent. */
export async function openSocket(
  { isSecure, place }: Endpoint,
  tls: ConnectionOptions,
  { milliseconds, signal }: { readonly milliseconds: number; readonly signal: AbortSignal },
): Promise<Socket> {
  let socket: Socket;
  if (isSecure) {
    // An `import` would make Node print a warning into a member's log.
    const { connect: connectSecurely } = process.getBuiltinModule("node:tls");
    const servername = "host" in place && !/^[\d.]+$|:/.test(place.host) ? place.host : undefined;
    socket = connectSecurely({
      ...place,
      ...(servername !== undefined && { servername }),
      ...tls,
      ALPNProtocols: ["h2"],
    });
  } else socket = connect(place);
  socket.setNoDelay(true);
  return new Promise((resolve, reject) => {
    const settled = (): void => {
      clearTimeout(timer);
      signal.removeEventListener("abort", giveUp);
    };
    const failed = (reason: string, cause?: Error): void => {
      settled();
      socket.destroy();
      reject(new RpcError("unavailable", reason, { cause }));
    };
    const giveUp = (): void => failed(`no connection within ${milliseconds} ms`);
    const timer = setTimeout(giveUp, timerDelay(milliseconds));
    signal.addEventListener("abort", giveUp);
    socket.once("error", (error) => failed(reasonOf(error), error));
    socket.once(isSecure ? "secureConnect" : "connect", () => {
      settled();
      resolve(socket);
    });
  });
}
