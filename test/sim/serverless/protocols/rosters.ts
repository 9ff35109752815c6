/**
 * Rosters and witnesses: a store is created while deploys change its settings, and then operators change
 * its voters, also two at once and without finishing. Objects lose their storage, and one may stay down
 * for good, but only while the store can afford it. Clients write and read throughout.
 *
 * Afterwards a change must finish, every isolate must find the voters, and former voters must be empty.
 */
import { storeCluster, storePath } from "../../../../shared/api/stores.ts";
import type { VotersGoal, VotersProgress, VotersReport } from "../../../../shared/api/voters.ts";
import type { Aim } from "../platform/faults.ts";
import type { Call } from "../platform/platform.ts";
import { RosterChecker } from "./roster-checker.ts";
import type { Run, Scenario } from "../run.ts";
import { StoreClients } from "../store-clients.ts";
import { holdsKeys } from "../stored.ts";

const COUNTS = [1, 1, 2, 3, 3, 3, 4];
/** An isolate of the edge that is used only at the start and at the end, when its cache is stale. */
const IDLE_EDGE = 9;

export const ROSTERS: Scenario = {
  faultMilliseconds: 30_000,
  play: (run) => new ChangingStore(run).play(),
};

class ChangingStore {
  readonly #run: Run;
  /** Undefined for the default store. */
  readonly #name: string | undefined;
  readonly #cluster: string;
  readonly #path: string;
  readonly #witnesses: readonly string[];
  readonly #checker: RosterChecker;
  readonly #clients: StoreClients;
  #jurisdiction = "";
  /** Whether an interrupted founder waits for its jurisdiction to be deployed again. */
  #hasRival = false;
  /** The voter that stays down for good. */
  #dead: string | undefined;
  /** The witnesses that no roster reaches until a request to change the voters ends. */
  #unreachable: readonly string[] = [];

  constructor(run: Run) {
    const name = run.prng.chance(0.25) ? "named" : undefined;
    this.#run = run;
    this.#name = name;
    this.#cluster = name === undefined ? "quorate" : storeCluster({ name, generation: 1 });
    this.#path = `${storePath(name)}/voters`;
    this.#witnesses = name === undefined ? ["quorate/0", "quorate/1", "quorate/2"] : [`~${name}`];
    this.#checker = new RosterChecker(run, this.#cluster, this.#witnesses);
    this.#clients = new StoreClients(run, name);
    run.faults.isFavored = ({ label }) => label === "control publish" && !this.#checker.isWitnessed;
    run.faults.aimAt = (call) => this.#aimAt(call);
    this.#checker.onFounder = () => this.#interruptFounder();
  }

  async play(): Promise<void> {
    const run = this.#run;
    const clients = this.#clients;
    this.#deployAtRandom();
    const client = () => clients.keepBusy(0.5, 3000);
    await run.withFaults([
      () => this.#operate(),
      ...Array.from({ length: run.options.clients ?? 2 }, () => client),
    ]);
    this.#followJurisdiction();
    await run.eventually("a write", () => clients.put());
    const voters = await this.#finishChange();
    await run.eventually("a write at a stale edge", () =>
      clients.put(run.platform.edge(IDLE_EDGE)),
    );
    const fresh = run.platform.edge(IDLE_EDGE + 1);
    const { revision } = await run.eventually("a read at a new edge", () => clients.read(fresh));
    clients.checkHistory();
    await run.checkHashes(voters, revision);
    for (const object of run.platform.objects.values()) {
      const { name, isDown } = object;
      if (!name.startsWith(`${this.#cluster}/`) || voters.includes(name) || isDown) continue;
      object.crash();
      object.storage.rollBack();
      run.check(!holdsKeys(object), () => `${name} is no voter, and still holds data`);
    }
  }

  /** Witnesses miss the founder's roster, or those of a change. */
  #aimAt({ label, to }: Call): Aim | undefined {
    if (label !== "control publish" || !this.#witnesses.includes(to.name)) return undefined;
    const lost = { kind: "lost request", milliseconds: 10 } as const;
    if (this.#unreachable.includes(to.name)) return { ...lost, probability: 1 };
    return this.#checker.isWitnessed ? undefined : { ...lost, probability: 0.2 };
  }

  #deployAtRandom(): void {
    const { prng } = this.#run;
    this.#deploy(this.#name === undefined && prng.chance(0.5) ? "eu" : "", prng.pick(COUNTS));
  }

