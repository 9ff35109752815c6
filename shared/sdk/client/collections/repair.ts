/**
 * Repairs index entries while queries and writes go on. The records are the truth. A *pass* checks the
 * collection's keys as `check.ts` does, and rewrites each suspect in a transaction that reads it again.
 *
 * The key `verified` says what has been checked. Its invariant: every key that is not newer than
 * `revision` was sound under the declaration with this `fingerprint`. So a pass reads only newer keys,
 * unless the fingerprint has changed, or there are signs of damage that no newer key shows.
 */
import { assert } from "../../../base/assert.ts";
import type { Bytes } from "../../../base/bytes.ts";
import { get, key, put } from "../data/operations.ts";
import type { Store } from "../store/store.ts";
import { json } from "../data/values.ts";
import type { StmRun } from "../transactions/stm.ts";
import type { WaitOptions } from "../../../transport/signals.ts";
import { Batches } from "./batches.ts";
import { checkedPages } from "./check.ts";
import type { Finding } from "./check.ts";
import type { Declaration } from "./declaration.ts";
import { CATALOG, MANIFESTS, RECORDS, VERIFIED, decodeVerified } from "./layout.ts";
import type { Pass, Verified } from "./layout.ts";
import { CollectionWriter, isRecordError } from "./writer.ts";
import type { Clock } from "./writer.ts";

/** A collection in one place, and the options of the calls that build or repair it. */
export interface Site<Value> {
  readonly declared: Declaration<Value>;
  /** The store, in the collection's namespace. */
  readonly keys: Store<Bytes>;
  readonly clock: Clock;
  readonly wait: WaitOptions;
}

/** A pass stores its position after this many pages. */
const PAGES_PER_STEP = 8;

export class Repair<Value> {
  /** The records that it has rewritten or cleared away. */
  repaired = 0;
  /** The records that it has checked. */
  checked = 0;
  /** The store's revision when its pass began, which may have been in an earlier call. */
  startRevision = 0;
  /** The compared indexes in which a record has other keys. The repair stops there, because they need a rebuild. */
  differing: readonly string[] = [];
  readonly #site: Site<Value>;
  readonly #compared: readonly string[];
  readonly #batches: Batches;

  /** `compared` names the indexes whose keys are only presumed to be the declared ones (`identity.ts`). */
  constructor(site: Site<Value>, compared: readonly string[]) {
    this.#compared = compared;
    this.#site = site;
    this.#batches = new Batches(site.keys, site.wait);
  }

  /**
   * Yields the number of checked records, wherever another `Repair` could resume. If a record can't
   * be repaired, this throws its error after it has repaired the others.
   */
  async *steps(): AsyncGenerator<number, void, void> {
    const { declared, keys, wait } = this.#site;
    const { entries, revision: startRevision } = await keys.list(VERIFIED, { ...wait, limit: 1 });
    const stored = decodeVerified(entries[0]?.bytes);
    const verified = stored?.fingerprint === declared.fingerprint ? stored : undefined;
    const revision = verified?.revision ?? 0;
    // A restore or an import may have brought this key from a store with other revisions.
    const isTrusted = revision > 0 && revision < (entries[0]?.modRevision ?? 0);
    const begun = verified?.pass ?? { startRevision };
    this.startRevision = begun.startRevision;
    yield* this.#pass(isTrusted ? revision : 0, begun);
    if (this.differing.length > 0) return;
    if (isTrusted && (await this.#showsOlderDamage())) yield* this.#pass(0, { startRevision });
  }

  /** Repairs the keys that are newer than `revision`. */
  async *#pass(revision: number, begun: Pass): AsyncGenerator<number, void, void> {
    const { declared, keys, wait } = this.#site;
    const { startRevision } = begun;
    let { failedId } = begun;
    let pages = 0;
    const scope = { newerThan: revision, after: begun.after };
    for await (const page of checkedPages(declared, keys, wait, scope)) {
      const rekeyed = page.findings.filter(({ hasOtherKeys }) => hasOtherKeys);
      this.differing = this.#compared.filter((name) => rekeyed.some(({ index }) => index === name));
      if (this.differing.length > 0) return;
      const failedHere = await this.#repairAll(page.findings);
      failedId ??= failedHere;
      this.checked += page.records;
      pages += 1;
      if (pages % PAGES_PER_STEP !== 0) continue;
      await this.#save({ revision, pass: { startRevision, after: page.lastKey, failedId } });
      yield this.checked;
    }
    if (failedId !== undefined) {
      await this.#save({ revision });
      await this.#repairOrThrow(failedId);
      // That record was mended meanwhile, but others may have failed too.
      yield this.checked;
      return yield* this.#pass(revision, { startRevision });
    }
    const isUnchanged = revision > 0 && pages === 0 && begun.after === undefined;
    if (!isUnchanged) await this.#save({ revision: startRevision });
  }

  /** A deleted record leaves its manifest behind, and a changed function shows in the first records. */
  async #showsOlderDamage(): Promise<boolean> {
    const { declared, keys, wait } = this.#site;
    const countOf = (prefix: string) => get({ prefix }, { countOnly: true });
    const { results } = await keys.txn({ do: [countOf(RECORDS), countOf(MANIFESTS)] }, wait);
    if (results[0]?.count !== results[1]?.count) return true;
    const { value: sample } = await checkedPages(declared, keys, wait).next();
    // An invalid record may have sound entries, and would then cause a whole pass at each call.
    return sample?.findings.some(({ kind }) => kind !== "invalid") ?? false;
  }

  /** Returns the ID of a record that can't be repaired, if there is one. */
  async #repairAll(findings: readonly Finding[]): Promise<string | undefined> {
    let failedId: string | undefined;
    let rest = findings;
    while (rest.length > 0) {
      const batch = await this.#batches.commit(
        (run, size) => this.#repairIn(run, rest.slice(0, size)),
        () => rest[0]?.id,
      );
      assert(batch.handled > 0, "each batch handles a finding");
      rest = rest.slice(batch.handled);
      this.repaired += batch.repaired;
      failedId ??= batch.failedId;
    }
    return failedId;
  }

  async #repairIn(
    run: StmRun<Bytes>,
    findings: readonly Finding[],
  ): Promise<{ handled: number; repaired: number; failedId: string | undefined }> {
    const writer = new CollectionWriter(this.#site.declared, run, this.#site.clock);
    const ids = new Set(
      findings.flatMap(({ twinId, id }) => [twinId, id]).filter((id) => id !== undefined),
    );
    await Promise.allSettled([...ids].map((id) => writer.prefetchRepair(id)));
    let repaired = 0;
    let failedId: string | undefined;
    for (const id of ids) {
      try {
        if (await writer.repair(id)) repaired += 1;
      } catch (error) {
        if (!isRecordError(error)) throw error;
        failedId ??= id;
      }
    }
    for (const { id, strayKey } of findings) {
      if (strayKey !== undefined && id !== undefined) await writer.deleteIfStray(strayKey, id);
    }
    return { handled: findings.length, repaired, failedId };
  }

  async #repairOrThrow(id: string): Promise<void> {
    const { declared, clock } = this.#site;
    await this.#batches.commit(
      (run) => new CollectionWriter(declared, run, clock).repair(id),
      () => id,
    );
  }

  /** A collection that was deleted meanwhile gets no key. */
  async #save(state: Omit<Verified, "fingerprint">): Promise<void> {
    const { declared, keys, wait } = this.#site;
    const verified = json<Verified>().encode({ fingerprint: declared.fingerprint, ...state });
    await keys.txn({ if: [key(CATALOG).exists()], do: [put(VERIFIED, verified)] }, wait);
  }
}
