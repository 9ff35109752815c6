/** The limits of the HTTP/2 server, each with its reason. The assertions at the end relate them. */
import { assert } from "../../../shared/base/assert.ts";
import { LIMITS } from "../../../shared/base/limits.ts";

const KIB = 1024;
const MIB = 1024 * KIB;

/**
 * Frames keep the protocol's default size, so that a large message never
 * delays others for long. A stream's window lets a bulk writer reach a few MB/s at 100 ms of
 * latency. A connection's window bounds what its paused streams may buffer together.
 */
export const FRAME_BYTES_MAX = 16 * KIB;
export const STREAM_WINDOW_BYTES = 256 * KIB;
export const CONNECTION_WINDOW_BYTES = 1 * MIB;
/** Streams open at once on one connection (etcd sets no bound; a Go client waits for a free one). */
export const STREAMS_MAX = 10_000;
/**
 * One header list, uncompressed and counted as in RFC 9113 10.5.1. It is what etcd accepts with
 * TLS (Go: DefaultMaxHeaderBytes). gRPC clients send their own metadata, and respect the
 * announced limit.
 */
export const HEADER_LIST_BYTES_MAX = 1 * MIB;
/**
 * One header block as sent, and the CONTINUATION frames that it may be split into, allowing for
 * some that aren't full.
 */
export const HEADER_BLOCK_BYTES_MAX = 1 * MIB;
export const CONTINUATIONS_MAX = 80;
/**
 * Reply bytes queued on one connection: past it further writes reset their stream, new streams
 * are refused.
 */
export const CONNECTION_QUEUE_BYTES_MAX = 64 * MIB;
/** Request bytes held for unfinished messages on one connection; past it a request is refused. */
export const CONNECTION_HELD_BYTES_MAX = 128 * MIB;
/** Time for the first bytes, the preface with its SETTINGS, and for the rest of a header block. */
export const HANDSHAKE_SECONDS = 10;

assert(
  STREAM_WINDOW_BYTES >= 65_535 && CONNECTION_WINDOW_BYTES >= 65_535,
  "windows only grow from HTTP/2's initial ones, so no client can exceed them before it has read the settings",
);
assert(
  CONTINUATIONS_MAX * FRAME_BYTES_MAX > HEADER_BLOCK_BYTES_MAX,
  "the largest header block fits in the frames that it may have",
);
assert(
  CONNECTION_HELD_BYTES_MAX >= 8 * (LIMITS.requestBytesMax + LIMITS.requestOverheadBytes),
  "some of the largest requests fit on one connection at once",
);
