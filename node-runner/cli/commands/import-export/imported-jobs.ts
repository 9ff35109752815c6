/** Leaves the jobs out of an import, or warns of them, because the target would run them as their source does. */
import { UPKEEP_QUEUE } from "../../../../shared/sdk/client/functions/index-upkeep.ts";
import { printable } from "../../output/escaped-output.ts";
import { queueKeyOf } from "../../../../shared/app-health/queue-keys.ts";
import type { ImportedKey } from "./import-formats.ts";

/** Each tenant may have queues of its own, so the warnings stop after this many. */
const WARNED_QUEUES_MAX = 10;

/** One instance serves one pass over the input. */
export class ImportedJobs {
  readonly #areLeftOut: boolean;
  readonly #warn: (text: string) => void;
  readonly #warned = new Set<string>();

  constructor(areLeftOut: boolean, warn: (text: string) => void) {
    this.#areLeftOut = areLeftOut;
    this.#warn = warn;
  }

  /** Returns whether the key is to be imported. */
  admits(item: ImportedKey): boolean {
    const found = queueKeyOf(item);
    if (found === undefined) return true;
    const { kind, queue } = found;
    const wouldRun = kind === "ready" || kind === "later" || kind === "held";
    if (wouldRun && queue !== UPKEEP_QUEUE) this.#report(printable(queue));
    return !this.#areLeftOut;
  }

  #report(queue: string): void {
    if (this.#warned.has(queue) || this.#warned.size === WARNED_QUEUES_MAX) return;
    this.#warned.add(queue);
    this.#warn(
      this.#areLeftOut
        ? `The jobs of the queue ${queue} are left out.\n`
        : `Warning: the input has jobs of the queue ${queue}, which will run in this store too. --without-jobs leaves them out.\n`,
    );
  }
}
