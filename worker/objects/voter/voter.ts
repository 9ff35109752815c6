/**
 * The lifecycle of a serverless store's voter inside its Durable Object: which voter it is, of which
 * cluster, and how it reaches the others. `VoterRole` supplies the function that starts the member.
 *
 * The role comes from storage, never from the settings. An empty object becomes a voter in two ways:
 * voter 0 creates the store after all witnesses have confirmed that none exists (`roster.ts`), or the
 * founder or a membership change enlists it. So an object that lost its storage stays empty, and
 * redirects its callers to the other voters. In a named store, every voter is enlisted, and only with
 * its controller's consent.
 */
import { assert } from "../../../shared/base/assert.ts";
import { messageOf } from "../../../shared/base/message-of.ts";
import type { Schedule } from "../../../shared/base/time/timers.ts";
import { DataLostError } from "../../../shared/peer/admission/admission.ts";
import { MemberRemovedError } from "../../../shared/peer/consensus/membership-keeper.ts";
import type { Host } from "../../../shared/peer/host.ts";
import { HttpError } from "../../http/problem.ts";
import { refuseSocket } from "../../upstream/named-stores/not-ready.ts";
import { GONE, notReadyError } from "../../cluster/store-entry.ts";
import type { PeerNode, PeerNodeOptions } from "../../host/peer-node.ts";
import {
  addressOf,
  hasSeat,
  isOlder,
  isWitness,
  newestOf,
  voterLabel,
  voterName,
  voterNumbers,
  voterRegions,
} from "../../cluster/roster.ts";
import type { Roster, VoterAddress } from "../../cluster/roster.ts";
import type { EdgeEnv } from "../../upstream/bindings.ts";
import {
  failuresOf,
  StoreObjects,
  witnessesAnd,
  type Target,
} from "../../upstream/voters/store-objects.ts";
import type { PeerStub } from "../../host/peer-transport/stub-transport.ts";
import { MISDIRECTED, REGIONS_HEADER, VOTERS_HEADER } from "../../cluster/voter-control.ts";
import type { VoterList } from "../../cluster/call-group.ts";
import type { ControlCall, VoterStatus } from "../../cluster/voter-control.ts";
import { changeMembers, statusOf } from "./voter-members.ts";
import { outranks } from "./compat/before-rosters.ts";
import { assertFollows, readRecord, writeRecord, type VoterRecord } from "./voter-record.ts";
import { votersIn } from "../../cluster/voter-ids.ts";
import type { VoterContext } from "../voter-context.ts";

export type { ControlCall };

/** The options of `startPeerNode` that depend on the store's membership. */
export type VoterSeat = Pick<PeerNodeOptions, "voters" | "name" | "stubOf" | "onFatal" | "storage">;

export interface VoterOptions {
  readonly context: VoterContext;
  readonly env: EdgeEnv;
  readonly report: Host["report"];
  readonly after: Schedule;
  /** Restarts the object. */
  readonly onFatal: (error: Error) => void;
  /** Starts the member. It is called at most once: by the constructor, or when the object becomes a voter. */
  start(seat: VoterSeat): PeerNode;
}

/** The pause between stopping a member for good and restarting its object. Pending responses leave in it. */
const RESTART_MILLISECONDS = 100;

/** How often a named store's last use is stored, at one billed row each time. */
const USE_MILLISECONDS = 60_000;

/** What the object's member does. It starts at most once; what the object stores is in `VoterRecord`. */
type MemberState =
  /** It has not started: the object is empty, a witness, a founder, or of a store that is not in use. */
  | { readonly kind: "idle" }
  /** It runs, but serves clients only after `#announce` has compared its roster with the witnesses'. */
  | { readonly kind: "announcing"; readonly node: PeerNode }
  | { readonly kind: "serving"; readonly node: PeerNode }
  /** It has stopped, because the other voters know it with other data. */
  | { readonly kind: "lost" }
  /** It has stopped for good, and the object restarts. */
  | { readonly kind: "stopped" }
  /** It had not started when its named store was deleted, and no late call may start it. */
  | { readonly kind: "deleted" };

