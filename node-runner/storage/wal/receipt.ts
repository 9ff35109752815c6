/**
 * The log's receipt: a small file that says how far the log was durable, and repeats its term and vote.
 * The log alone can't show that its last records are missing, because a torn write looks the same
 * ("Protocol-Aware Recovery for Consensus-Based Storage", section 3.3.3).
 *
 * The file has two slots, in separate pages, each with this little-endian layout:
 *
 *     0   4   CRC-32C of bytes [4, 32)
 *     4   4   the log's salt
 *     8   8   the ordinal of a record that was durable
 *     16  8   term
 *     24  8   vote, or 0
 *
 * The slot at 0 is flushed whenever the term or the vote changes, beside the record that holds the change.
 * The slot at 4096 is written after each record, before that is acknowledged, and is never flushed. So a
 * receipt never claims too much. It is exact after a crash of the process, and may lag after a power cut.
 */
import { dirname } from "node:path";
import type { Bytes } from "../../../shared/base/bytes.ts";
import { crc32c } from "../../../shared/base/crc32c.ts";
import type { HardState } from "../../../shared/raft/types.ts";
import type { Files, OpenFile } from "../../system/files/files.ts";
import { readFile } from "../../system/files/read-file.ts";

const SLOT_BYTES = 32;
const VOTE_SLOT = 0;
const PROGRESS_SLOT = 4096;

export interface Receipt extends Pick<HardState, "term" | "vote"> {
  readonly salt: number;
  readonly ordinal: number;
}

/** Returns undefined if the file is missing or damaged. Releases up to 0.4.0 wrote none. */
export function readReceipt(files: Files, path: string): Receipt | undefined {
  if (!files.exists(path)) return undefined;
  const bytes = readFile(files, path);
  const voted = decodeSlot(bytes.subarray(VOTE_SLOT, VOTE_SLOT + SLOT_BYTES));
  const progress = decodeSlot(bytes.subarray(PROGRESS_SLOT, PROGRESS_SLOT + SLOT_BYTES));
  if (voted === undefined || progress?.salt !== voted.salt) return voted;
  return { ...voted, ordinal: Math.max(voted.ordinal, progress.ordinal) };
}

export class ReceiptWriter {
  readonly #file: OpenFile;
  readonly #progress: Bytes = new Uint8Array(SLOT_BYTES);
  #receipt: Receipt;

  /** Replaces the file's content, durably. */
  constructor(files: Files, path: string, receipt: Receipt) {
    const isNew = !files.exists(path);
    this.#file = files.open(path, { create: true });
    this.#receipt = receipt;
    this.#file.write(VOTE_SLOT, encodeSlot(receipt));
    this.#file.write(PROGRESS_SLOT, encodeSlot(receipt));
    this.#file.sync();
    if (isNew) files.syncDirectory(dirname(path));
  }

  holdsVote({ term, vote }: HardState): boolean {
    return term === this.#receipt.term && vote === this.#receipt.vote;
  }

  storeVote({ term, vote }: HardState, done: (fault: Error | undefined) => void): void {
    this.#receipt = { ...this.#receipt, term, vote };
    this.#file.writeDurable(VOTE_SLOT, encodeSlot(this.#receipt), done);
  }

  /** Even a write without a flush blocks on a frozen file system, so this one leaves the main thread too. */
  noteDurable(ordinal: number, done: (fault: Error | undefined) => void): void {
    this.#receipt = { ...this.#receipt, ordinal };
    this.#file.writeBuffered(PROGRESS_SLOT, encodeSlot(this.#receipt, this.#progress), done);
  }

  close(): void {
    this.#file.close();
  }
}

function encodeSlot(receipt: Receipt, bytes: Bytes = new Uint8Array(SLOT_BYTES)): Bytes {
  const view = new DataView(bytes.buffer);
  view.setUint32(4, receipt.salt, true);
  view.setBigUint64(8, BigInt(receipt.ordinal), true);
  view.setBigUint64(16, BigInt(receipt.term), true);
  view.setBigUint64(24, BigInt(receipt.vote ?? 0), true);
  view.setUint32(0, crc32c(bytes, { start: 4 }), true);
  return bytes;
}

function decodeSlot(bytes: Bytes): Receipt | undefined {
  if (bytes.length < SLOT_BYTES) return undefined;
  const view = new DataView(bytes.buffer, bytes.byteOffset, bytes.length);
  if (view.getUint32(0, true) !== crc32c(bytes, { start: 4 })) return undefined;
  const vote = view.getBigUint64(24, true);
  return {
    salt: view.getUint32(4, true),
    ordinal: Number(view.getBigUint64(8, true)),
    term: Number(view.getBigUint64(16, true)),
    vote: vote === 0n ? undefined : String(vote),
  };
}
