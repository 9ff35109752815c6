/**
 * What the runs of the serverless store's protocols share: the platform with its faults, the operators'
 * process, and the requests that they send. A scenario reports a violation by throwing, or by `fail`.
 * Every run also checks the invariants of `test/worker/platform/invariants.ts`.
 */
import { setTimeout as sleep } from "node:timers/promises";
import type { Prng } from "../../../shared/base/prng.ts";
import { describeError } from "../../../shared/sdk/testing/simulation/describe-error.ts";
import {
  currentProcess,
  ProgramProcess,
  virtualGlobals,
} from "../../../shared/sdk/testing/simulation/virtual-globals.ts";
import { World } from "../../../shared/sdk/testing/simulation/virtual-time.ts";
import type { SimulationOptions, SimulationResult } from "../simulation.ts";
import { DELAY_MILLISECONDS_MAX, Faults } from "./platform/faults.ts";
import { IDLE_MILLISECONDS_MAX, Instance, workerdUserAgent } from "./platform/isolates.ts";
import { memoryCheck } from "./platform/memory.ts";
import { Platform, type Edge } from "./platform/platform.ts";
import { socketGlobals } from "./platform/sockets.ts";

export interface Scenario {
  /** The default length of the phase with faults. */
  readonly faultMilliseconds: number;
  play(run: Run): Promise<void>;
}

/** An HTTP response. The status is 0 if the edge's isolate died. */
export interface Reply<Body> {
  readonly status: number;
  readonly body: Body;
}

const EDGES = 3;
/** The limit of each thing that must succeed once the faults are over. */
const PROGRESS_MILLISECONDS = 90_000;
/** A run that takes this long beyond its faults waits for something that will never happen. */
const HANG_MILLISECONDS = 3_600_000;

export class Run {
  readonly world: World;
  readonly prng: Prng;
  readonly faults: Faults;
  readonly platform: Platform;
  readonly options: SimulationOptions;
  readonly figures: Record<string, number> = {};
  readonly faultMilliseconds: number;
  /** These functions restore what the run has changed in its thread, however it ends. */
  readonly undo: (() => void)[] = [];

  constructor(world: World, options: SimulationOptions, faultMilliseconds: number) {
    this.world = world;
    this.prng = world.prng.fork();
    this.options = options;
    this.faults = new Faults(world, options.strikes);
    this.platform = new Platform(world, this.faults);
    this.faultMilliseconds = faultMilliseconds;
  }

  count(figure: string): void {
    this.figures[figure] = (this.figures[figure] ?? 0) + 1;
  }

  /** Fails the run unless the claim holds. */
  check(claim: boolean, violation: () => string): void {
    if (!claim) this.world.fail(violation());
  }

  /** Any isolate of the edge. Now and then it is a new one. */
  edge(): Edge {
    const number = this.prng.below(EDGES);
    if (this.faults.strike(`crash of edge${number}`, 0.03)) {
      this.platform.edge(number).isolate.kill();
    }
    return this.platform.edge(number);
  }

  async request<Body>(method: string, path: string, sent?: object): Promise<Reply<Body>> {
    const json = sent && JSON.stringify(sent);
    this.world.note(`${method} ${path} ${json ?? ""}`);
    const response = await this.edge()
      .fetch(method, path, json)
      .catch(() => undefined);
    const [status, text] = [response?.status ?? 0, (await response?.text()) ?? "{}"];
    this.world.note(`${method} ${path}: ${status} ${text}`);
    return { status, body: JSON.parse(text) as Body };
  }

  /** Sleeps for up to this long. */
  pause(millisecondsMax: number): Promise<void> {
    return sleep(this.prng.between(1, millisecondsMax));
  }

