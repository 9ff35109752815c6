/**
 * The edge's route to a serverless store: a ring of its current voters, cached per isolate.
 *
 * The ring starts as a guess from `QUORATE_VOTERS`. Responses correct it: a voter lists the others in a
 * header, and an object that is not a voter refuses the request with the same header, after which the
 * request is sent to one of those. The witnesses are asked only after every voter in the ring has failed.
 *
 * An isolate prefers the voter nearest to its callers. The leadership follows the writes from there
 * (`leader-placement.ts`). An HTTP request says where it is from. Calls of `openStore` and of bindings
 * don't, so now and then they probe all voters, and prefer the one that responds first.
 */
import type { Bytes } from "../../shared/base/bytes.ts";
import type { Endpoint } from "../../shared/sdk/client/platform.ts";
import { isBusyAt } from "../cluster/relay-tree.ts";
import { voterName, voterNumbers, voterRegions, type Roster } from "../cluster/roster.ts";
import type { StoreObjects } from "./store-objects.ts";
import { MISDIRECTED, REGIONS_HEADER, VOTERS_HEADER } from "../cluster/voter-control.ts";
import type { VoterList } from "../cluster/call-group.ts";
import { HttpError, problemResponse } from "../http/problem.ts";
import { withDeadline } from "../cluster/timers.ts";
import { distance } from "../settings/location.ts";
import { memberOver, type Member, type Members, type RpcCall } from "./members.ts";
import { RegionalRoute } from "./regional-route.ts";
import { isRelayFailure, VoterRoute } from "./voter-route.ts";

/** How long after a failure an isolate returns to its nearest voter. */
const RETURN_MILLISECONDS = 60_000;

/** The least time between two lookups by one isolate. */
const LOOKUP_PAUSE_MILLISECONDS = 1000;

/** The calls between two probes. Probes start early, because many isolates are short-lived. */
const PROBE_CALLS = { first: 2, growth: 4, max: 1024 };

/** How much sooner than the current voter another one must respond. Less than this may be jitter. */
const PROBE_MARGIN_MILLISECONDS = 20;

export class VoterRing implements Members {
  /** It changes when a named store is created again. */
  objects: StoreObjects;
  #numbers: readonly number[] = [];
  #members: readonly Member[] = [];
  readonly #routes = new Map<number, VoterRoute>();
  readonly #regional: RegionalRoute | undefined;
  /** The numbers as the header has them. */
  #listed = "";
  /** The voters' regions, as the header has them. */
  #regions = "";
  /** The nearest voter: to the last origin if their regions are known, or else by a probe. */
  #nearest: { readonly origin?: string; readonly position: number } | undefined;
  /** The calls without an origin, and their number at the next probe. */
  #calls = 0;
  #probeAt = PROBE_CALLS.first;
  #failedAt = Number.NEGATIVE_INFINITY;
  #position = 0;
  /** Voters that have failed since the last lookup. */
  #failures = 0;
  #lookedUpAt = Number.NEGATIVE_INFINITY;

  /** With `isDirect` it uses no regional relay. */
  constructor(objects: StoreObjects, { isDirect = false } = {}) {
    this.objects = objects;
    this.#regional = isDirect ? undefined : new RegionalRoute(() => this.objects);
    this.#use(Array.from({ length: objects.settings.voters }, (_, number) => number));
  }

  get numbers(): readonly number[] {
    return this.#numbers;
  }

  get count(): number {
    return this.#numbers.length;
  }

  get current(): Member {
    return this.at(0);
  }

  at(offset: number): Member {
    return this.#members[(this.#position + offset) % this.count] as Member;
  }

  /** Returns the number of the voter that `at` returns. */
  numberAt(offset: number): number {
    return this.#numbers[(this.#position + offset) % this.count] as number;
  }

  leave(failed: Endpoint, error?: unknown): void {
    if (failed.name !== this.current.name || isRelayFailure(error)) return;
    this.#failures += 1;
    this.#failedAt = Date.now();
    this.#position = (this.#position + 1) % this.count;
  }

  learn(roster: Roster): void {
    if (roster.jurisdiction !== this.objects.settings.jurisdiction) return;
    this.#use(voterNumbers(roster), voterRegions(roster).join());
  }

