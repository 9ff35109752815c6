/**
 * The edge's route to a serverless store: a ring of its current voters, cached per isolate.
 *
 * The ring starts as a guess from `QUORATE_VOTERS`. Responses correct it: a voter lists the others in a
 * header, and an object that is not a voter refuses the request with the same header, after which the
 * request is sent to one of those. The witnesses are asked only after every voter in the ring has failed.
 *
 * An isolate prefers the voter nearest to its callers. The leadership follows the writes from there
 * (`leader-placement.ts`). An HTTP request says where it is from. Calls of `openStore` and of bindings
 * don't, so they rely on the probes of `nearest-ring.ts`.
 */
import { assert } from "../../../shared/base/assert.ts";
import { isRecent } from "../../../shared/base/time/is-recent.ts";
import { runtimeTimer } from "../../../shared/base/time/timers.ts";
import type { Aborter } from "../../../shared/transport/aborter.ts";
import { endpointsOf } from "../../../shared/transport/endpoints.ts";
import { type Endpoint } from "../../../shared/transport/platform.ts";
import { isBusyAt } from "../../cluster/relay-tree.ts";
import { voterName, voterNumbers, voterRegions, type Roster } from "../../cluster/roster.ts";
import type { StoreObjects } from "./store-objects.ts";
import { MISDIRECTED, REGIONS_HEADER, VOTERS_HEADER } from "../../cluster/voter-control.ts";
import { RPC_DECLINED, type RpcResult, type VoterList } from "../../cluster/call-group.ts";
import { HttpError, problemResponse } from "../../http/problem.ts";
import { distance } from "../../settings/location.ts";
import { memberOver, type Member, type RpcCall } from "../members/members.ts";
import { NearestRing } from "../members/nearest-ring.ts";
import { RegionalRoute } from "./regional-route.ts";
import { isRelayFailure, VoterRoute } from "./voter-route.ts";

/** The least time between two lookups by one isolate. */
export const LOOKUP_PAUSE_MILLISECONDS = 1000;

/**
 * Only `#use` changes the voters, and it keeps these invariants:
 *
 * - The ring has a member for each of `#numbers`, in the same order.
 * - `#listed` is `#numbers` as text, so that an unchanged header needs no parsing.
 * - `#nearest` was computed for the current `#listed` and `#regions`, or is undefined.
 */
export class VoterRing extends NearestRing {
  /** It changes when a named store is created again. */
  objects: StoreObjects;
  /** The voters' numbers, in the order of the ring's members. */
  #numbers: readonly number[] = [];
  readonly #routes = new Map<number, VoterRoute>();
  readonly #regional: RegionalRoute | undefined;
  /** The numbers as the header has them. */
  #listed = "";
  /** The voters' regions, as the header has them. */
  #regions = "";
  /** The last origin of a request, and the position in `#numbers` of the voter nearest to it. */
  #nearest: { readonly origin: string; readonly position: number } | undefined;
  /** Voters that have failed since the last lookup. */
  #failures = 0;
  #lookedUpAt = Number.NEGATIVE_INFINITY;

  /** With `isDirect` it uses no regional relay. */
  constructor(objects: StoreObjects, { isDirect = false } = {}) {
    super(runtimeTimer);
    this.objects = objects;
    const usesRelays = objects.settings.hasRelays && !isDirect;
    this.#regional = usesRelays ? new RegionalRoute(() => this.objects) : undefined;
    this.#use(Array.from({ length: objects.settings.voters }, (_, number) => number));
  }

  get numbers(): readonly number[] {
    return this.#numbers;
  }

  /** Returns the number of the voter that `at` returns. */
  numberAt(offset: number): number {
    const number = this.#numbers[this.positionAt(offset)];
    assert(number !== undefined, "each member of the ring has a number");
    return number;
  }

  override leave(failed: Endpoint, error?: unknown): void {
    if (failed.name !== this.current.name || isRelayFailure(error)) return;
    this.#failures += 1;
    super.leave(failed, error);
  }

  learn(roster: Roster): void {
    if (roster.jurisdiction !== this.objects.settings.jurisdiction) return;
    this.#use(voterNumbers(roster), voterRegions(roster).join());
  }

