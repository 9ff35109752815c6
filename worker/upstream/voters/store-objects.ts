/** The Durable Objects of one serverless store, as the edge and the voters call them. */
import {
  parseStoreCluster,
  type StoreGeneration,
  readableNames,
} from "../../../shared/api/stores.ts";
import { messageOf } from "../../../shared/base/message-of.ts";
import { within } from "../../../shared/base/time/timers.ts";
import type { Schedule } from "../../../shared/base/time/timers.ts";
import {
  callController,
  type ControllerCalls,
  type StoreEntry,
} from "../../cluster/store-entry.ts";
import { regionalName, type RegionalPlace } from "../../cluster/regional-tiers.ts";
import { relayName, type RelayPlace } from "../../cluster/relay-tree.ts";
import { stubNamed } from "../../cluster/stubs.ts";
import { newestOf, objectNameAt, voterName, WITNESSES } from "../../cluster/roster.ts";
import type { Roster, VoterAddress } from "../../cluster/roster.ts";
import type { ControlCall, ControlCalls, ControlKind } from "../../cluster/voter-control.ts";
import { settingsOf, type Settings } from "../../settings/settings.ts";
import type { EdgeEnv, VoterStub } from "../bindings.ts";
import { objectMember, type Member } from "../members/members.ts";
import { ownRegion } from "./own-region.ts";

/** The deadline of a control call: enough for a cold start on another continent. */
export const CONTROL_MILLISECONDS = 3000;

/** An object of the store. `region` matters only if the call creates the object. */
export type Target = Omit<VoterAddress, "cluster"> & { readonly region?: string | undefined };

export interface Lookup {
  /** The newest roster that a witness returned. */
  readonly roster: Roster | undefined;
  /** One line for each witness that did not respond. */
  readonly failures: readonly string[];
}

export class StoreObjects {
  readonly cluster: string;
  readonly settings: Settings;
  /** Undefined unless the cluster is a generation of a named store. */
  readonly named: StoreGeneration | undefined;
  /** A voter's own timers for the deadlines of its calls, because the runtime's would hold its clock back. */
  readonly schedule: Schedule | undefined;
  readonly #env: EdgeEnv;

  /** `cluster` defaults to `QUORATE_CLUSTER`. */
  constructor(env: EdgeEnv, cluster?: string, schedule?: Schedule) {
    this.schedule = schedule;
    this.#env = env;
    this.settings = settingsOf(env, cluster);
    this.cluster = cluster ?? this.settings.cluster;
    this.named = parseStoreCluster(this.cluster);
  }

  /** The voter with this number, in the configured jurisdiction. */
  voter(number: number): Target {
    return { number, jurisdiction: this.settings.jurisdiction };
  }

  nameOf(target: Target): string {
    return objectNameAt({ ...target, cluster: this.cluster });
  }

  /** The location hint of a founder. A single voter has none by default, and starts near its first caller. */
  founderRegion(number: number): string | undefined {
    const { regions, given, voters } = this.settings;
    return given.has("regions") || voters > 1 || number > 0
      ? regions[number % regions.length]
      : undefined;
  }

