/**
 * One run: fill, connect, a half with faults, a calm half, the clients' audit, and the restore. The faults
 * come first, so that the calm half also shows what they leave behind, and finds the history at its full length.
 */
import { setTimeout as sleep } from "node:timers/promises";
import { startChecker } from "./checker.ts";
import type { Deployment, Fault, Setting } from "./deployments/deployment.ts";
import { LoadProcesses } from "./load/load-processes.ts";
import type { RunRecord } from "./record.ts";
import { checkRestore } from "./restore.ts";
import { takeSample } from "./sampler.ts";
import { CALM_SAMPLES_MIN } from "./verdicts.ts";

const SAMPLES = 60;
const POLL_MILLISECONDS = 500;
/** A few clients are always between two tokens. */
const RECOVERED_SHARE = 0.999;

const secondsSince = (time: number): number => Math.round((performance.now() - time) / 1000);

export class SoakRun {
  readonly #setting: Setting;
  readonly #deployment: Deployment;
  readonly #record: RunRecord;
  readonly #load: LoadProcesses;
  readonly #halfSeconds: number;

  constructor(setting: Setting, deployment: Deployment, record: RunRecord) {
    this.#setting = setting;
    this.#deployment = deployment;
    this.#record = record;
    this.#load = setting.stack.use(new LoadProcesses(deployment.target, setting.size));
    this.#halfSeconds = setting.size.seconds / 2;
  }

  async run(): Promise<void> {
    const { size, project } = this.#setting;
    const { backup, target } = this.#deployment;
    const record = this.#record;
    await this.#prepare(`${size.keys} keys`, () => this.#load.fill());
    await this.#prepare(`${size.clients} clients`, () => this.#load.all("connect"));
    const [edge = ""] = target.addresses;
    const endChecker =
      target.api === "quorate" ? await startChecker(this.#setting, edge) : undefined;
    await this.#load.all("start");
    record.startClock();

    await this.#sampleDuring(this.#injectFaults(), 1);
    record.add({ type: "calm" });
    await this.#sampleDuring(sleep(this.#halfSeconds * 1000), CALM_SAMPLES_MIN);
    record.add({ type: "audit" });
    if (endChecker !== undefined) await record.check("consistency", endChecker);

    await record.check("audit", async () => {
      await this.#load.all("audit");
      return "every client has put a key with its lease";
    });
    await takeSample(record, this.#deployment, this.#load);
    this.#load[Symbol.dispose]();
    if (backup !== undefined) await record.check("restore", () => checkRestore(project, backup));
    record.add({ type: "end" });
  }

  async #prepare(name: string, step: () => Promise<unknown>): Promise<void> {
    const beganAt = performance.now();
    await step();
    this.#record.add({
      type: "verdict",
      name,
      isOk: true,
      text: `ready after ${secondsSince(beganAt)} s`,
    });
  }

  async #sampleDuring(phase: Promise<void>, samplesMin: number): Promise<void> {
    const interval = Math.max(1, this.#setting.size.seconds / SAMPLES) * 1000;
    let pause = interval;
    const ended = phase.then(() => true);
    let isOver = false;
    for (let taken = 1; !isOver; taken += 1) {
      const due = sleep(pause, false, { ref: false });
      // A slow machine extends the phase until it has enough samples.
      isOver = await (taken < samplesMin ? due : Promise.race([ended, due]));
      const beganAt = performance.now();
      await takeSample(this.#record, this.#deployment, this.#load);
      // On a busy machine, the garbage collections must leave the servers time for the clients.
      pause = Math.max(interval, performance.now() - beganAt);
    }
  }

  async #injectFaults(): Promise<void> {
    const { faults } = this.#deployment;
    const until = (seconds: number): Promise<void> =>
      sleep(Math.max(0, seconds - this.#record.seconds) * 1000);
    for (const [position, fault] of faults.entries()) {
      await until(((position + 0.25) / faults.length) * this.#halfSeconds);
      this.#record.add({ type: "fault", name: fault.name });
      await this.#record.check(fault.name, () => this.#recoverFrom(fault));
    }
    await until(this.#halfSeconds);
    await this.#load.all("settle");
  }

  async #recoverFrom(fault: Fault): Promise<string> {
    const { clients, ttl } = this.#setting.size;
    const beganAt = performance.now();
    await fault.inject();
    const servingAt = performance.now();
    const serving = `it served after ${secondsSince(beganAt)} s`;
    while (secondsSince(servingAt) < ttl) {
      await sleep(POLL_MILLISECONDS);
      if ((await this.#load.connected()) >= clients * RECOVERED_SHARE) {
        return `${serving}, and the clients were connected after ${secondsSince(beganAt)} s`;
      }
    }
    throw new Error(
      `${serving}, but only ${await this.#load.connected()} clients were connected a TTL later`,
    );
  }
}
