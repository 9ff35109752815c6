/**
 * The faults of a simulation: programs crash, pause or lose the network, and members crash, fall
 * silent, are partitioned or far away. Faults are numbered, and each has its own random generator. So
 * omitting some doesn't change the others, and a failing run can be minimized.
 */
import type { Prng } from "../../../base/prng.ts";
import type { TestCluster } from "../test-cluster.ts";
import type { Program } from "./program.ts";
import type { SimProcess } from "./sim-process.ts";
import type { World } from "./virtual-time.ts";

/** The first fault may come at once, since many programs finish within milliseconds. */
const FIRST_MILLISECONDS = { low: 1, high: 20_000 } as const;
const BETWEEN_MILLISECONDS = { low: 500, high: 20_000 } as const;
const DOWN_MILLISECONDS = { low: 50, high: 3000 } as const;
/** Some pauses outlast the leases that apps use for locks and sessions. */
const AWAY_MILLISECONDS = { low: 100, high: 30_000 } as const;
const SLOW_MILLISECONDS = 400;
/** Round trips range from the next rack to the other side of the world. */
const ROUND_TRIP_MILLISECONDS = { low: 1, high: 300 } as const;

/** A fault that the simulator injected. */
export interface Fault {
  /** The fault's number, by which `faults` selects it for a replay. */
  readonly number: number;
  /** When it happened, in virtual milliseconds. */
  readonly at: number;
  /** A description of it. */
  readonly what: string;
}

interface Parts {
  readonly world: World;
  /** The process in which the members run. */
  readonly host: SimProcess;
  readonly cluster: TestCluster;
  readonly programs: readonly Program[];
  /** The numbers of the faults to inject; all if undefined. */
  readonly only: ReadonlySet<number> | undefined;
}

interface Kind {
  /** The relative frequency of this kind. */
  readonly weight: number;
  /** Injects the fault and describes it. Returns undefined if it had no target. */
  readonly strike: (prng: Prng) => string | undefined;
}

export class AppFaults {
  /** All faults injected so far. */
  readonly list: Fault[] = [];
  readonly #parts: Parts;
  readonly #prng: Prng;
  readonly #kinds: readonly Kind[];
  /** Functions that each end an ongoing fault. */
  readonly #ends = new Set<() => void>();
  #running = true;

  constructor(parts: Parts) {
    this.#parts = parts;
    this.#prng = parts.world.prng.fork();
    this.#kinds = [...this.#programFaults(), ...this.#memberFaults()];
  }

  start(): void {
    this.#next(1);
  }