  stub(target: Target): VoterStub {
    const { jurisdiction, region = this.founderRegion(target.number) } = target;
    return stubNamed(this.#namespace, this.nameOf(target), { region, jurisdiction });
  }

  /** Returns the stub of one of a voter's relays, or without `place` its own. The voter decides where they run. */
  stubInTree(voter: Target, place: RelayPlace | undefined): VoterStub {
    if (place === undefined) return this.stub(voter);
    const name = relayName({ ...voter, cluster: this.cluster }, place);
    return stubNamed(this.#namespace, name, { jurisdiction: voter.jurisdiction });
  }

  /** Returns the stub of one of the store's regional relays. */
  stubInRegion(place: RegionalPlace): VoterStub {
    const placement = {
      region: place.region || undefined,
      jurisdiction: this.settings.jurisdiction,
    };
    return stubNamed(this.#namespace, regionalName(this.cluster, place), placement);
  }

  /** Returns this isolate's region, or an empty string while that is unknown. */
  async ownRegion(): Promise<string> {
    return (await ownRegion(this.settings.jurisdiction).find(this.#env)) ?? "";
  }

  get #namespace(): NonNullable<EdgeEnv["PEER"]> {
    const { PEER } = this.#env;
    if (PEER === undefined) throw new TypeError("the binding PEER is missing");
    return PEER;
  }

  /** Returns the voter with this number as a member, whether or not it is one. */
  member(number: number): Member {
    return objectMember(voterName(this.cluster, number), () => this.stub(this.voter(number)));
  }

  /** Makes a control call. An error names the object. */
  async call<Kind extends ControlKind>(
    target: Target,
    call: ControlCall<Kind> & { readonly kind: Kind },
    milliseconds = CONTROL_MILLISECONDS,
  ): Promise<ControlCalls[Kind]["response"]> {
    try {
      const response = this.stub(target).control(call as ControlCall);
      const bounds = { milliseconds, schedule: this.schedule };
      return (await within(response, bounds)) as ControlCalls[Kind]["response"];
    } catch (cause) {
      throw new Error(readableNames(`${this.nameOf(target)}: ${messageOf(cause)}`), { cause });
    }
  }

  /** Offers a roster to a named store's controller. Returns undefined if this generation is over. */
  checkIn(
    report: Omit<ControllerCalls["checkIn"]["request"], "generation"> = {},
    milliseconds = CONTROL_MILLISECONDS,
  ): Promise<StoreEntry | undefined> {
    if (this.named === undefined) throw new TypeError(`${this.cluster} has no controller`);
    const { name, generation } = this.named;
    const call = { ...report, kind: "checkIn", generation } as const;
    return callController(this.#env, name, call, milliseconds, this.schedule);
  }

  /**
   * Asks the witnesses for the roster. A witness that missed a change is brought up to date, which also
   * retires a voter that was removed while it could not be reached.
   */
  async lookUp(milliseconds = CONTROL_MILLISECONDS): Promise<Lookup> {
    if (this.named !== undefined) {
      return this.checkIn({}, milliseconds).then(
        (entry) => ({ roster: entry?.roster, failures: [] }),
        (error: unknown) => ({ roster: undefined, failures: [messageOf(error)] }),
      );
    }
    const targets: Target[] = WITNESSES.map((number) => ({ number }));
    // The edge tries voter 0 first, and in a jurisdiction that object is not a witness.
    if (this.settings.jurisdiction !== undefined) targets.push(this.voter(0));
    const results = await Promise.allSettled(
      targets.map((target) => this.call(target, { kind: "roster" }, milliseconds)),
    );
    const held = results.map((each) => (each.status === "fulfilled" ? each.value : undefined));
    const roster = newestOf(held);
    if (roster !== undefined) {
      const stale = targets.filter((_, at) => (held[at]?.index ?? roster.index) < roster.index);
      await Promise.allSettled(stale.map((target) => this.publish(target, roster)));
    }
    return { roster, failures: failuresOf(results) };
  }

  publish(target: Target, roster: Roster, enlist = false): Promise<Roster | undefined> {
    return this.call(target, { kind: "publish", roster, enlist });
  }
}

/** The witnesses, then those of `numbers` in the roster's jurisdiction that are other objects. */
export function witnessesAnd(roster: Roster, numbers: readonly number[]): Target[] {
  const { jurisdiction } = roster;
  const others = numbers.filter((each) => jurisdiction !== undefined || !WITNESSES.includes(each));
  return [
    ...WITNESSES.map((number) => ({ number })),
    ...others.map((number) => ({ number, jurisdiction })),
  ];
}

/**
 * An object restarts itself for a new quota, or after it has left its store, which fails the calls in flight.
 * So this repeats an idempotent call once. `send` must get a new stub, because a restart breaks the old one.
 */
export function acrossRestart<Response>(send: () => Promise<Response>): Promise<Response> {
  return send().catch(send);
}

export function failuresOf(results: readonly PromiseSettledResult<unknown>[]): string[] {
  return results.flatMap((each) => (each.status === "rejected" ? [messageOf(each.reason)] : []));
}