  #deploy(jurisdiction: string, voters: number): void {
    this.#jurisdiction = jurisdiction;
    const variables = { QUORATE_JURISDICTION: jurisdiction, QUORATE_VOTERS: String(voters) };
    this.#run.platform.deploy(variables);
  }

  /** A founder in a jurisdiction has told nobody yet, so another can create the store meanwhile. */
  #interruptFounder(): void {
    const { faults, prng } = this.#run;
    if (this.#jurisdiction === "" || !faults.strike("a deploy that interrupts a founder", 0.6))
      return;
    this.#hasRival = true;
    this.#deploy("", prng.pick(COUNTS));
  }

  /** The operator does what the error of a store in another jurisdiction says. */
  #followJurisdiction(): void {
    const { founding } = this.#checker;
    const jurisdiction = founding?.jurisdiction ?? "";
    if (founding && jurisdiction !== this.#jurisdiction) this.#deploy(jurisdiction, founding.size);
  }

  #objectName(voter: string): string {
    const name = this.#cluster + voter.slice(voter.indexOf("/"));
    return this.#jurisdiction === "" ? name : `${name}@${this.#jurisdiction}`;
  }

  async #operate(): Promise<void> {
    const run = this.#run;
    const { prng, faults, platform } = run;
    for (let deploys = prng.below(4); deploys > 0; deploys -= 1) {
      const requests = [this.#clients.put(), this.#clients.put()];
      void Promise.allSettled(requests);
      await run.pause(prng.pick([30, 300]));
      if (faults.strike("a deploy with other settings")) this.#deployAtRandom();
    }
    await this.#clients.read(platform.edge(IDLE_EDGE)).catch(() => undefined);
    if (this.#hasRival && faults.strike("a deploy that wakes the interrupted founder")) {
      this.#deploy("eu", prng.pick(COUNTS));
      await this.#clients.put().catch(() => undefined);
    }
    while (faults.isActive) {
      this.#followJurisdiction();
      await run.pause(1000);
      const { status, body: report } = await run.request<VotersReport>("GET", this.#path);
      if (status !== 200) continue;
      if (report.problems.length === 0) this.#strikeForGood(report);
      const spared = prng.pick(this.#witnesses);
      const others = this.#witnesses.filter((name) => name !== spared);
      this.#unreachable = prng.chance(0.25) ? others : [];
      const operators = Array.from({ length: prng.pick([1, 1, 2]) }, () => this.#change(report));
      await Promise.all(operators);
    }
  }

  /** The report must be of a store in which no change is unfinished. */
  #strikeForGood({ voters }: VotersReport): void {
    const { prng, faults, platform } = this.#run;
    // A step that arrives late may leave too few voters to spare one.
    if ([...platform.inFlight].some(({ label }) => label === "control change")) return;
    const members = voters.map(({ name }) => this.#objectName(name));
    const witnesses = this.#name === undefined ? this.#witnesses : [];
    const victim = prng.pick([...members, ...witnesses]);
    const isSpare = members.length >= 3 || !members.includes(victim);
    if (!isSpare || !this.#checker.isWitnessed || this.#dead !== undefined) return;
    if (faults.strike(`loss of storage: ${victim}`, 0.5)) {
      this.#run.count("losses");
      this.#checker.lost(victim);
      platform.object(victim).loseStorage();
    } else if (members.includes(victim) && faults.strike(`down for good: ${victim}`, 0.4)) {
      this.#run.count("deaths");
      this.#dead = victim;
      platform.object(victim).crash();
      platform.object(victim).downUntil = Infinity;
    }
  }

  /** Works toward a random goal, and may give up before it is reached. */
  async #change({ voters }: VotersReport): Promise<void> {
    const run = this.#run;
    const { prng } = run;
    const replace = voters.filter(() => prng.chance(0.3)).map(({ name }) => name);
    const goal: VotersGoal = { count: prng.pick(COUNTS), replace };
    await run.pause(300);
    for (let left = prng.pick([1, 4, 8]); left > 0 && run.faults.isActive; left -= 1) {
      const { status } = await run.request<VotersProgress>("PUT", this.#path, goal);
      this.#unreachable = [];
      if (status === 200) return run.count("changes");
    }
  }

  /** Returns the objects of the voters after a last change. */
  async #finishChange(): Promise<string[]> {
    const run = this.#run;
    const replace = this.#dead === undefined ? [] : [this.#dead.replace(/@.*/, "")];
    const count = run.prng.pick(COUNTS);
    await run.succeed("PUT", this.#path, { count, replace });
    const { voters, problems } = await run.succeed<VotersReport>("GET", this.#path);
    run.check(
      problems.length === 0 && voters.length === count,
      () => `the change to ${count} voters is done, with ${voters.length}: ${problems.join("; ")}`,
    );
    return voters.map(({ name }) => this.#objectName(name));
  }
}