  /** Ends all faults, so that every program and member runs and is connected. */
  heal(): void {
    this.#running = false;
    for (const end of this.#ends) end();
    this.#ends.clear();
    for (const { links } of this.#parts.programs) links?.heal();
  }

  #next(number: number): void {
    const { world, only } = this.#parts;
    const prng = this.#prng.fork();
    const wait = number === 1 ? FIRST_MILLISECONDS : BETWEEN_MILLISECONDS;
    world.schedule(spread(prng, wait), () => {
      if (!this.#running) return;
      if (only?.has(number) ?? true) this.#strike(number, prng);
      this.#next(number + 1);
    });
  }

  #strike(number: number, prng: Prng): void {
    const total = this.#kinds.reduce((sum, { weight }) => sum + weight, 0);
    let left = prng.below(total);
    const kind = this.#kinds.find(({ weight }) => (left -= weight) < 0);
    const what = kind?.strike(prng);
    if (what === undefined) return;
    const { world } = this.#parts;
    world.note(what);
    this.list.push({ number, at: world.now, what });
  }

  /** Calls `end` after the time, or when everything heals. Returns the time as a string. */
  #after(milliseconds: number, end: () => void): string {
    const once = (): void => {
      if (this.#ends.delete(once)) end();
    };
    this.#ends.add(once);
    this.#parts.world.schedule(milliseconds, once);
    return seconds(milliseconds);
  }

  #programFaults(): readonly Kind[] {
    const program = (weight: number, strike: (prng: Prng, program: Program) => string): Kind => ({
      weight,
      strike: (prng) => {
        const running = this.#parts.programs.filter((each) => each.running);
        return running.length === 0 ? undefined : strike(prng, prng.pick(running));
      },
    });
    return [
      program(2, (prng, each) => {
        each.kill();
        const time = this.#after(spread(prng, DOWN_MILLISECONDS), () => each.start());
        return `${each.name} is killed, and started again after ${time}`;
      }),
      program(4, (prng, each) => {
        // This crashes it after a step has taken effect and before the next one.
        const milliseconds = spread(prng, DOWN_MILLISECONDS);
        each.links?.beforeNextAnswer(() => {
          each.kill();
          this.#after(milliseconds, () => each.start());
        });
        const time = seconds(milliseconds);
        return `${each.name} is killed before it gets its next response, and started again after ${time}`;
      }),
      program(5, (prng, each) => {
        each.pause();
        const time = this.#after(spread(prng, AWAY_MILLISECONDS), () => each.resume());
        return `${each.name} is paused for ${time}`;
      }),
      program(3, (prng, each) => {
        const milliseconds = spread(prng, AWAY_MILLISECONDS);
        each.links?.silence(milliseconds);
        return `${each.name} is partitioned for ${seconds(milliseconds)}`;
      }),
      program(2, (prng, each) => {
        const milliseconds = spread(prng, AWAY_MILLISECONDS);
        each.links?.slow(milliseconds, SLOW_MILLISECONDS);
        return `${each.name} has a slow network for ${seconds(milliseconds)}`;
      }),
      program(1, (prng, each) => {
        const roundTrips: number[] = [];
        for (const member of this.#parts.cluster.members) {
          const milliseconds = spread(prng, ROUND_TRIP_MILLISECONDS);
          each.links?.setRoundTrip(member, milliseconds);
          roundTrips.push(milliseconds);
        }
        return `${each.name} has round trips of ${roundTrips.join(", ")} ms to the members`;
      }),
      program(2, (_, each) => {
        each.links?.reset();
        return `${each.name} loses its connections`;
      }),
    ];
  }

  #memberFaults(): readonly Kind[] {
    const { cluster, host, programs } = this.#parts;
    const place = (prng: Prng): number => prng.below(cluster.members.length);
    return [
      {
        weight: 3,
        strike: (prng) => {
          const member = cluster.member(place(prng));
          if (!member.running) return undefined;
          host.enter(() => member.kill());
          const back = (): void => host.enter(() => member.start());
          const time = this.#after(spread(prng, DOWN_MILLISECONDS), back);
          return `member ${member.id} is killed, and started again after ${time}`;
        },
      },
      {
        weight: 2,
        strike: (prng) => {
          if (cluster.members.length === 1) return undefined;
          const position = place(prng);
          cluster.isolate(position);
          const time = this.#after(spread(prng, DOWN_MILLISECONDS), () => cluster.heal());
          return `member ${cluster.member(position).id} is partitioned from the others for ${time}`;
        },
      },
      {
        weight: 2,
        strike: (prng) => {
          const member = cluster.member(place(prng));
          const milliseconds = spread(prng, AWAY_MILLISECONDS);
          for (const { links } of programs) links?.silenceMember(member, milliseconds);
          return `member ${member.id} is silent to the running programs for ${seconds(milliseconds)}`;
        },
      },
    ];
  }
}

/** Draws from a log-uniform distribution: mostly short times, sometimes long ones. */
function spread(prng: Prng, { low, high }: { low: number; high: number }): number {
  const part = prng.uint32() / 0x1_0000_0000;
  return Math.round(low * (high / low) ** part);
}

function seconds(milliseconds: number): string {
  return `${(milliseconds / 1000).toFixed(1)} s`;
}
