/**
 * Remembers the store's revision and compacted revision after each recent log entry, so that members can
 * compare them at one applied index although they apply at different times. It is not stored.
 *
 * Most entries add one revision, so only the exceptions are recorded.
 */
import type { StorePosition } from "../../wire/peer-call.ts";

/** With this many exceptions, the older half is dropped. The rest must outlast a call between members. */
const EXCEPTIONS_MAX = 2048;

type Revisions = Omit<StorePosition, "index">;

export class RevisionTrail {
  readonly #store: Revisions;
  /** In the order of the log, and never empty. From each to the next, the revision grows with the index. */
  #exceptions: StorePosition[] = [];
  #lastIndex = 0;

  constructor(store: Revisions, appliedIndex: number) {
    this.#store = store;
    this.restart(appliedIndex);
  }

  /** Forgets everything but the current state, which a snapshot has brought. */
  restart(index: number): void {
    const { revision, compactRevision } = this.#store;
    this.#exceptions = [{ index, revision, compactRevision }];
    this.#lastIndex = index;
  }

  /** Called after each entry. */
  applied(index: number): void {
    const { revision, compactRevision } = this.#store;
    const exceptions = this.#exceptions;
    const last = exceptions[exceptions.length - 1] as StorePosition;
    this.#lastIndex = index;
    const isInStep = revision - last.revision === index - last.index;
    if (isInStep && compactRevision === last.compactRevision) return;
    if (exceptions.length === EXCEPTIONS_MAX) exceptions.splice(0, EXCEPTIONS_MAX / 2);
    exceptions.push({ index, revision, compactRevision });
  }

  /** Returns undefined for an index that is forgotten or not yet applied. */
  at(index: number): StorePosition | undefined {
    const from = this.#exceptions.findLast((each) => each.index <= index);
    // Before the first entry, a restored member has data, and one that joins it has none.
    if (from === undefined || index === 0 || index > this.#lastIndex) return undefined;
    return { ...from, index, revision: from.revision + (index - from.index) };
  }
}
