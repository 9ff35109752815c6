/**
 * A program of the app under test, with its supervisor. It runs until it returns, and is restarted
 * after it was killed or has failed with an `RpcError`.
 */
import { deferred } from "../../../base/deferred.ts";
import { RpcError, connect } from "../../client/index.ts";
import type { ConnectOptions, Store } from "../../client/index.ts";
import { defaultPlatform } from "../../../transport/platform.ts";
import type { ClientPlatform } from "../../../transport/platform.ts";
import { callerFrom } from "../test-edge.ts";
import type { FunctionCaller } from "../../../wire/link.ts";
import type { TestConnectOptions, TestMember } from "../test-cluster.ts";
import { SimulatedLinks } from "./simulated-links.ts";
import { describeError } from "./describe-error.ts";
import type { SimProcess } from "./sim-process.ts";
import { ProgramProcess } from "./virtual-globals.ts";
import type { World } from "./virtual-time.ts";

/** What a simulated program receives. */
export interface Own {
  /** The name that was passed to `start`. */
  readonly name: string;
  /** The program's own client. */
  readonly store: Store<string>;
  /** Creates another client with different options. */
  connect(options?: ProgramConnectOptions): Store<string>;
  /** The option `endpoints`, for code that calls the client's `connect` itself. */
  readonly endpoints: readonly string[];
  /** The option `platform`, which such code must pass too. */
  readonly platform: ClientPlatform;
}

/** Options of `Own.connect`. */
export type ProgramConnectOptions = Omit<ConnectOptions, "endpoints" | "edge" | "platform"> &
  Pick<TestConnectOptions, "caller">;

/** The code of a simulated program. */
export type ProgramCode = (own: Own) => Promise<unknown>;

export interface Surroundings {
  readonly world: World;
  /** The process in which the members run. */
  readonly cluster: SimProcess;
  readonly members: readonly TestMember[];
}

/** The delay before a failed program is restarted. */
const RESTART_MILLISECONDS = { low: 100, high: 2000 } as const;
/** The maximum error of a machine's wall clock, in either direction. */
const WALL_ERROR_MILLISECONDS = 3000;
/** The maximum drift of its clocks, in parts per million. */
const CLOCK_DRIFT = 10_000;

export class Program {
  readonly name: string;
  /** Resolves when the program's code has returned. */
  readonly done: Promise<void>;
  readonly #code: ProgramCode;
  readonly #around: Surroundings;
  readonly #resolve: () => void;
  #process: SimProcess | undefined;
  #links: SimulatedLinks | undefined;
  #isDone = false;

  constructor(name: string, code: ProgramCode, around: Surroundings) {
    this.name = name;
    this.#code = code;
    this.#around = around;
    const { promise, resolve } = deferred();
    this.done = promise;
    this.#resolve = resolve;
  }

  get running(): boolean {
    return this.#process !== undefined;
  }

  /** The network between the program and the members. */
  get links(): SimulatedLinks | undefined {
    return this.#links;
  }

  start(): void {
    if (this.running || this.#isDone) return;
    const { world, cluster, members } = this.#around;
    const clockRate = 1 + world.prng.between(-CLOCK_DRIFT, CLOCK_DRIFT) / 1_000_000;
    const process = new ProgramProcess(world, { name: this.name, clockRate });
    process.wallErrorMilliseconds = process.prng.between(
      -WALL_ERROR_MILLISECONDS,
      WALL_ERROR_MILLISECONDS,
    );
    const links = new SimulatedLinks({ program: process, cluster, members });
    this.#process = process;
    this.#links = links;
    process.after(0, () => {
      const connectOwn = (options?: ProgramConnectOptions): Store<string> =>
        connectBy(links, options);
      this.#run(process, {
        ...transportOptions(links),
        name: this.name,
        store: connectOwn(),
        connect: connectOwn,
      });
    });
  }

  /** Crashes the program; none of its code runs any further. */
  kill(): void {
    this.#links?.reset();
    this.#process?.kill();
    this.#process = undefined;
    this.#links = undefined;
  }

  pause(): void {
    this.#process?.pause();
  }

  resume(): void {
    this.#process?.resume();
  }

  #run(process: SimProcess, own: Own): void {
    const { world } = this.#around;
    // The scenario may still settle a promise of a killed run, which must not end a later run.
    const isOver = (): boolean => this.#process !== process;
    // Start in a promise, so that a synchronous throw counts as the program's error.
    Promise.resolve()
      .then(() => this.#code(own))
      .then(
        () => {
          if (isOver()) return;
          this.#isDone = true;
          this.kill();
          this.#resolve();
        },
        (error: unknown) => {
          if (isOver()) return;
          if (!(error instanceof RpcError))
            return world.fail(`${this.name}: ${describeError(error)}`, error);
          world.note(`${this.name} ends: ${error.message}`);
          this.kill();
          const { low, high } = RESTART_MILLISECONDS;
          world.schedule(process.prng.between(low, high), () => this.start());
        },
      );
  }
}

export function connectBy(
  links: SimulatedLinks,
  options: ProgramConnectOptions = {},
): Store<string> {
  const { caller, ...rest } = options;
  return connect({ share: true, ...rest, ...transportOptions(links, callerFrom(caller)) });
}

function transportOptions(
  { ends, openSocket, fetch }: SimulatedLinks,
  caller?: FunctionCaller,
): Pick<Own, "endpoints" | "platform"> {
  return {
    endpoints: ends.members.map(({ url }) => url),
    platform: {
      ...defaultPlatform(),
      openSocket: (url) => openSocket(url, caller),
      fetch: (url, init) => fetch(url, init, caller),
    },
  };
}
