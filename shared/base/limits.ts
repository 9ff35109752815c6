/**
 * The limits that several parts share or that depend on each other, each with its reason. Where
 * etcd has the same limit, the value is etcd's default. Configuration may override those that
 * `PeerConfig` or a host's flags name; the rest are constants. The assertions at the end relate
 * them.
 */
import { assert } from "./assert.ts";
import * as LINK_LIMITS from "./link-limits.ts";

const KIB = 1024;
const MIB = 1024 * KIB;

export const LIMITS = {
  /** The largest request, in protobuf bytes, in every protocol (etcd: --max-request-bytes). */
  requestBytesMax: 1.5 * MIB,
  /** The highest value that --max-request-bytes may be set to. */
  requestBytesSettable: 512 * MIB,
  /**
   * How much more than `requestBytesMax` a listener reads before it refuses (etcd:
   * grpcOverheadBytes).
   */
  requestOverheadBytes: 512 * KIB,
  /**
   * Operations in one list of a transaction. Nested ones share what the parent leaves (etcd:
   * --max-txn-ops).
   */
  txnOpsMax: 128,
  /**
   * The nesting depth of a request's messages. Each transaction level takes two. A transaction that
   * is too deep must still be decoded, so that it is refused for its operations, as in etcd.
   */
  messageDepthMax: 512,

  /** Raft's tick, and ticks between heartbeats and before an election (etcd: 100 ms, 1, 10). */
  tickMilliseconds: 100,
  heartbeatTicks: 1,
  electionTicks: 10,
  /**
   * For this many ticks after a member has forwarded a request, it is sent each commit index at
   * once.
   */
  commitNewsTicks: 100,
  /**
   * The relative clock drift between two members that leader leases tolerate. Quartz drifts by less
   * than 0.0002, and a clock that NTP is slewing by 0.001.
   */
  clockDriftMax: 0.1,
  /**
   * Bytes of entries in one append message: a follower's fsync covers one (etcd-io/raft:
   * MaxSizePerMsg).
   */
  appendBytesMax: 1 * MIB,
  /** Append messages in flight to one follower (etcd-io/raft: MaxInflightMsgs). */
  appendsInFlightMax: 512,
  /** Bytes of entries in flight to one follower, whatever their number. */
  appendBytesInFlightMax: 16 * MIB,
  /** Committed bytes that are handed to apply in one Ready. */
  committedBytesMax: 4 * MIB,

  /**
   * The entries and bytes of one apply (one backend batch). The bytes bound the work where the
   * clock doesn't advance within a turn, as on Workers: 1000 transactions of 128 puts each take a
   * second, and have 5 MB.
   */
  applyEntriesMax: 1000,
  applyBytesMax: 128 * KIB,

  /** Applied entries that stay in the log for slow followers (etcd: --snapshot-catchup-entries). */
  catchUpEntries: 5000,
  /**
   * The most bytes of those entries, because a restart verifies them all. Entries of up to 50 KB don't
   * reach it. While a member receives a snapshot, all later entries stay, up to this size: a
   * million small ones.
   */
  catchUpBytes: 256 * MIB,
  /**
   * Entries beyond `catchUpEntries`, past which the database is flushed so that they can be dropped
   * (etcd: --snapshot-count).
   */
  compactLogEvery: 10_000,

  /**
   * The keys and values in the response to one write (--max-write-response-bytes). Building and
   * sending it takes about three times as much memory.
   */
  writeResponseBytesMax: 128 * MIB,
  /**
   * The rows that one write's compares and ranges may scan, apart from the two longest scans
   * (--max-write-scanned-rows). Later writes wait meanwhile: for this many, about a second.
   */
  writeScannedRowsMax: 1_000_000,
  /** The same bounds in a Durable Object, which has 128 MB of memory and scans more slowly. */
  durableWriteBounds: { response: { keys: 200_000, bytes: 32 * MIB }, scannedRows: 250_000 },

  /** Rows and bytes that one synchronous step may read or write before it yields to the event loop. */
  stepRowsMax: 10_000,
  stepBytesMax: 4 * MIB,
  /** Rows that one step of physical compaction touches (etcd: --compaction-batch-limit). */
  compactionRowsPerStep: 1000,

  /** Learners of a cluster (etcd: --max-learners). */
  learnersMax: 1,
  /**
   * A member counts as healthy for a membership change once it has been connected this long (etcd:
   * HealthInterval).
   */
  memberHealthMilliseconds: 5000,

  /** Backend size at which NOSPACE is raised (etcd: --quota-backend-bytes, 0 means 2 GiB). */
  quotaBytes: 2048 * MIB,

  /**
   * The deduplication table for retried writes: its rows (one per client id), their total bytes,
   * and the bytes of one outcome. All members must have the same bounds.
   */
  dedupRowsMax: 65_536,
  dedupBytesMax: 32 * MIB,
  dedupOutcomeBytesMax: 4 * KIB,

  /** Watches of one connection (--max-watches-per-connection). Kubernetes has a few hundred. */
  watchesPerConnectionMax: 100_000,
  /** The watches of a member that can't tell its memory. They take under half of a Durable Object's. */
  durableWatchesMax: 40_000,
  /**
   * Bytes of events or key-values in one streamed response, unless a single one is larger. With its
   * header it stays below the 4 MiB that gRPC clients accept by default. A client that gets more
   * loses its stream.
   */
  streamedBytesMax: 4 * MIB - 1 * KIB,
  /** Bytes of events that a watch stream batches before sending them. They fill an HTTP/2 frame. */
  watchGatheredBytes: 16 * KIB,

  /**
   * The largest response on a link. With its batch it stays below workerd's limit for a WebSocket
   * message (32 MiB).
   */
  linkReplyBytesMax: 16 * MIB,
  /**
   * Unsent bytes on one link. Past the first limit, backpressure holds its watches back and stops
   * reading it; past the second, it is closed.
   */
  linkUnsentBytesSlow: 4 * MIB,
  linkUnsentBytesMax: 64 * MIB,

  /** A link's socket is closed unless it has presented a valid hello within this time. */
  linkHelloMilliseconds: 10_000,

  ...LINK_LIMITS,

  /** The longest deadline for a response that a caller of the edge may ask for. */
  edgeTimeoutMillisecondsMax: 60_000,
  /** The size of a bearer token, and the prefixes that it may name per permission. */
  jwtBytesMax: 8 * KIB,
  jwtPrefixesMax: 64,
  /** How long a provider's keys, and a verified token's grant, are used before they are checked again. */
  jwtRecheckMilliseconds: 300_000,
  /** A JSON body at the edge: the largest request as base64, with room for its names. */
  edgeJsonBytesMax: 3 * MIB,
  /** The highest value of `QUORATE_MAX_REQUEST_BYTES`: a request must fit in one frame of a link. */
  edgeRequestBytesMax: 3.5 * MIB,
  /**
   * The largest frame to or from a member in a Durable Object: the platform's limit for one
   * message.
   */
  durableFrameBytesMax: 32 * MIB,
  /** Undelivered bytes of one reader's watch at the edge: thousands of slow ones fit an isolate. */
  edgeWatchBytesMax: 64 * KIB,
  /**
   * How often a hub renews its idle leases, and how soon it retries if the members didn't confirm
   * all of them.
   */
  idleRoundMilliseconds: 60_000,
  idleRetryMilliseconds: 10_000,

  /**
   * The bytes of one chunk of a snapshot stream, and the chunks in flight that the receiver hasn't
   * consumed.
   */
  snapshotChunkBytes: 256 * KIB,
  snapshotWindowChunks: 8,
  /** Rows per step of a client's snapshot, about 2 ms. */
  snapshotRowsPerStep: 500,
  /**
   * How long a broken snapshot stream can be resumed. Meanwhile its sender pins a view of the
   * store, and its receiver keeps what it has received.
   */
  snapshotKeptMilliseconds: 30_000,
  /** Snapshots that a leader sends at a time: each pins a view of the store. */
  snapshotStreamsMax: 2,
  /** Snapshots that clients save at a time: each pins a view, and with it the pages that it sees. */
  snapshotSavesMax: 8,
  /**
   * How long a client may stall a stream that has data for it. In that time it must read half of a
   * stream's queue, about 4 KiB per second.
   */
  streamStallMilliseconds: 120_000,

  /**
   * Bytes buffered for a connection to a member. Past it messages are dropped; Raft resends what
   * still matters.
   */
  peerSendBufferBytesMax: 32 * MIB,
  /** Bytes of messages in one frame, the last message excepted. */
  peerBatchBytesMax: 1 * MIB,
  /** Calls in flight on one connection between members, in each direction. */
  peerCallsMax: 1024,
  /** Connections that haven't completed their handshake. */
  peerHandshakesMax: 64,
  /** The largest first frame, which only identifies its sender. */
  peerHelloBytesMax: 4 * KIB,
  /**
   * The ping interval of a member connection, and its idle timeout, which is well above an
   * event-loop stall.
   */
  peerPingMilliseconds: 1000,
  peerIdleMillisecondsMax: 5000,

  /** Files, and connections to members, that a process may open besides those to clients (etcd: 150). */
  ownFilesMax: 150,
} as const;

assert(LIMITS.electionTicks > LIMITS.heartbeatTicks, "an election outlasts a heartbeat");
assert(
  LIMITS.frameBytesMax >=
    LIMITS.requestBytesMax + LIMITS.requestOverheadBytes + LIMITS.appendBytesMax,
  "a frame holds the largest request, and an append whose last entry is the largest request",
);
assert(
  LIMITS.frameBytesMax >= LIMITS.edgeRequestBytesMax + LIMITS.requestOverheadBytes,
  "a frame holds the largest request that the edge may be configured to accept",
);
assert(
  LIMITS.frameBytesMax >= LIMITS.peerBatchBytesMax + LIMITS.requestBytesMax + LIMITS.appendBytesMax,
  "a batch and the largest append that ends it fit into a frame",
);
assert(
  LIMITS.catchUpBytes >= 4 * LIMITS.appendBytesInFlightMax,
  "a follower that keeps up needs no snapshot",
);
assert(
  LIMITS.peerSendBufferBytesMax >= LIMITS.appendBytesInFlightMax,
  "a follower's window fits into its link",
);
assert(
  LIMITS.dedupBytesMax >= 1024 * LIMITS.dedupOutcomeBytesMax,
  "a thousand of the largest outcomes are remembered",
);
