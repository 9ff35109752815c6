/**
 * Bounds the memory of one client's live results. A run reserves its result's size before it starts, and
 * none starts while earlier results wait for the client. So a hundred large results leave one after the
 * other, as fast as the client reads them.
 */
import { pause } from "../../base/time/timers.ts";
import { isResponseTooLarge } from "../../transport/shrink-page.ts";
import { VALUE_BYTES_MAX } from "../arguments.ts";
import { scheduleOf } from "../timers.ts";
import type { HostTimers } from "../timers.ts";

/** This is half of what the edge buffers for a client before it disconnects it. */
export const WINDOW_BYTES = 8 * 1024 * 1024;
/** How often the first waiting run looks whether the client has read on. */
const POLL_MILLISECONDS = 20;
/** A result may outgrow the last one by this factor without a second run. */
const GROWTH = 1.25;

export interface WindowClient {
  readonly timers: HostTimers;
  /** Whether results wait until the client has read on. It is false once the client is gone. */
  isBacklogged(): boolean;
}

export class ResultWindow {
  readonly #client: WindowClient;
  #reservedBytes = 0;
  /** The runs that wait for room, and the promise of the last of them. */
  #waiting = 0;
  #last: Promise<void> = Promise.resolve();

  constructor(client: WindowClient) {
    this.#client = client;
  }

  /**
   * Calls `run` with the size that its result may have, and once more without a bound if that was
   * too small. `subscriptions` is their number on the connection, and `lastBytes` the last result's size.
   */
  async carry<Result>(
    { subscriptions, lastBytes }: { readonly subscriptions: number; readonly lastBytes: number },
    run: (resultBytesMax: number | undefined) => Promise<Result>,
  ): Promise<Result> {
    // With their equal shares, all subscriptions run at once while the client keeps up.
    const share = WINDOW_BYTES / 2 / subscriptions;
    const bytes = Math.ceil(Math.max(share, GROWTH * lastBytes));
    try {
      if (bytes < VALUE_BYTES_MAX) return await this.#holding(bytes, () => run(bytes));
    } catch (error) {
      if (!isResponseTooLarge(error)) throw error;
    }
    return this.#holding(VALUE_BYTES_MAX, () => run(undefined));
  }

  async #holding<Result>(bytes: number, run: () => Promise<Result>): Promise<Result> {
    if (this.#waiting === 0 && this.#hasRoom(bytes)) this.#reservedBytes += bytes;
    else await this.#reserveInTurn(bytes);
    try {
      return await run();
    } finally {
      this.#reservedBytes -= bytes;
    }
  }

  /** The wait ends, because runs time out and a client that stops reading is disconnected. */
  #reserveInTurn(bytes: number): Promise<void> {
    this.#waiting += 1;
    this.#last = this.#last.then(async () => {
      while (!this.#hasRoom(bytes))
        await pause(POLL_MILLISECONDS, undefined, scheduleOf(this.#client.timers));
      this.#waiting -= 1;
      this.#reservedBytes += bytes;
    });
    return this.#last;
  }

  #hasRoom(bytes: number): boolean {
    return this.#reservedBytes + bytes <= WINDOW_BYTES && !this.#client.isBacklogged();
  }
}
