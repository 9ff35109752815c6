/** The limits of the LMDB backend, each with its reason. The assertions at the end relate them. */
import { assert } from "../../../shared/base/assert.ts";
import { LIMITS } from "../../../shared/base/limits.ts";

const MIB = 1024 * 1024;

/**
 * An LMDB batch starts at the latest with this many rows or bytes (etcd: 10 000 rows).
 * Keys that are spread over the tree dirty a page each, so a larger batch writes fewer pages per
 * row, unless the tree is far larger than a batch. The log makes a write durable; a larger batch
 * only means that a restart replays more of it.
 */
export const BATCH_ROWS_MAX = 96_000;
export const BATCH_BYTES_MAX = 24 * MIB;
/**
 * Large values share no pages, so they gain nothing from a large batch, which is copied twice on its way. A batch also
 * starts once it has this many bytes more than the same number of small rows would.
 */
export const BATCH_LARGE_BYTES_MAX = 4 * MIB;
export const SMALL_ROW_BYTES = 512;
/**
 * The largest batch that LMDB gets in one transaction. Queuing a row takes the main thread a
 * microsecond, and LMDB up to a page of memory.
 */
export const UNCUT_ROWS_MAX = 8000;
/**
 * Rows and bytes waiting for LMDB, past which the backend applies backpressure. Half as many new
 * ones may always wait beside the batch in progress. If LMDB can't keep up, its batches grow to
 * this size, which lowers its cost per row.
 */
export const PENDING_ROWS_MAX = 240_000;
export const PENDING_BYTES_MAX = 64 * MIB;
/**
 * Pinned LMDB views of distinct commits: for snapshots, and for ranges and hashes in progress,
 * which may outlast many commits on a busy machine. Exceeding it stops the member.
 */
export const VIEWS_MAX = 1024;
/**
 * Bytes of batches that a defragmentation buffers for its copy, past which writes wait for the
 * copy.
 */
export const DEFRAGMENT_BYTES_MAX = 256 * MIB;

assert(
  VIEWS_MAX >= 16 * (LIMITS.snapshotSavesMax + LIMITS.snapshotStreamsMax),
  "snapshots leave most views to reads",
);
assert(
  PENDING_ROWS_MAX >= 2 * BATCH_ROWS_MAX && PENDING_BYTES_MAX >= 2 * BATCH_BYTES_MAX,
  "a batch can gather while another one is being committed",
);
