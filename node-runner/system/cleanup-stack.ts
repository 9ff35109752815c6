/** A list of what to close if a start fails. Unlike `AsyncDisposableStack`, it ignores the errors of its steps. */
export class CleanupStack {
  readonly #steps: (() => void | Promise<void>)[] = [];

  defer(step: () => void | Promise<void>): void {
    this.#steps.push(step);
  }

  clear(): void {
    this.#steps.length = 0;
  }

  /** Runs all steps in reverse order. It never rejects, because the error that caused the cleanup is the useful one. */
  async run(): Promise<void> {
    for (const step of this.#steps.splice(0).reverse()) {
      await Promise.resolve()
        .then(step)
        .catch(() => undefined);
    }
  }
}
