/**
 * An `AbortController` that creates its signal on first use. In workerd, a signal with one listener
 * costs about 5 % of the edge's CPU time for a request, and an RPC to a Durable Object takes none.
 */
export class Aborter {
  isAborted = false;
  #controller: AbortController | undefined;
  #reject: ((reason: unknown) => void) | undefined;

  get signal(): AbortSignal {
    return (this.#controller ??= new AbortController()).signal;
  }

  abort(reason?: unknown): void {
    this.isAborted = true;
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
