/**
 * The marker of an outbox: one small key in the cluster that records the outcome of its last write.
 * Each operation is one transaction that compares the marker with the ledger's value and advances
 * it.
 *
 *   {markers}{box}      "{write ID} applied", or "refused", "discarded", "failed {status} {message}";
 *                       "{ID of the last write} applied {batch}" if a whole batch was applied
 *   {markers}cluster    the ID by which outboxes recognize this cluster; it never expires
 */
import type { StatusName } from "../../../api/errors.ts";
import { textOf, utf8 } from "../../../base/bytes.ts";
import type { Bytes } from "../../../base/bytes.ts";
import { get, key, nested, put } from "../../client/data/operations.ts";
import type { GetResult, PutOperation } from "../../client/data/operations.ts";
import { getMany } from "../../client/store/many-keys.ts";
import type { Store } from "../../client/store/store.ts";
import { isNamedBy, randomId } from "./outbox-ledger.ts";
import type { KeptWrite, Position, Reason } from "./outbox-ledger.ts";
import { MARKER_SECONDS, REASON_CHARACTERS_MAX } from "./outbox-limits.ts";

/**
 * The result of sending a write. If no attempt has decided it, `found` is the marker's actual
 * value.
 */
export type Decision =
  | { readonly isDecided: true; readonly mark: string; readonly revision: number }
  | { readonly isDecided: false; readonly found: string | undefined };

export class Marker {
  readonly #store: () => Store<Bytes>;
  readonly #prefix: string;

  constructor(store: () => Store<Bytes>, prefix: string) {
    this.#store = store;
    this.#prefix = prefix;
  }

  /** Reads the marker. Rejects if the cluster is unreachable or denies the read. */
  async find(place: Position): Promise<string | undefined> {
    return valueOf(await this.#store().get(this.#keyOf(place)));
  }

  /** Reads the cluster's ID; undefined if no outbox has used it yet. */
  async cluster(): Promise<string | undefined> {
    return valueOf(await this.#store().get(`${this.#prefix}cluster`));
  }

  /** Creates the marker if it is missing, and returns its value. */
  async begin(place: Position): Promise<{ readonly mark: string; readonly cluster: string }> {
    const marker = this.#keyOf(place);
    const cluster = `${this.#prefix}cluster`;
    const name = randomId();
    await this.#store().txn({
      if: [key(marker).isMissing()],
      do: [
        this.#put(place, place.mark),
        nested({ if: [key(cluster).isMissing()], do: [put(cluster, utf8(name))] }),
      ],
    });
    // Read them separately, so that it doesn't matter whose call created them.
    const [first, second] = await getMany(this.#store(), [marker, cluster]);
    return { mark: valueOf(first) ?? "", cluster: valueOf(second) ?? "" };
  }

  /** Applies or refuses a write by its conditions, unless an earlier attempt has decided it. */
  async decide(place: Position, write: KeptWrite): Promise<Decision> {
    const ended = (how: string): PutOperation<Bytes> => this.#put(place, `${write.id} ${how}`);
    const { succeeded, results, revision } = await this.#store().txn(
      {
        if: [key(this.#keyOf(place)).value.equals(place.mark)],
        do: [
          nested({ if: write.if, do: [...write.do, ended("applied")], else: [ended("refused")] }),
        ],
        else: [get(this.#keyOf(place))],
      },
      { traceparent: write.traceparent },
    );
    if (!succeeded) return decisionFrom(write, results[0]);
    const how = results[0].succeeded ? "applied" : "refused";
    return { isDecided: true, mark: `${write.id} ${how}`, revision };
  }

  /**
   * Applies a whole batch, unless an earlier attempt has decided it. Returns undefined, and changes
   * nothing, if one of its conditions fails.
   */
  async applyBatch(place: Position, writes: readonly KeptWrite[]): Promise<Decision | undefined> {
    const first = writes[0] as KeptWrite;
    const last = writes.at(-1) as KeptWrite;
    const mark = `${last.id} applied ${last.batch}`;
    const { succeeded, results, revision } = await this.#store().txn(
      {
        if: [
          key(this.#keyOf(place)).value.equals(place.mark),
          ...writes.flatMap((write) => write.if),
        ],
        do: [...writes.flatMap((write) => write.do), this.#put(place, mark)],
        else: [get(this.#keyOf(place))],
      },
      { traceparent: writes.find((write) => write.traceparent)?.traceparent },
    );
    if (succeeded) return { isDecided: true, mark, revision };
    const found = decisionFrom(first, results[0]);
    return !found.isDecided && found.found === place.mark ? undefined : found;
  }

  /**
   * Finishes an undecided write without applying it. That also fences off any attempt that is still
   * in flight.
   */
  async close(place: Position, write: KeptWrite, how: string): Promise<Decision> {
    const mark = `${write.id} ${how}`;
    const { succeeded, results, revision } = await this.#store().txn({
      if: [key(this.#keyOf(place)).value.equals(place.mark)],
      do: [this.#put(place, mark)],
      else: [get(this.#keyOf(place))],
    });
    return succeeded ? { isDecided: true, mark, revision } : decisionFrom(write, results[0]);
  }

  #keyOf({ box }: Position): string {
    return this.#prefix + box;
  }

  #put(place: Position, mark: string): PutOperation<Bytes> {
    return put(this.#keyOf(place), utf8(mark), { ttl: MARKER_SECONDS });
  }
}

function decisionFrom(write: KeptWrite, { entry }: GetResult<Bytes>): Decision {
  const found = valueOf(entry);
  if (entry === undefined || found === undefined || !isNamedBy(write, found)) {
    return { isDecided: false, found };
  }
  return { isDecided: true, mark: found, revision: entry.modRevision };
}

function valueOf(entry: { readonly bytes: Bytes } | undefined): string | undefined {
  return entry && textOf(entry.bytes);
}

const FAILED = "failed";

/** Formats the marker entry of a write that the cluster rejects. */
export function failedMark({ status, message }: Reason): string {
  return `${FAILED} ${status} ${message.slice(0, REASON_CHARACTERS_MAX)}`;
}

/** Parses the outcome out of a marker value. */
export function parseMark(mark: string): {
  readonly how: "applied" | "refused" | "discarded";
  readonly reason: Reason;
} {
  const [, how, status, ...words] = mark.split(" ");
  if (how === FAILED) {
    return { how: "refused", reason: { status: status as StatusName, message: words.join(" ") } };
  }
  const message = "a condition no longer holds: nothing was written";
  const reason = { status: "failedPrecondition", message } as const;
  return { how: how === "applied" || how === "discarded" ? how : "refused", reason };
}