  /**
   * Runs the actors under faults; each must return once `faults.isActive` is false. Then it waits until
   * every late call has arrived, every outage has passed, and every superseded instance is gone.
   */
  async withFaults(actors: readonly (() => Promise<void>)[]): Promise<void> {
    this.faults.isActive = true;
    const healed = sleep(this.faultMilliseconds).then(() => {
      this.faults.isActive = false;
      this.world.note("the faults are over");
    });
    await Promise.all([healed, this.#crashAtRandom(), ...actors.map((actor) => actor())]);
    await sleep(2 * DELAY_MILLISECONDS_MAX);
  }

  /** Repeats `attempt` until it doesn't throw. `what` names the progress that it stands for. */
  async eventually<Result>(what: string, attempt: () => Promise<Result>): Promise<Result> {
    const deadline = this.world.now + PROGRESS_MILLISECONDS;
    for (;;) {
      try {
        return await attempt();
      } catch (cause) {
        if (this.world.now > deadline) {
          throw new Error(`no progress: ${what}: ${describeError(cause)}`, { cause });
        }
      }
      await sleep(1000);
    }
  }

  /** Like `request`, repeated until the status is one of `statuses`. */
  succeed<Body>(method: string, path: string, sent?: object, statuses = [200]): Promise<Body> {
    return this.eventually(`${method} ${path}`, async () => {
      const { status, body } = await this.request<Body>(method, path, sent);
      if (!statuses.includes(status)) throw new Error(`${status} ${JSON.stringify(body)}`);
      return body;
    });
  }

  /** Checks that these objects have the same data at a revision. */
  async checkHashes(names: readonly string[], revision: number): Promise<void> {
    const hashes = new Set<number>();
    for (const name of names) {
      const read = () => this.edge().callObject<{ hash: number }>(name, "hashKv", revision);
      hashes.add((await this.eventually(`${name} reaches revision ${revision}`, read)).hash);
    }
    this.check(hashes.size === 1, () => `${names.join(", ")} differ at revision ${revision}`);
  }

  /** These faults also hit objects that only wait for a timer or an alarm. */
  async #crashAtRandom(): Promise<void> {
    const { faults, platform, prng } = this;
    while (faults.isActive) {
      await this.pause(4000);
      const running = [...platform.objects.values()].filter(({ instance }) => instance);
      const object = running.length > 0 ? prng.pick(running) : undefined;
      if (faults.strike("deploy", 0.05)) platform.deploy();
      else if (object && faults.strike(`crash: ${object.name}`, 0.4)) object.crash();
    }
  }
}

export async function runScenario(
  scenario: Scenario,
  options: SimulationOptions,
  print?: (line: string) => void,
): Promise<SimulationResult> {
  const world = new World(options.seed, print);
  const run = new Run(world, options, options.time ?? scenario.faultMilliseconds);
  run.undo.push(virtualGlobals(), socketGlobals(), workerdUserAgent(), captureReports(world));
  let isDone = false;
  try {
    new ProgramProcess(world, { name: "operator", clockRate: 1 }).enter(() => {
      scenario.play(run).then(
        () => (isDone = true),
        (error: unknown) => world.fail(describeError(error), error),
      );
    });
    const checkMemory = memoryCheck(run.platform.violate);
    await world.run(run.faultMilliseconds + HANG_MILLISECONDS, () => {
      checkMemory();
      return isDone;
    });
    if (!isDone && world.failure === undefined) world.fail("a request never ended");
    // Without requests, every object must give up its timers.
    await world.run(world.now + IDLE_MILLISECONDS_MAX + DELAY_MILLISECONDS_MAX);
    if (world.failure === undefined) {
      for (const { instance } of run.platform.objects.values()) instance?.checkAtEnd();
    }
  } finally {
    for (const each of run.undo) each();
    run.platform.close();
  }
  const { strikes } = run.faults;
  const figures = { ...run.figures, strikes: strikes.length, events: world.events };
  const { failure, trace, now: ended } = world;
  return { seed: options.seed, failure, trace, ended, strikes, figures };
}

/**
 * Puts the Worker's log into the trace. It logs with `console.error` only what must never happen, such as
 * a failed assertion, so that fails the run, as an error does that nobody handles.
 *
 * The frames of an app's own exception are no such report. Nor is that of a superseded voter. The result of its call
 * may carry what the leader tells its successor, so it rightly finds that its own log is short, and ends itself.
 */
function captureReports(world: World): () => void {
  const { log, warn, error } = console;
  const note = (line: unknown): void => world.note(String(line));
  const fail = (fault: unknown): void =>
    world.fail(fault instanceof Error ? (fault.stack ?? fault.message) : String(fault), fault);
  const report = (line: unknown): void => {
    if (/^(the function \S+ failed:|job \S+ of) .*\n {4}at /.test(String(line))) return note(line);
    const author = currentProcess();
    const isSuperseded = author instanceof Instance && author.isSuperseded;
    (isSuperseded && String(line).includes("has lost a part of its data") ? note : fail)(line);
  };
  Object.assign(console, { log: note, warn: note, error: report });
  process.on("unhandledRejection", fail).on("uncaughtException", fail);
  return () => {
    Object.assign(console, { log, warn, error });
    process.off("unhandledRejection", fail).off("uncaughtException", fail);
  };
}
