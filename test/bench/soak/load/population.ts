/** The clients of one process, and their calls. Calls start at a fixed rate, however slowly the store responds. */
import { randomInt, randomUUID } from "node:crypto";
import { eventually } from "../../../support/processes/eventually.ts";
import type { Size } from "../options.ts";
import { openResident, type Resident } from "./resident.ts";
import type { Driver } from "./session.ts";

const VALUE_BYTES = 100;
const FILL_BATCH_KEYS = 125;
const SHUFFLED_KEYS = 20_000;
/** The most steps in flight while filling, connecting and auditing. */
const CONCURRENCY = 16;
const CHURN_BACKLOG_SECONDS = 3;
/** Half of the calls are gets. Of the puts, a fifth goes to the client's own key. */
const GET_SHARE = 0.5;
const ECHO_SHARE = 0.1;

/** What has happened since the previous report. */
export interface Report {
  readonly latencies: number[];
  readonly failures: string[];
  readonly violations: string[];
}

const emptyReport = (): Report => ({ latencies: [], failures: [], violations: [] });
const keyOf = (number: number): string => `data/${String(number).padStart(10, "0")}`;
const newValueOf = (key: string): string => `${key} ${randomUUID()}`.padEnd(VALUE_BYTES, ".");

/**
 * Returns the keys' numbers, shuffled within blocks. Sorted keys would fill every page of a B-tree, and overwrites
 * would then split those pages for many hours. That growth is bounded, but a run couldn't tell it from a leak.
 */
function fillOrder(count: number): number[] {
  const order: number[] = [];
  for (let number = 0; number < count; number += 1) {
    const place = randomInt(number - (number % SHUFFLED_KEYS), number + 1);
    order.push(order[place] ?? number);
    order[place] = number;
  }
  return order;
}

async function forEachNumber(
  count: number,
  step: (number: number) => Promise<unknown>,
): Promise<void> {
  let next = 0;
  const lane = async (): Promise<void> => {
    while (next < count) {
      next += 1;
      await step(next - 1);
    }
  };
  await Promise.all(Array.from({ length: CONCURRENCY }, lane));
}

export class Population {
  readonly #driver: Driver;
  readonly #addresses: readonly string[];
  readonly #size: Size;
  readonly #residents: Resident[] = [];
  /** The calls in flight, each with its client if it has one. */
  readonly #pending = new Map<Promise<unknown>, Resident | undefined>();
  #timers: NodeJS.Timeout[] = [];
  #churns = 0;
  #report = emptyReport();

  constructor(driver: Driver, addresses: readonly string[], size: Size) {
    this.#driver = driver;
    this.#addresses = addresses;
    this.#size = size;
  }

  fill(): Promise<void> {
    const order = fillOrder(this.#size.keys);
    return forEachNumber(Math.ceil(order.length / FILL_BATCH_KEYS), (batch) => {
      const first = batch * FILL_BATCH_KEYS;
      const names = order.slice(first, first + FILL_BATCH_KEYS).map(keyOf);
      return eventually("the keys are written", () =>
        this.#driver.putMany(names.map((key) => [key, newValueOf(key)])),
      );
    });
  }

  connect(): Promise<void> {
    return forEachNumber(this.#size.clients, async (slot) => {
      this.#residents[slot] = await eventually("a client connects", () => this.#open(slot));
    });
  }

  start(): void {
    const { calls, churn } = this.#size;
    const beganAt = performance.now();
    let started = 0;
    // A busy process skips ticks of an interval, which would lower the rate.
    const startDueCalls = (): void => {
      const due = ((performance.now() - beganAt) * calls) / 1000;
      for (; started < due; started += 1) this.#startCall();
    };
    this.#timers = [
      setInterval(startDueCalls, 1000 / calls),
      setInterval(() => this.#track(this.#replaceOne()), 1000 / churn),
      setInterval(() => this.#track(this.#churn()), 1000 / churn),
    ];
  }

  connected(): number {
    return this.#residents.filter(({ session }) => session.isConnected()).length;
  }

  report(): Report {
    const report = this.#report;
    this.#report = emptyReport();
    return report;
  }

  /** Waits for the calls that are in flight now. */
  async settle(): Promise<void> {
    await Promise.all(this.#pending.keys());
  }

  /** Ends the calls, and makes every client show that its lease and its watch still work. */
  async audit(): Promise<void> {
    for (const timer of this.#timers) clearInterval(timer);
    await this.settle();
    await forEachNumber(this.#residents.length, (slot) =>
      (this.#residents[slot] as Resident).echo(),
    );
  }

  async #open(slot: number): Promise<Resident> {
    const address = this.#addresses[slot % this.#addresses.length] as string;
    const resident = await openResident(this.#driver, address, (text) =>
      this.#report.violations.push(text),
    );
    try {
      await resident.echo();
    } catch (error) {
      await resident.leave();
      throw error;
    }
    return resident;
  }

  async #replaceOne(): Promise<void> {
    const slot = randomInt(this.#residents.length);
    const newcomer = await this.#open(slot);
    const leaver = this.#residents[slot] as Resident;
    this.#residents[slot] = newcomer;
    const itsCalls = [...this.#pending].filter(([, resident]) => resident === leaver);
    await Promise.all(itsCalls.map(([call]) => call));
    await leaver.leave();
  }

  async #churn(): Promise<void> {
    // A round makes many calls in a row, so a slow store gets fewer rounds.
    if (this.#churns >= CHURN_BACKLOG_SECONDS * this.#size.churn) return;
    this.#churns += 1;
    await this.#driver.churn(randomUUID()).finally(() => (this.#churns -= 1));
  }

  #startCall(): void {
    const resident = this.#residents[randomInt(this.#residents.length)] as Resident;
    const beganAt = performance.now();
    const call = this.#call(resident).finally(() =>
      this.#report.latencies.push(performance.now() - beganAt),
    );
    this.#track(call, resident);
  }

  async #call(resident: Resident): Promise<void> {
    const key = keyOf(randomInt(this.#size.keys));
    const choice = Math.random();
    if (choice < GET_SHARE) {
      const value = await resident.session.get(key);
      if (value?.startsWith(key) !== true)
        this.#report.violations.push("a get returned a wrong value");
    } else if (choice < GET_SHARE + ECHO_SHARE) {
      await resident.echo();
    } else {
      await resident.session.put(key, newValueOf(key));
    }
  }

  #track(call: Promise<unknown>, resident?: Resident): void {
    const settled: Promise<unknown> = call
      .catch((error: unknown) => this.#report.failures.push(String(error)))
      .finally(() => this.#pending.delete(settled));
    this.#pending.set(settled, resident);
  }
}
