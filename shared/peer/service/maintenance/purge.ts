/**
 * Removes what a member still stores of deleted data after a compaction: results in the deduplication table, unused
 * space in its database, and its log.
 *
 * Like a defragmentation, this is no command in the log, where the texts to remove would be stored again. It changes
 * nothing that decides a later entry, so members may differ in it. `purge-round.ts` takes it to all members.
 */
import { EMPTY, hexOf, utf8, type Bytes } from "../../../base/bytes.ts";
import type { PurgeCall, PurgeReply } from "../../../wire/peer-call.ts";
import type { Duty } from "../../duty.ts";
import { pauseOn } from "../../host.ts";
import type { ServiceContext } from "../context.ts";
import type { Compactor } from "./compactor.ts";

const POLL_MILLISECONDS = 50;
/** The longest wait for other members, the disk or the backup. */
const WAIT_MILLISECONDS = 120_000;
const NO_OP = { kind: "txn", compares: [], success: [], failure: [] } as const;

export interface PurgeParts {
  readonly compactor: Compactor;
  isReceivingSnapshot(): boolean;
}

interface Run {
  readonly index: number;
  /** A hash of the texts, since two purges may have one index. */
  readonly digest: string;
  /** A snapshot may bring the data back, so a run holds only for the state with which it began. */
  readonly replacements: number;
  status: PurgeReply["status"];
  detail: string;
}

/** Concurrent purges each poll until all members are done, so a few finished runs are remembered. */
const RUNS_MAX = 8;

export class Purge implements Duty {
  readonly #context: ServiceContext;
  readonly #parts: PurgeParts;
  #runs: Run[] = [];
  #isStopped = false;

  constructor(context: ServiceContext, parts: PurgeParts) {
    this.#context = context;
    this.#parts = parts;
  }

  get isBusy(): boolean {
    return this.#runs[0]?.status === "running";
  }

  stop(): void {
    this.#isStopped = true;
  }

  /** Begins the purge unless it has begun, and reports how far it is. */
  respond(call: PurgeCall): PurgeReply {
    const { replacements } = this.#context.state;
    const { index } = call;
    const hasher = this.#context.host.sha256();
    hasher.update(utf8(call.texts.map(hexOf).join()));
    const digest = hexOf(hasher.digest());
    let run = this.#runs.find(
      (each) =>
        each.index === index && each.digest === digest && each.replacements === replacements,
    );
    if (run === undefined) {
      if (this.isBusy) return { kind: "purge", status: "running", detail: "ends another purge" };
      run = { index, digest, replacements, status: "running", detail: "" };
      this.#runs = [run, ...this.#runs].slice(0, RUNS_MAX);
      void this.#run(run, call.texts);
    }
    return { kind: "purge", status: run.status, detail: run.detail };
  }

  async #run(run: Run, texts: readonly Bytes[]): Promise<void> {
    const { state, host } = this.#context;
    try {
      run.detail = "catches up";
      await this.#until(() => state.appliedIndex >= run.index);
      run.detail = "removes the history";
      await new Promise<void>((resolve) => this.#parts.compactor.whenDone(resolve));
      run.detail = "searches the results of recent writes";
      await this.#dropResults(texts);
      run.detail = "rewrites its database";
      await this.#flush();
      await state.backend.defragment({ isFresh: true });
      run.detail = "drops its log, once the followers and the backup have that";
      await this.#dropLog(run.index);
      run.status = "done";
      host.report("info", "purged deleted data", { index: run.index });
    } catch (error) {
      run.status = "failed";
      run.detail += `: ${(error as Error).message}`;
    }
  }

  async #dropResults(texts: readonly Bytes[]): Promise<void> {
    const { host, state, turns } = this.#context;
    const { backend, writes } = state;
    let start: Bytes | undefined = EMPTY;
    const step = (): boolean => {
      if (backend.congested || this.#parts.isReceivingSnapshot()) return false;
      try {
        const found = writes.findResults(texts, start as Bytes);
        backend.apply(backend.visibleIndex, (writer) => writes.dropResults(found.clients, writer));
        start = found.next;
        return true;
      } catch (error) {
        // Damage needs a repair, and a partial write must not become durable.
        host.fatal(error as Error);
        throw error;
      }
    };
    const isDone = (): boolean => start === undefined;
    while (!isDone()) {
      await this.#until(step);
      await turns.next();
    }
  }

  async #dropLog(index: number): Promise<void> {
    const { host, consensus } = this.#context;
    const isGone = host.log.rotate?.(index);
    await this.#flush();
    await this.#until(() => {
      consensus.compactLog();
      return host.log.firstIndex > index && isGone?.() !== false;
    });
  }

  /** A backend reports its durability by index, so an entry must follow the writes that were outside the log. */
  async #flush(): Promise<void> {
    const { backend } = this.#context.state;
    const index = await applyNoOp(this.#context);
    await this.#until(() => {
      backend.flush();
      return backend.durableIndex >= index;
    });
  }

  async #until(isDone: () => boolean): Promise<void> {
    const { host, consensus, storage } = this.#context;
    const deadline = host.now() + WAIT_MILLISECONDS;
    for (;;) {
      if (this.#isStopped) throw new Error("it has stopped");
      if (storage.state.kind !== "healthy") throw new Error("its storage is damaged");
      if (isDone()) return;
      if (host.now() >= deadline) throw new Error(`no progress in ${WAIT_MILLISECONDS / 1000} s`);
      consensus.wake();
      await pauseOn(host, POLL_MILLISECONDS);
    }
  }
}

/** Appends an entry without effect, and resolves to an applied index that includes it. */
export function applyNoOp({ consensus, state }: ServiceContext): Promise<number> {
  return new Promise((resolve, failed) => {
    consensus.propose(NO_OP, { applied: () => resolve(state.appliedIndex), failed });
  });
}
