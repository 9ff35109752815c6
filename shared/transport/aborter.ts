/**
 * An `AbortController` that creates its signal on first use. An RPC to a Durable Object takes no
 * signal, and in workerd an unused one costs about 2 % of the CPU time of a request.
 */
export class Aborter {
  #controller: AbortController | undefined;
  #reject: ((reason: unknown) => void) | undefined;

  get signal(): AbortSignal {
    return (this.#controller ??= new AbortController()).signal;
  }

  get isAborted(): boolean {
    return this.#controller?.signal.aborted ?? false;
  }

  abort(reason?: unknown): void {
    (this.#controller ??= new AbortController()).abort(reason);
    this.#reject?.(this.signal.reason);
  }

  /** Settles like `work`, or rejects on abort, even if the work ignores the signal. Call it once. */
  race<Result>(work: Promise<Result>): Promise<Result> {
    return new Promise((resolve, reject) => {
      if (this.isAborted) reject(this.signal.reason);
      this.#reject = reject;
      work.then(resolve, reject);
    });
  }
}
