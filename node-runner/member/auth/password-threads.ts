/**
 * A pool of worker threads for bcrypt. A hash takes 100 ms, which would block the event loop.
 * Threads start on demand and never keep the process alive.
 *
 * This file is also the threads' entry point; in the bundled executable, `main.ts` loads it there.
 */
import { availableParallelism } from "node:os";
import { URL } from "node:url";
import { parentPort, workerData, Worker } from "node:worker_threads";
import { assert } from "../../../shared/base/assert.ts";
import type { PasswordHasher } from "../../../shared/peer/host.ts";
import { bcryptPasswords } from "../../../shared/peer/service/auth/bcrypt-passwords.ts";

/** Threads that verify passwords. The other cores are left for requests. */
const PASSWORD_THREADS_MAX = 4;

const MARK = "quorate passwords";

type Question =
  | { readonly kind: "hash"; readonly password: string; readonly cost: number }
  | { readonly kind: "matches"; readonly password: string; readonly hash: string };

type Reply = { readonly result: string | boolean } | { readonly error: string };

interface Waiting {
  readonly question: Question;
  resolve(result: string | boolean): void;
  reject(error: Error): void;
}

export class PasswordThreads implements PasswordHasher {
  readonly #threadsMax = Math.min(PASSWORD_THREADS_MAX, availableParallelism());
  #idle: Worker[] = [];
  readonly #busy = new Map<Worker, Waiting>();
  readonly #queue: Waiting[] = [];

  /** Starts the first thread ahead of need, since that takes half a second of CPU time. */
  prepare(): void {
    if (this.#idle.length + this.#busy.size === 0) this.#idle.push(this.#start());
  }

  async hash(password: string, cost: number): Promise<string> {
    return (await this.#ask({ kind: "hash", password, cost })) as string;
  }

  async matches(password: string, hash: string): Promise<boolean> {
    return (await this.#ask({ kind: "matches", password, hash })) as boolean;
  }

  #ask(question: Question): Promise<string | boolean> {
    return new Promise((resolve, reject) => {
      this.#queue.push({ question, resolve, reject });
      this.#next();
    });
  }

  #next(): void {
    const hasThread = this.#idle.length > 0 || this.#busy.size < this.#threadsMax;
    const waiting = hasThread ? this.#queue.shift() : undefined;
    if (waiting === undefined) return;
    const thread = this.#idle.pop() ?? this.#start();
    this.#busy.set(thread, waiting);
    thread.postMessage(waiting.question);
  }

  #start(): Worker {
    // By default each thread reserves 512 MiB of address space for code, which `ulimit -v` counts.
    const resourceLimits = { codeRangeSizeMb: 16 };
    const thread = new Worker(new URL(import.meta.url), { workerData: MARK, resourceLimits });
    thread.unref();
    thread.on("message", (response: Reply) => {
      const waiting = this.#free(thread);
      this.#idle.push(thread);
      if ("error" in response) waiting?.reject(new Error(response.error));
      else waiting?.resolve(response.result);
      this.#next();
    });
    let cause: unknown;
    thread.on("error", (error) => (cause = error));
    // The thread's request fails with it; the next request starts a new thread.
    thread.on("exit", () => {
      this.#idle = this.#idle.filter((each) => each !== thread);
      this.#free(thread)?.reject(new Error("the password hashing thread exited", { cause }));
      this.#next();
    });
    return thread;
  }

  #free(thread: Worker): Waiting | undefined {
    const waiting = this.#busy.get(thread);
    this.#busy.delete(thread);
    return waiting;
  }
}

if (workerData === MARK) {
  const port = parentPort;
  assert(port !== null, "the thread has a port");
  port.on("message", (question: Question) => {
    const { password } = question;
    const asked =
      question.kind === "hash"
        ? bcryptPasswords.hash(password, question.cost)
        : bcryptPasswords.matches(password, question.hash);
    void asked
      .then((result): Reply => ({ result }))
      .catch((error: unknown): Reply => ({ error: String(error) }))
      .then((response) => port.postMessage(response));
  });
}
