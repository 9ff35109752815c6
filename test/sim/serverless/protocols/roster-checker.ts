/** Checks the rules of rosters and witnesses (`worker/cluster/roster.ts`) on what the objects store. */
import type { Roster, Seat } from "../../../../worker/cluster/roster.ts";
import type { ControlCall } from "../../../../worker/cluster/voter-control.ts";
import type { Call } from "../platform/platform.ts";
import type { Run } from "../run.ts";
import type { SimObject } from "../platform/sim-object.ts";
import { storedController, storedVoter } from "../stored.ts";

export class RosterChecker {
  /** Called when a founder has stored its decision, before any of its calls has left. */
  onFounder: () => void = () => undefined;
  readonly #run: Run;
  readonly #cluster: string;
  readonly #witnesses: readonly string[];
  /** The first roster of a voter, which says which cluster the store is. */
  #first: Roster | undefined;
  /** What each object holds now. */
  readonly #held = new Map<string, Roster>();
  readonly #roles = new Map<string, string | undefined>();
  /** The highest index that each object has ever held. */
  readonly #highest = new Map<string, number>();
  /** Every roster of the store, by its index. */
  readonly #known = new Map<number, Roster>();
  /** The objects that have lost their storage, and that no call can have enlisted since. */
  readonly #emptied = new Set<string>();

  constructor(run: Run, cluster: string, witnesses: readonly string[]) {
    this.#run = run;
    this.#cluster = cluster;
    this.#witnesses = witnesses;
    run.platform.onCommit = (object) => this.#committed(object);
    run.platform.onCall = (call) => this.#called(call);
  }

  /** The roster that decides where the store is: a voter's, or else the first witness's. */
  get founding(): Roster | undefined {
    return this.#first ?? this.#held.get(this.#witnesses[0] ?? "");
  }

  /** Whether all witnesses hold a roster. */
  get isWitnessed(): boolean {
    return this.#witnesses.every((name) => this.#held.has(name));
  }

  /** Tells the checker that a fault has emptied an object. */
  lost(name: string): void {
    this.#held.delete(name);
    const late = [...this.#run.platform.inFlight].filter(({ to }) => to.name === name);
    if (!late.some(enlists)) this.#emptied.add(name);
  }

  #committed(object: SimObject): void {
    const { name } = object;
    const isWitness = this.#witnesses.includes(name);
    if (!isWitness && !name.startsWith(`${this.#cluster}/`)) return;
    const voter = storedVoter(object);
    const roster = voter?.roster ?? storedController(object)?.entry.roster;
    const before = this.#held.get(name);
    if (roster === undefined) {
      this.#run.check(!isWitness || !before, () => `the witness ${name} has dropped its roster`);
      this.#held.delete(name);
      return;
    }
    this.#held.set(name, roster);
    this.#highest.set(name, Math.max(roster.index, this.#highest.get(name) ?? 0));
    this.#run.check(
      roster.index >= (before?.index ?? 0),
      () => `the roster of ${name} went back from index ${before?.index} to ${roster.index}`,
    );
    if (voter?.role === "founder" && before === undefined) this.onFounder();
    if (voter?.role === "voter" && this.#roles.get(name) === "founder") {
      this.#run.check(this.isWitnessed, () => `${name} has created a store that a witness lacks`);
    }
    this.#roles.set(name, voter?.role);
    if (voter?.role === "voter") {
      this.#run.check(!this.#emptied.has(name), () => `${name} is a voter again without its data`);
      this.#first ??= roster;
      const isSame = roster.clusterId === this.#first.clusterId;
      this.#run.check(isSame, () => `${name} is a voter of a second cluster`);
    }
    if (roster.clusterId === this.#first?.clusterId) this.#compare(roster);
  }

  /** All rosters tell one history, in which no number returns. */
  #compare(roster: Roster): void {
    if (textOf(this.#known.get(roster.index)?.seats ?? []) === textOf(roster.seats)) return;
    for (const other of this.#known.values()) {
      const [older, newer] = other.index < roster.index ? [other, roster] : [roster, other];
      const returns = ({ number }: Seat): boolean =>
        number < older.nextNumber && !older.seats.some((seat) => seat.number === number);
      this.#run.check(
        older.index < newer.index &&
          older.nextNumber <= newer.nextNumber &&
          !newer.seats.some(returns),
        () => `the roster ${JSON.stringify(newer)} can't follow ${JSON.stringify(older)}`,
      );
    }
    this.#known.set(roster.index, roster);
  }

  #called(call: Call): void {
    if (enlists(call)) this.#emptied.delete(call.to.name);
    if (call.label === "control change") this.#checkStep(call.args[0] as ControlCall<"change">);
  }

  /** A step is taken only after a majority of the witnesses has stored the last one, and adds no former voter. */
  #checkStep({ change, expected }: ControlCall<"change">): void {
    const same = [...this.#known.values()].filter(
      ({ seats }) => textOf(seats) === textOf(expected),
    );
    const index = Math.min(...same.map((roster) => roster.index));
    const informed = this.#witnesses.filter((name) => (this.#highest.get(name) ?? -1) >= index);
    this.#run.check(
      informed.length > this.#witnesses.length / 2,
      () => `a step from ${textOf(expected)} is taken, which only [${informed.join()}] have stored`,
    );
    if (change.kind !== "add") return;
    const { number } = change.seat;
    const isNew = same.some(({ nextNumber }) => number >= nextNumber);
    this.#run.check(isNew, () => `a new voter gets the used number ${number}`);
  }
}

function enlists({ label, args }: Call): boolean {
  return label === "control publish" && (args[0] as ControlCall<"publish">).enlist;
}

function textOf(seats: readonly Seat[]): string {
  return seats.map(({ number, isLearner }) => `${number}${isLearner === true ? "?" : ""}`).join();
}
