/**
 * The alarm of a voter that sleeps, over its Durable Object's storage. An object has one, so it is set
 * for the member or for the app's jobs, whichever comes first. It writes only what changes.
 */
import type { SleepHost } from "../../shared/peer/host.ts";

const FAILURES_KEY = "sleepFailures";
/** A fired alarm is replaced by one this much later, in case the object fails before it sets its own. */
const REFIRE_MILLISECONDS = 30_000;

/** The part of `DurableObjectStorage` that it uses. */
interface AlarmStorage {
  getAlarm(): Promise<number | null>;
  setAlarm(time: number): Promise<void>;
  deleteAlarm(): Promise<void>;
  readonly kv: { get(key: string): unknown; put(key: string, value: number): void };
}

export class ObjectAlarm implements SleepHost {
  readonly #onAsleep: () => void;
  readonly #storage: AlarmStorage;
  #failures: number | undefined;
  /** The alarm that was last asked for. Null: none; undefined: nothing was asked since the start. */
  #wanted: number | null | undefined;
  #jobsAt = Infinity;
  /** Whether the stored alarm is an extra one, in place of the wanted one. */
  #isInterrupting = false;
  /**
   * "awake": an alarm has woken the member, which sets the next one when it falls asleep. "early": until
   * then, the stored alarm stays at a time that the jobs no longer need.
   */
  #afterAlarm: "awake" | "early" | "settled" = "settled";
  /** Counts the updates of the stored alarm. Only the latest one writes, since each write is a billed row. */
  #updates = 0;

  constructor(storage: AlarmStorage, fellAsleep: () => void) {
    this.#storage = storage;
    this.#onAsleep = fellAsleep;
  }

  fellAsleep(): void {
    if (this.#afterAlarm === "early") void this.#store();
    this.#afterAlarm = "settled";
    this.#onAsleep();
  }

  get failures(): number {
    this.#failures ??= (this.#storage.kv.get(FAILURES_KEY) as number | undefined) ?? 0;
    return this.#failures;
  }

  set failures(count: number) {
    if (count === this.failures) return;
    this.#failures = count;
    this.#storage.kv.put(FAILURES_KEY, count);
  }

  setAlarm(time: number | undefined): void {
    if ((time ?? null) === this.#wanted) return;
    this.#wanted = time ?? null;
    // A storage error resets the object, and its next start sets the alarm again.
    void this.#store();
  }

  /** Makes the alarm fire by this time too. Infinity asks for none. */
  setJobAlarm(time: number): void {
    if (time === this.#jobsAt) return;
    const isPutOff = time > this.#jobsAt && time > (this.#wanted ?? Infinity);
    this.#jobsAt = time;
    if (isPutOff && this.#afterAlarm !== "settled") this.#afterAlarm = "early";
    else void this.#store();
  }

  /** Makes the alarm fire now, besides the time that is wanted. */
  interrupt(): void {
    this.#isInterrupting = true;
    void this.#storage.setAlarm(Date.now());
  }

  /** The platform has consumed the alarm. Returns false if only `interrupt` had set it. */
  fired(): boolean {
    const now = Date.now();
    const isDue = !this.#isInterrupting || (this.#wanted ?? Infinity) <= now;
    this.#isInterrupting = false;
    // Until the member has asked for a time, an earlier instance's alarm may have been replaced.
    if (isDue || this.#wanted === undefined) this.#wanted = now + REFIRE_MILLISECONDS;
    if (isDue) this.#afterAlarm = "awake";
    this.#updates += 1;
    const next = this.#firstOf(this.#wanted);
    if (next !== null) void this.#storage.setAlarm(next);
    return isDue;
  }

  #firstOf(member: number | null): number | null {
    return (member ?? Infinity) <= this.#jobsAt ? member : this.#jobsAt;
  }

  async #store(): Promise<void> {
    this.#updates += 1;
    const update = this.#updates;
    const stored = await this.#storage.getAlarm();
    if (this.#updates !== update) return;
    // Until the member has asked for a time, the stored alarm may be what it asked for earlier.
    const wanted = this.#firstOf(this.#wanted === undefined ? stored : this.#wanted);
    if (wanted === stored || this.#isInterrupting) return;
    await (wanted === null ? this.#storage.deleteAlarm() : this.#storage.setAlarm(wanted));
  }
}
