/** Clients that write and read one store through `openStore`, and record a history for the checker. */
import { RpcError } from "../../../shared/api/errors.ts";
import type { Store } from "../../../shared/sdk/client/store/store.ts";
import { observedKv } from "../../../node-runner/cli/commands/diagnostics/consistency/register-workload.ts";
import type {
  Answer,
  Operation,
  Request,
} from "../../../node-runner/cli/commands/diagnostics/consistency/history.ts";
import {
  checkLinearizable,
  type CheckOptions,
} from "../../../node-runner/cli/commands/diagnostics/consistency/linearizability.ts";
import type { Edge } from "./platform/platform.ts";
import type { Run } from "./run.ts";

export const KEYS = ["a", "b", "c"];

/** An isolate of the edge, or a client with a connection of its own. */
type Caller = Pick<Edge, "withStore">;

export class StoreClients {
  readonly #run: Run;
  readonly #store: string | undefined;
  readonly #operations: Operation[] = [];

  /** `store` is undefined for the default store. */
  constructor(run: Run, store: string | undefined) {
    this.#run = run;
    this.#store = store;
  }

  /** Adds an operation to the history. Its outcome is unknown until the caller sets it. */
  begin(request: Request): Operation {
    const id = this.#operations.length;
    const invoked = this.#run.world.now;
    const operation: Operation = { id, request, invoked, returned: undefined, outcome: "unknown" };
    this.#operations.push(operation);
    return operation;
  }

  end(operation: Operation, outcome: Answer | "refused"): void {
    operation.returned = this.#run.world.now;
    operation.outcome = outcome;
  }

  put(edge = this.#run.edge()): Promise<Answer> {
    const [key, value] = [this.#run.prng.pick(KEYS), `v${this.#operations.length}`];
    return this.perform(edge, { kind: "put", key, value, lease: 0n }, async (store) => ({
      revision: (await store.put(key, value)).revision,
    }));
  }

  read(edge: Caller = this.#run.edge()): Promise<Answer> {
    const request = {
      kind: "range",
      key: "a",
      end: "z",
      serializable: false,
      atRevision: 0,
    } as const;
    return this.perform(edge, request, async (store) => {
      const { entries, revision } = await store.list({ from: "a", to: "z" });
      return { revision, kvs: entries.map(observedKv) };
    });
  }

  /** Sends requests until the faults are over. `writeShare` of them are puts. */
  async keepBusy(writeShare: number, pauseMilliseconds: number): Promise<void> {
    const run = this.#run;
    while (run.faults.isActive) {
      await (run.prng.chance(writeShare) ? this.put() : this.read()).catch(() => undefined);
      await run.pause(pauseMilliseconds);
    }
  }

  /** Returns the highest revision that any client was told before this time of the world. */
  acknowledgedBefore(time: number): number {
    return this.#operations.reduce(
      (highest, { outcome, returned = Infinity }) =>
        typeof outcome === "object" && returned < time
          ? Math.max(highest, outcome.revision)
          : highest,
      1,
    );
  }

  checkHistory(options?: CheckOptions): void {
    const verdict = checkLinearizable(this.#operations, options);
    if (!verdict.ok) throw new Error(`not linearizable: ${verdict.reason}`);
  }

  /** Sends a request, and records it in the history. */
  async perform(
    edge: Caller,
    request: Request,
    send: (store: Store<string>) => Promise<Answer>,
  ): Promise<Answer> {
    const { world } = this.#run;
    const operation = this.begin(request);
    try {
      const answer = await edge.withStore(this.#store, send);
      world.note(`${request.kind} ${operation.id}: revision ${answer.revision}`);
      this.#run.count("acknowledged");
      this.end(operation, answer);
      return answer;
    } catch (error) {
      world.note(`${request.kind} ${operation.id}: ${String(error)}`);
      if (error instanceof RpcError && error.outcome === "none") this.end(operation, "refused");
      throw error;
    }
  }
}