  /** Turns to the voter nearest to a caller's region, unless a voter has failed lately. */
  approach(origin: string | undefined): void {
    if (origin === undefined || Date.now() - this.#failedAt < RETURN_MILLISECONDS) return;
    if (this.#nearest?.origin !== origin) {
      const distances = this.#regions.split(",").map((region) => distance(origin, region));
      const least = Math.min(...distances);
      if (least === Number.POSITIVE_INFINITY) return;
      this.#nearest = { origin, position: distances.indexOf(least) };
    }
    this.#position = this.#nearest.position;
  }

  /** Like `approach`, before a call whose origin is unknown. The call doesn't wait for a probe. */
  seekNearest(): void {
    // Without regions the ring is still a guess.
    if (this.count < 2 || this.#regions === "") return;
    if (Date.now() - this.#failedAt < RETURN_MILLISECONDS) return;
    this.#position = this.#nearest?.position ?? this.#position;
    this.#calls += 1;
    if (this.#calls < this.#probeAt || this.#nearest?.origin !== undefined) return;
    this.#probeAt = Math.min(this.#calls * PROBE_CALLS.growth, this.#calls + PROBE_CALLS.max);
    // A probe that fails, or that ends with its request, changes nothing.
    this.#probe().catch(() => undefined);
  }

  async #probe(): Promise<void> {
    const [numbers, { objects }] = [this.#numbers, this];
    const ask = async (position: number): Promise<number> => {
      await objects.call(objects.voter(numbers[position] as number), { kind: "roster" });
      return position;
    };
    const current = ask(this.#position);
    const others = [...numbers.keys()].filter((each) => each !== this.#position).map(ask);
    const first = await Promise.any([current, ...others]);
    const position = await withDeadline(current, PROBE_MARGIN_MILLISECONDS).catch(() => first);
    if (this.#numbers === numbers && this.#nearest?.origin === undefined) {
      this.#nearest = { position };
    }
  }

  /**
   * Sends a batch of link frames to a voter by RPC, and returns the replies. Returns
   * undefined if the batch had no effect and must be POSTed with `fetch`.
   */
  async link(number: number, call: RpcCall): Promise<Bytes | undefined> {
    if (!this.#numbers.includes(number)) return undefined;
    const route = this.#routeTo(number);
    // A busy voter that has restarted couldn't bear a lookup and a POST from every isolate.
    if (this.#failures >= this.count && route.width === 0) return undefined;
    const near = this.#regional?.read(call, { isBusy: isBusyAt(route.width) });
    return (near && (await near)) ?? route.send(call);
  }

  #routeTo(number: number): VoterRoute {
    const known = this.#routes.get(number);
    if (known?.objects === this.objects) return known;
    const route = new VoterRoute(this.objects, number, (listed) => this.#heard(listed));
    this.#routes.set(number, route);
    return route;
  }

  /** Sends a request to a voter, or to a current voter if that object is none. A stream may end at a relay. */
  fetch(asked: number, path: string, init: RequestInit): Promise<Response> {
    const toVoter = (sent: RequestInit): Promise<Response> => this.#fetch(asked, path, sent);
    return this.#regional?.dial(path, init, toVoter) ?? toVoter(init);
  }

  async #fetch(asked: number, path: string, init: RequestInit): Promise<Response> {
    if (this.#failures >= this.count) await this.#lookUp();
    let number = this.#numbers.includes(asked) ? asked : this.#numbers[this.#position];
    const refusals = new Map<number, string>();
    while (number !== undefined) {
      const response = await this.#routeTo(number).fetch(path, init);
      // The response to an upgrade may have no headers.
      const listed = response.status === 101 ? null : response.headers.get(VOTERS_HEADER);
      if (listed !== null) this.#heard([listed, response.headers.get(REGIONS_HEADER) ?? ""]);
      if (response.status !== MISDIRECTED) return response;
      if (this.#numbers.includes(number)) this.#failedAt = Date.now();
      refusals.set(number, (JSON.parse(await response.text()) as { title: string }).title);
      number = this.#skip(refusals);
    }
    const remedy = 'see "quorate voters list"';
    return problemResponse(new HttpError(503, `${[...refusals.values()].join("; ")}: ${remedy}`));
  }

  #heard([listed, regions]: VoterList): void {
    const isNews = listed !== this.#listed || regions !== this.#regions;
    if (isNews) this.#use(listed.split(",").map(Number), regions);
  }

  /** Moves to the next voter that has not refused, and returns its number. */
  #skip(refusals: ReadonlyMap<number, string>): number | undefined {
    for (let tried = 0; tried < this.count; tried += 1) {
      const number = this.#numbers[this.#position] as number;
      if (!refusals.has(number)) return number;
      this.#position = (this.#position + 1) % this.count;
    }
    return undefined;
  }

  async #lookUp(): Promise<void> {
    if (Math.abs(Date.now() - this.#lookedUpAt) < LOOKUP_PAUSE_MILLISECONDS) return;
    this.#lookedUpAt = Date.now();
    this.#failures = 0;
    const { roster } = await this.objects.lookUp();
    if (roster !== undefined) this.learn(roster);
  }

  #use(numbers: readonly number[], regions = ""): void {
    const current = this.#numbers[this.#position] ?? 0;
    if (numbers.join() !== this.#listed || regions !== this.#regions) {
      this.#nearest = undefined;
      [this.#calls, this.#probeAt] = [0, PROBE_CALLS.first];
    }
    this.#numbers = numbers;
    this.#listed = numbers.join();
    this.#regions = regions;
    this.#members = numbers.map((number) =>
      memberOver(
        voterName(this.objects.cluster, number),
        (path, init) => this.fetch(number, path, init),
        (call) => this.link(number, call),
      ),
    );
    this.#position = Math.max(0, numbers.indexOf(current));
  }
}
