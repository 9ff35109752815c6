/**
 * Dials another member's peer URL and performs the hello handshake. The result is an open
 * connection or an error; the caller handles reconnecting.
 */
import type { IncomingMessage } from "node:http";
import { connect, type Socket } from "node:net";
import { connect as connectTls, type ConnectionOptions } from "node:tls";
import { URL } from "node:url";
import { WebSocket } from "ws";
import { LIMITS } from "../../../shared/base/limits.ts";
import { CLOSE, PEER_PATH } from "../../../shared/peer/member-links/frame-link.ts";
import { RESTORED_FROM_HEADER } from "../../../shared/peer/member-links/hello-check.ts";
import type { PeerIdentity } from "../../../shared/peer/member-links/hello-check.ts";
import { PEER_FRAME_BYTES_MAX } from "../../../shared/wire/peer-codec.ts";
import type { PeerFrame, PeerHello } from "../../../shared/wire/peer-codec.ts";
import { PEER_VERSION, PEER_VERSION_MIN } from "../../../shared/wire/versions.ts";
import { socketPathOf } from "../../network/url.ts";
import { remoteAlert, speaksWithoutTls } from "../../network/tls/remote-alert.ts";
import { FrameSocket } from "./frame-socket.ts";
import { ETCD_MEMBER, isEtcd } from "./peer-request.ts";
import type { PeerTraffic } from "./traffic.ts";

export interface DialOptions {
  readonly identity: PeerIdentity;
  readonly to: bigint;
  /** `http:` or `https:` with host and port, or `unix:` or `unixs:` with a socket file, as the membership lists it. */
  readonly url: string;
  readonly purpose: PeerHello["purpose"];
  /** Returns the current TLS options (`ca`, `cert`, `key`, ...) for `https:`. */
  readonly tls: () => ConnectionOptions;
  readonly traffic?: PeerTraffic | undefined;
  /** `version` is the protocol version that the listener chose. */
  readonly onReady: (link: FrameSocket, version: number) => void;
  readonly onFrame: (frame: PeerFrame) => void;
  /** Called once, even if the connection was never established. */
  readonly onClose: (code: number, reason: string) => void;
}

/** The longest rejection text that is read from the other side, in UTF-16 units. */
const REFUSAL_LENGTH_MAX = 500;

const PLAIN =
  "it speaks without TLS there: give its --listen-peer-urls https://, or correct its URL (member update)";

/** Returns a function that aborts the attempt or closes the connection. */
export function dial(options: DialOptions): () => void {
  const { identity } = options;
  let closed = false;
  const onClose = (code: number, reason: string): void => {
    if (closed) return;
    closed = true;
    options.onClose(code, reason);
  };
  const path = socketPathOf(options.url);
  const tls = options.tls();
  const socket = new WebSocket(peerAddress(options.url), {
    // Handed through to `tls.connect`; the types of `ws` differ from Node's on one function.
    ...(tls as object),
    ...(path === undefined ? {} : { createConnection: () => connectFile(options.url, path, tls) }),
    perMessageDeflate: false,
    maxPayload: PEER_FRAME_BYTES_MAX,
    handshakeTimeout: LIMITS.peerIdleMillisecondsMax,
    followRedirects: false,
    // For endpoints that authenticate before the hello, such as the Worker of a member in a Durable
    // Object.
    headers: {
      ...(identity.secret !== "" && { authorization: `Bearer ${identity.secret}` }),
      ...(identity.restoredFrom !== undefined && { [RESTORED_FROM_HEADER]: identity.restoredFrom }),
    },
    // Masks protect web proxies from scripts in browsers; between members they would only cost time.
    generateMask: (mask) => mask.fill(0),
  });
  const failed = (error: Error): void => {
    const reason = speaksWithoutTls(error) ? PLAIN : (remoteAlert(error) ?? error.message);
    onClose(0, reason);
  };
  const gone = (): void => onClose(0, "no connection");
  socket.once("error", failed);
  socket.once("close", gone);
  socket.once("unexpected-response", (_request, response) => {
    void refusalOf(response, options).then((reason) => {
      onClose(0, reason);
      socket.terminate();
    });
  });
  const opened = (connection: Socket): void => {
    socket.off("error", failed);
    socket.off("close", gone);
    const ends = { from: options.to.toString(), to: identity.memberId.toString() };
    let welcomed = false;
    const link = new FrameSocket(socket, {
      ends,
      connection,
      hasDialled: true,
      traffic: options.traffic,
      events: {
        onFrame: (frame) => {
          if (welcomed) return options.onFrame(frame);
          if (frame.kind !== "welcome" || !speaks(identity, frame.version)) {
            return link.close(CLOSE.protocol, "no welcome");
          }
          welcomed = true;
          options.onReady(link, frame.version);
        },
        onClose,
      },
    });
    link.send({ kind: "hello", hello: helloOf(options) });
  };
  socket.once("upgrade", (response) => socket.once("open", () => opened(response.socket)));
  return () => socket.terminate();
}

/** Explains a rejected upgrade. etcd serves this path too, but for another protocol. */
async function refusalOf(
  response: IncomingMessage,
  { identity, url, tls }: DialOptions,
): Promise<string> {
  let text = "";
  try {
    for await (const chunk of response.setEncoding("utf8")) {
      text += chunk as string;
      if (text.length >= REFUSAL_LENGTH_MAX) break;
    }
  } catch {
    // Use what has arrived so far.
  }
  if (await isEtcd(url, { secret: identity.secret || undefined, tls })) return ETCD_MEMBER;
  if (text === "") return `HTTP status ${response.statusCode}`;
  return `remote error: ${text.slice(0, REFUSAL_LENGTH_MAX)}`;
}

function helloOf({ identity, to, purpose }: DialOptions): PeerHello {
  return {
    version: identity.version ?? PEER_VERSION,
    versionMin: PEER_VERSION_MIN,
    cluster: identity.clusterId,
    from: identity.memberId,
    to,
    incarnation: identity.incarnation,
    purpose,
    secret: identity.secret,
  };
}

function speaks(identity: PeerIdentity, version: number): boolean {
  return version >= PEER_VERSION_MIN && version <= (identity.version ?? PEER_VERSION);
}

function connectFile(url: string, path: string, tls: ConnectionOptions): Socket {
  return url.startsWith("unixs:") ? connectTls({ ...tls, path }) : connect({ path });
}

/**
 * Returns the WebSocket URL. `new URL` and `WebSocket` throw for a malformed address, so it is
 * replaced by one that fails to connect. For a Unix socket, only the request path matters.
 */
function peerAddress(url: string): URL {
  if (socketPathOf(url) !== undefined) return new URL(PEER_PATH, "ws://localhost");
  const parsed = URL.canParse(url) ? new URL(url) : new URL("http://127.0.0.1:0");
  const secure = parsed.protocol === "https:";
  return new URL(PEER_PATH, `${secure ? "wss" : "ws"}://${parsed.host}`);
}
