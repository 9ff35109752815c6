/** Bounds the backup's waits: each ends at a deadline, and all end when the member stops leading. */
import type { Host } from "../host.ts";
import { BackupError } from "./bucket.ts";
import type { Bucket } from "./bucket.ts";

/** Enough for an object of 4 MiB at 150 kB/s. */
const WAIT_MILLISECONDS = 30_000;

/** The work has ended because this member no longer leads. The next leader continues it. */
export class DeposedError extends Error {
  override readonly name = "DeposedError";
}

export class Deadlines {
  readonly #host: Pick<Host, "schedule">;
  readonly #milliseconds: number;
  readonly #pending = new Set<(error: Error) => void>();
  #isClosed = false;

  constructor(host: Pick<Host, "schedule">, milliseconds = WAIT_MILLISECONDS) {
    this.#host = host;
    this.#milliseconds = milliseconds;
  }

  /** Rejects at the deadline, even if `work` ignores its signal. */
  run<Result>(work: (signal: AbortSignal) => Promise<Result>): Promise<Result> {
    if (this.#isClosed) return Promise.reject(new DeposedError());
    return new Promise((resolve, reject) => {
      const controller = new AbortController();
      const finish = (): void => {
        cancel();
        this.#pending.delete(abort);
      };
      const abort = (error: Error): void => {
        finish();
        controller.abort(error);
        reject(error);
      };
      const cancel = this.#host.schedule(this.#milliseconds, () =>
        abort(new BackupError(`no response within ${this.#milliseconds / 1000} s`)),
      );
      this.#pending.add(abort);
      work(controller.signal).finally(finish).then(resolve, reject);
    });
  }

  /** `milliseconds` must be less than the deadline. */
  sleep(milliseconds: number): Promise<void> {
    return this.run(
      (signal) =>
        new Promise((resolve) => {
          signal.addEventListener("abort", this.#host.schedule(milliseconds, resolve));
        }),
    );
  }

  around(bucket: Bucket): Bucket {
    return {
      put: (name, bytes) => this.run((signal) => bucket.put(name, bytes, signal)),
      get: (name) => this.run((signal) => bucket.get(name, signal)),
      list: (range) => this.run((signal) => bucket.list(range, signal)),
      delete: (names) => this.run((signal) => bucket.delete(names, signal)),
    };
  }

  /** Rejects all waits, and all later ones. */
  close(): void {
    this.#isClosed = true;
    for (const abort of this.#pending) abort(new DeposedError());
  }
}