/**
 * Invariants:
 *
 * - `#record` is what a restart would read. Only `#save` and an erasure change it.
 * - The member starts only in the roles `voter` and `upgraded`. So a founder serves nobody before the
 *   witnesses have stored its roster.
 * - `#state` never returns to `idle`, so the member starts at most once.
 */
export class Voter {
  readonly #options: VoterOptions;
  readonly #address: VoterAddress;
  readonly #objects: StoreObjects;
  #record: VoterRecord | undefined;
  #state: MemberState = { kind: "idle" };
  /** The member, also after it has stopped or lost its data: its calls and sockets last until the restart. */
  #started: PeerNode | undefined;
  /** The tail of the queue of membership changes, which run one at a time. */
  #queue: Promise<unknown> = Promise.resolve();
  #opening: Promise<PeerNode> | undefined;
  #stopping: Promise<void> | undefined;

  constructor(options: VoterOptions) {
    const { context, env } = options;
    const address = addressOf(context.id.name ?? "");
    if (address === undefined) {
      throw new Error(`${JSON.stringify(context.id.name)} is none of the cluster's voters`);
    }
    this.#options = options;
    this.#address = address;
    this.#objects = new StoreObjects(env, address.cluster, options.after);
    this.#record = readRecord(context.storage.sql, address.cluster);
    // The settings have moved on to another store: this one must not wake by itself again.
    if (!this.#isInUse) void context.storage.deleteAlarm();
    else if (this.#record?.role === "voter") this.#start("serving");
    else if (this.#record?.role === "upgraded") this.#start("announcing");
  }

  /** The running member. Undefined if the object is not a voter: it then needs no alarm. */
  get node(): PeerNode | undefined {
    return "node" in this.#state ? this.#state.node : undefined;
  }

  /** Whether the storage holds a member's data. A member that has stopped for good may be erasing them. */
  get hasData(): boolean {
    const role = this.#record?.role;
    const { kind } = this.#state;
    return (role === "voter" || role === "upgraded") && kind !== "lost" && kind !== "stopped";
  }

  /** The member that serves a client's request; the first request creates the store. Throws `HttpError`. */
  async serving(): Promise<PeerNode> {
    const running = this.servingNode;
    if (running !== undefined) return running;
    this.#opening ??= this.#open().finally(() => (this.#opening = undefined));
    return this.#opening;
  }

  /** Adds the list of voters to a response. */
  annotate(response: Response): Response {
    const listed = response.ok ? this.listed : undefined;
    if (listed !== undefined) {
      response.headers.set(VOTERS_HEADER, listed[0]);
      response.headers.set(REGIONS_HEADER, listed[1]);
    }
    return response;
  }

  /** The running member, if it serves clients. */
  get servingNode(): PeerNode | undefined {
    return this.#state.kind === "serving" ? this.#state.node : undefined;
  }

  /** Who and where the voters are, so that the edge can choose and fail over without a lookup. */
  get listed(): VoterList | undefined {
    const roster = this.#record?.roster;
    if (roster === undefined || roster.seats.length < 2) return undefined;
    return [voterNumbers(roster).join(), voterRegions(roster).join()];
  }

  /** Records that a client has used a named store. */
  noteUse(): void {
    const record = this.#record;
    if (this.#objects.named === undefined || this.node === undefined || !record) return;
    const usedAt = Date.now();
    if (usedAt - (record.usedAt ?? 0) < USE_MILLISECONDS) return;
    try {
      this.#save({ ...record, usedAt });
    } catch (error) {
      // Otherwise every later request would fail here too.
      this.#options.onFatal(error as Error);
      throw error;
    }
  }

  /** The receiver of the other voters' calls. Throws if no member runs here. */
  get receiver(): PeerStub {
    if (this.node === undefined) throw new Error(`${this.#name} is not a running voter`);
    return this.node.receiver;
  }

  /** Handles a control call from the edge or from another voter. */
  async control(call: ControlCall): Promise<unknown> {
    await this.#stopping;
    switch (call.kind) {
      case "roster":
        return this.#record?.roster;
      case "publish":
        await this.#accept(call.roster, call);
        return this.#record?.roster;
      case "status":
        return this.#status();
      case "change": {
        const node = await this.serving();
        const change = this.#queue.then(() => changeMembers(node, this.#address.cluster, call));
        this.#queue = change.catch(() => undefined);
        return change;
      }
      case "usage": {
        const bytes = this.node?.backend.sizes().inUseBytes;
        return bytes === undefined ? undefined : { bytes, usedAt: this.#record?.usedAt ?? 0 };
      }
      case "quota":
        return this.#setQuota(call);
      case "erase":
        return this.#erase();
    }
  }

  async #setQuota({ quotaBytes, sequence }: ControlCall<"quota">): Promise<void> {
    const { context } = this.#options;
    const record = this.#record;
    // A controller before 0.2.0 sends no sequence.
    if (record === undefined || (sequence ?? Infinity) < (record.quotaSequence ?? 0)) return;
    this.#save({ ...record, quotaBytes, quotaSequence: sequence });
    if (record.quotaBytes === quotaBytes) return;
    await context.storage.sync();
    context.abort("the voter restarts with a new quota");
  }

  #erase(): Promise<void> {
    const { named, settings } = this.#objects;
    if (named !== undefined) {
      if (this.#state.kind === "idle") this.#state = { kind: "deleted" };
      // Clients that merely lost their links would resume their watches in a successor of the store.
      const deleted = notReadyError({ name: named.name, state: "deleted" });
      const sockets = this.#options.context.getWebSockets?.() ?? [];
      for (const socket of sockets) refuseSocket(socket, deleted);
    } else if (this.#address.cluster === settings.cluster) {
      throw new Error("QUORATE_CLUSTER still names this store");
    }
    return this.#stop({ erase: true, keep: undefined });
  }

  get #name(): string {
    return voterLabel(this.#address.cluster, this.#address.number);
  }

  get #isInUse(): boolean {
    const { cluster, jurisdiction } = this.#objects.settings;
    return this.#address.cluster === cluster && this.#address.jurisdiction === jurisdiction;
  }

  #save(record: VoterRecord): void {
    if (JSON.stringify(record) === JSON.stringify(this.#record)) return;
    assertFollows(this.#record, record);
    writeRecord(this.#options.context.storage.sql, record);
    this.#record = record;
  }

  #start(kind: "announcing" | "serving"): void {
    if (this.#record === undefined || this.#state.kind !== "idle" || !this.#isInUse) return;
    const { role, roster, quotaBytes } = this.#record;
    assert(role === "voter" || role === "upgraded", "a {} runs no member", role);
    const { cluster, jurisdiction } = this.#address;
    const { settings } = this.#objects;
    const node = this.#options.start({
      storage: { ...settings, quotaBytes: quotaBytes ?? settings.quotaBytes },
      voters: votersIn(cluster, roster),
      name: voterName(cluster, this.#address.number),
      stubOf: (name) => {
        const number = Number(name.slice(cluster.length + 1));
        return this.#objects.stub({ number, jurisdiction });
      },
      onFatal: (error) => this.#peerEnded(error),
    });
    this.#started = node;
    this.#state = { kind, node };
  }

  /** Lets the member serve, and starts it unless the constructor has. A failure restarts the object. */
  #join(): void {
    if (this.#state.kind === "announcing") this.#state = { ...this.#state, kind: "serving" };
    try {
      this.#start("serving");
    } catch (error) {
      this.#options.onFatal(error as Error);
      throw error;
    }
  }

  #peerEnded(error: Error): void {
    // A late response of a stopped member fails at the fence, whose storage is closed. The restart is due anyway.
    if (this.#state.kind === "stopped") return;
    if (error instanceof MemberRemovedError) {
      void this.#retire(this.#record?.roster);
    } else if (error instanceof DataLostError) {
      // A restart would only find the same.
      this.#state = { kind: "lost" };
      this.#options.report("error", `this voter has lost its data: run "quorate voters replace"`);
    } else this.#options.onFatal(error);
  }

  /** Creates the store or finishes announcing it, or else throws where the caller should go. */
  async #open(): Promise<PeerNode> {
    await this.#stopping;
    if (!this.#isInUse) {
      throw new HttpError(503, `${this.#name} is not a voter of the store that the settings name`);
    }
    const record = this.#record;
    // Every new edge starts at voter 0, so a witness redirects at once. A stale roster corrects itself
    // at the object that it leads to.
    if (record?.role === "witness" && !hasSeat(record.roster, this.#address)) {
      throw this.#refusal(record.roster);
    }
    let found: Roster | undefined;
    if (this.node === undefined && record?.role !== "founder") found = await this.#find();
    const role = this.#record?.role;
    if (role === "founder" || role === "upgraded") await this.#announce();
    if (this.node !== undefined) return this.node;
    throw this.#refusal(newestOf([found, this.#record?.roster]));
  }

  /** Asks the witnesses for the store. Voter 0 becomes its founder if there is none. */
  async #find(): Promise<Roster | undefined> {
    const { roster, failures } = await this.#objects.lookUp();
    // An empty object with a seat stays empty: its founder may be about to enlist it.
    if (roster !== undefined && !hasSeat(roster, this.#address)) {
      await this.#accept(roster, { enlist: false });
    }
    if (roster !== undefined || this.#record !== undefined) return roster;
    if (failures.length > 0) {
      throw new HttpError(503, `can't tell whether the store exists: ${failures.join("; ")}`);
    }
    if (this.#objects.named !== undefined) throw new HttpError(GONE, "the store was deleted");
    if (this.#address.number === 0 && this.#state.kind === "idle") {
      this.#save({ role: "founder", roster: this.#firstRoster() });
    }
    return undefined;
  }

  #firstRoster(): Roster {
    const { voters: size, jurisdiction } = this.#objects.settings;
    const seats = Array.from({ length: size }, (_, number) => ({
      number,
      region: this.#objects.founderRegion(number),
    }));
    // A random id keeps the sessions and replicas of an erased store out of a new one with its name.
    const [id = 0n] = crypto.getRandomValues(new BigUint64Array(1));
    return { clusterId: id.toString(16), jurisdiction, index: 0, size, nextNumber: size, seats };
  }

  /**
   * Gives the roster to the witnesses and enlists the other initial voters. Witness 0 is first, and
   * so decides between initial voters in different jurisdictions. An initial voter serves only
   * after all have stored the roster. An upgraded voter serves in any case, unless it finds the
   * store in another cluster.
   */
  async #announce(): Promise<void> {
    if (this.#record === undefined) return;
    const { role, roster } = this.#record;
    const isFounder = role === "founder";
    const others = witnessesAnd(roster, isFounder ? voterNumbers(roster) : []).filter(
      (target) => this.#objects.nameOf(target) !== this.#objects.nameOf(this.#address),
    );
    const isArbiter = (target: Target): boolean => isFounder && target.number === 0;
    let failures: string[] = [];
    for (const round of [others.filter(isArbiter), others.filter((each) => !isArbiter(each))]) {
      const results = await Promise.allSettled(
        round.map((target) => this.#objects.publish(target, roster, isFounder)),
      );
      for (const result of results) {
        const held = result.status === "fulfilled" ? result.value : undefined;
        if (held === undefined) continue;
        if (held.clusterId !== roster.clusterId) return this.#yieldTo(held);
        await this.#accept(held, { enlist: false });
      }
      failures = failuresOf(results);
      if (isFounder && failures.length > 0) {
        throw new HttpError(503, `can't create the store yet: ${failures.join("; ")}`);
      }
    }
    if (this.#record?.role !== role) return;
    if (failures.length === 0) this.#save({ ...this.#record, role: "voter" });
    this.#join();
  }

  async #accept(roster: Roster, { enlist }: { readonly enlist: boolean }): Promise<void> {
    const record = this.#record;
    if (record === undefined) {
      await this.#acceptFirst(roster, enlist);
    } else if (roster.clusterId !== record.roster.clusterId) {
      if (record.role === "upgraded" && outranks(roster, record.roster, this.#objects.settings)) {
        await this.#yieldTo(roster);
      }
    } else if (record.role === "witness" || hasSeat(roster, this.#address)) {
      if (!isOlder(roster, record.roster)) this.#save({ ...record, roster });
    } else if (roster.index > record.roster.index) {
      // A newer roster without this member proves its removal.
      await this.#retire(roster);
    }
  }

  /** A seat alone doesn't make an empty object a voter, because it may be one that has lost its data. */
  async #acceptFirst(roster: Roster, enlist: boolean): Promise<void> {
    const isSeated = hasSeat(roster, this.#address);
    if (enlist && isSeated && this.#objects.named !== undefined) await this.#enlistNamed(roster);
    else if (enlist && isSeated) {
      this.#save({ role: "voter", roster });
      this.#join();
    } else if (isWitness(this.#address)) this.#save({ role: "witness", roster });
  }

  /** The call may be late: the store may be deleted by now, or this voter removed or its data lost. */
  async #enlistNamed(roster: Roster): Promise<void> {
    const entry = await this.#objects.checkIn({ roster });
    if (entry === undefined || this.#state.kind !== "idle" || this.#record !== undefined) return;
    const isLate = roster.index === 0 && entry.state !== "creating";
    if (isLate || !hasSeat(entry.roster, this.#address)) return;
    this.#save({
      role: "voter",
      roster,
      quotaBytes: entry.quotaBytes,
      quotaSequence: entry.sequence,
    });
    this.#join();
  }

  /** Gives the name up to another cluster. Any data stay until the store is erased. */
  #yieldTo(roster: Roster): Promise<void> {
    this.#options.report(
      "warn",
      "another cluster has this store's name: this object leaves it to that one",
    );
    if (this.#record?.role === "founder" && !isWitness(this.#address)) {
      return this.#stop({ erase: true, keep: undefined });
    }
    this.#save({ role: "witness", roster });
    return this.#stop({ erase: false, keep: roster });
  }

  #retire(roster: Roster | undefined): Promise<void> {
    this.#options.report("info", "this voter was removed from the store, and erases its data");
    return this.#stop({ erase: true, keep: isWitness(this.#address) ? roster : undefined });
  }

  /** Stops the member for good. `keep` is the roster that the object goes on holding as a witness. */
  #stop(how: { readonly erase: boolean; readonly keep: Roster | undefined }): Promise<void> {
    const { context } = this.#options;
    const { node } = this;
    const hasStarted = this.#state.kind !== "idle" && this.#state.kind !== "deleted";
    if (hasStarted) this.#state = { kind: "stopped" };
    const stop = async (): Promise<void> => {
      await node?.peer.stop();
      await context.storage.deleteAlarm();
      if (how.erase) {
        this.#started?.closeStorage();
        await context.storage.deleteAll();
        this.#record = undefined;
      }
      if (how.keep !== undefined) this.#save({ role: "witness", roster: how.keep });
      await context.storage.sync();
      // The restart closes the clients' sockets and frees the member's memory.
      const restart = (): void => context.abort("the voter has left its store");
      if (hasStarted) this.#options.after(RESTART_MILLISECONDS, restart);
    };
    this.#stopping ??= stop()
      .catch(this.#options.onFatal)
      .finally(() => (this.#stopping = undefined));
    return this.#stopping;
  }

  /** Why this object doesn't serve, given the newest roster that it could find. */
  #refusal(roster: Roster | undefined): HttpError {
    const { cluster, jurisdiction } = this.#address;
    if (roster !== undefined && roster.jurisdiction !== jurisdiction) {
      const [where, remedy] =
        roster.jurisdiction === undefined
          ? ["without a jurisdiction", "remove QUORATE_JURISDICTION"]
          : [
              `in jurisdiction ${roster.jurisdiction}`,
              `set QUORATE_JURISDICTION=${roster.jurisdiction}`,
            ];
      return new HttpError(
        409,
        `the store "${cluster}" was created ${where} and can't move: ${remedy}, or restore a snapshot into a new QUORATE_CLUSTER`,
      );
    }
    const numbers = roster === undefined ? [0] : voterNumbers(roster);
    const isLost = roster !== undefined && hasSeat(roster, this.#address);
    const text = `${this.#name} ${isLost ? "has lost its data" : "is not a voter"}`;
    return new HttpError(MISDIRECTED, text, { [VOTERS_HEADER]: numbers.join() });
  }

  async #status(): Promise<VoterStatus> {
    try {
      return await statusOf(await this.serving(), this.#address.cluster, this.#record?.roster);
    } catch (error) {
      const isEmpty = error instanceof HttpError && error.status === MISDIRECTED;
      const details = { reason: messageOf(error), roster: this.#record?.roster };
      if (this.#state.kind === "lost") return { state: "lost", ...details };
      return { state: isEmpty ? "empty" : "unreachable", ...details };
    }
  }
}
