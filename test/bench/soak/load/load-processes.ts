/** Spreads the clients over processes, so that none runs out of descriptors or delays the measurements. */
import { fork, type ChildProcess } from "node:child_process";
import { on } from "node:events";
import { join } from "node:path";
import type { Size } from "../options.ts";
import type { Population } from "./population.ts";
import type { Target } from "./session.ts";

const CLIENTS_PER_PROCESS = 5000;
const RESPONSE_MILLISECONDS_MAX = 20 * 60_000;

type ResultOf<Method extends keyof Population> = Awaited<ReturnType<Population[Method]>>;

export class LoadProcesses implements Disposable {
  readonly #children: ChildProcess[];
  #requests = 0;

  constructor(target: Target, whole: Size) {
    const count = Math.ceil(whole.clients / CLIENTS_PER_PROCESS);
    this.#children = Array.from({ length: count }, (_, index) => {
      const clients = Math.floor((whole.clients + index) / count);
      const size = { ...whole, clients, calls: whole.calls / count, churn: whole.churn / count };
      const env = { ...process.env, SOAK_LOAD: JSON.stringify({ target, size }) };
      return fork(join(import.meta.dirname, "population-main.ts"), { env });
    });
  }

  fill(): Promise<void> {
    return this.#ask(this.#children[0] as ChildProcess, "fill");
  }

  all<Method extends keyof Population>(method: Method): Promise<ResultOf<Method>[]> {
    return Promise.all(this.#children.map((child) => this.#ask(child, method)));
  }

  async connected(): Promise<number> {
    return (await this.all("connected")).reduce((sum, each) => sum + each);
  }

  [Symbol.dispose](): void {
    for (const child of this.#children) child.kill();
  }

  async #ask<Method extends keyof Population>(
    child: ChildProcess,
    method: Method,
  ): Promise<ResultOf<Method>> {
    this.#requests += 1;
    const id = this.#requests;
    const signal = AbortSignal.timeout(RESPONSE_MILLISECONDS_MAX);
    const messages = on(child, "message", { close: ["exit"], signal });
    child.send({ id, method });
    for await (const [message] of messages) {
      const response = message as { id: number; result: ResultOf<Method>; error?: string };
      if (response.id !== id) continue;
      if (response.error !== undefined) throw new Error(response.error);
      return response.result;
    }
    throw new Error("a process of the load has exited");
  }
}