  /** Turns to the voter nearest to a caller's region, unless a voter has failed lately. */
  approach(origin: string | undefined): void {
    if (origin === undefined) return;
    if (this.#nearest?.origin !== origin) {
      const distances = this.#regions.split(",").map((region) => distance(origin, region));
      const least = Math.min(...distances);
      if (least === Number.POSITIVE_INFINITY) return;
      this.#nearest = { origin, position: distances.indexOf(least) };
    }
    this.prefer(this.#nearest.position);
  }

  /** Like `approach`, before a call whose origin is unknown. The call doesn't wait for a probe. */
  override seekNearest(): void {
    if (this.#nearest !== undefined) return this.prefer(this.#nearest.position);
    // Without regions the ring is still a guess.
    if (this.#regions !== "") super.seekNearest();
  }

  /** A voter finds a leader only when a call needs one, so a probe can ask no more than a response. */
  protected async probe(member: Member, aborter: Aborter): Promise<void> {
    const offset = endpointsOf(this).indexOf(member);
    if (offset === -1) throw new Error("the voters have changed");
    const voter = this.objects.voter(this.numberAt(offset));
    await aborter.race(this.objects.call(voter, { kind: "roster" }));
  }

  /** Sends a batch of link frames to a voter by RPC. */
  async link(number: number, call: RpcCall): Promise<RpcResult> {
    if (!this.#numbers.includes(number)) return RPC_DECLINED;
    const route = this.#routeTo(number);
    // A declined call comes back as a POST, which looks the voters up. Behind relays it isn't declined,
    // because a busy voter that has restarted couldn't bear that from every isolate.
    if (this.#isLookUpDue && route.width === 0) return RPC_DECLINED;
    if (this.#regional?.takes(call, { isBusy: isBusyAt(route.width) }) === true) {
      const near = await this.#regional.read(call);
      if (near !== RPC_DECLINED) return near;
    }
    return route.send(call);
  }

  /** A POST costs a voter far more than a grouped call. So between two lookups, calls stay grouped despite failures. */
  get #isLookUpDue(): boolean {
    return (
      this.#failures >= this.count &&
      !isRecent(this.#lookedUpAt, LOOKUP_PAUSE_MILLISECONDS, Date.now())
    );
  }

  #routeTo(number: number): VoterRoute {
    const known = this.#routes.get(number);
    if (known?.objects === this.objects) return known;
    const route = new VoterRoute(this.objects, number, (listed) => this.#learnList(listed));
    this.#routes.set(number, route);
    return route;
  }

  /** Sends a request to a voter, or to another if it was replaced. A regional relay may take a socket or a watch. */
  fetch(asked: number, path: string, init: RequestInit): Promise<Response> {
    const toVoter = (sent: RequestInit): Promise<Response> => this.#fetch(asked, path, sent);
    return this.#regional?.dial(path, init, toVoter) ?? toVoter(init);
  }

  async #fetch(asked: number, path: string, init: RequestInit): Promise<Response> {
    if (this.#isLookUpDue) await this.#lookUp();
    let number: number | undefined = this.#numbers.includes(asked) ? asked : this.numberAt(0);
    const refusals = new Map<number, string>();
    while (number !== undefined) {
      const response = await this.#routeTo(number).fetch(path, init);
      // The response to an upgrade may have no headers.
      const listed = response.status === 101 ? null : response.headers.get(VOTERS_HEADER);
      if (listed !== null) this.#learnList([listed, response.headers.get(REGIONS_HEADER) ?? ""]);
      if (response.status !== MISDIRECTED) return response;
      const problem = JSON.parse(await response.text()) as { title: string };
      refusals.set(number, problem.title);
      number = this.#skip(refusals);
    }
    const remedy = 'see "quorate voters list"';
    return problemResponse(new HttpError(503, `${[...refusals.values()].join("; ")}: ${remedy}`));
  }

  #learnList([listed, regions]: VoterList): void {
    const isNews = listed !== this.#listed || regions !== this.#regions;
    if (isNews) this.#use(listed.split(",").map(Number), regions);
  }

  /** Moves to the next voter that has not refused, and returns its number. */
  #skip(refusals: ReadonlyMap<number, string>): number | undefined {
    for (let tried = 0; tried < this.count; tried += 1) {
      const number = this.numberAt(0);
      if (!refusals.has(number)) return number;
      super.leave(this.current);
    }
    return undefined;
  }

  async #lookUp(): Promise<void> {
    this.#lookedUpAt = Date.now();
    this.#failures = 0;
    const { roster } = await this.objects.lookUp();
    if (roster !== undefined) this.learn(roster);
  }

  #use(numbers: readonly number[], regions = ""): void {
    if (numbers.join() !== this.#listed || regions !== this.#regions) this.#nearest = undefined;
    this.#numbers = numbers;
    this.#listed = numbers.join();
    this.#regions = regions;
    const members = numbers.map((number) =>
      memberOver(
        voterName(this.objects.cluster, number),
        (path, init) => this.fetch(number, path, init),
        (call) => this.link(number, call),
      ),
    );
    this.setMembers(members);
  }
}
