/** Logs the callers that exceed a rate at the edge. Their refused calls reach no member, so no report has them. */
import { logJson } from "../../shared/base/log-json.ts";

const PERIOD_MILLISECONDS = 60_000;
const CALLERS_PER_PERIOD_MAX = 10;

export class RefusalLog {
  readonly #logged = new Set<string>();
  #endsAt = -Infinity;

  add(store: string | undefined, caller: string, error: Error): void {
    const now = Date.now();
    if (now >= this.#endsAt) {
      this.#logged.clear();
      this.#endsAt = now + PERIOD_MILLISECONDS;
    }
    const key = `${store ?? ""}\n${caller}`;
    if (this.#logged.has(key) || this.#logged.size >= CALLERS_PER_PERIOD_MAX) return;
    this.#logged.add(key);
    console.warn(
      logJson({ level: "warn", message: "a caller is over its limit", store, caller, error }),
    );
  }
}
