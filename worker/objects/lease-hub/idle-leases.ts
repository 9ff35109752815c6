/**
 * The runtime-free logic of idle leases: long leases whose clients only need to stay present. Each
 * client pings the hub over a WebSocket. The platform auto-responds with one text for all sockets
 * while the hub hibernates. An alarm wakes the hub for a round, in which it drops silent clients
 * and renews all other leases by a few group names (`shared/lease/lease-groups.ts`).
 *
 * **How a client learns of a renewal.** The auto-response reports the progress of the latest round:
 *
 *     asked R      set before anything of round R is sent to the members
 *     granted R    set once the members have confirmed every lease of the round
 *
 * A ping that got an older round's text was sent before round R began. So when a client reads
 * "granted R", its lease lasts at least its TTL from the time it sent that ping. This uses only the
 * client's clock, however late an alarm is. The hub keeps nothing in memory: each client's state is
 * in its socket's attachment.
 *
 * **Rules.** A client receives the current text when its lease is attached, and must not rely on
 * that round. The socket of an expired lease is closed before the round is marked as granted. A
 * round that is not fully confirmed is never marked as granted; a new round follows.
 */
import { assert } from "../../../shared/base/assert.ts";
import { Tally } from "../../../shared/base/fair-share.ts";
import { LIMITS } from "../../../shared/base/limits.ts";
import { listOf, nameOf } from "../../../shared/lease/lease-groups.ts";
import {
  CLOSE_GOING_AWAY,
  CLOSE_POLICY_VIOLATION,
  CLOSE_TRY_AGAIN_LATER,
} from "../../../shared/wire/close-codes.ts";
import { CLOSE_LEASE_LOST, pongText } from "../../../shared/wire/idle-lease.ts";
import { tagOf } from "../../auth/tenant.ts";

/**
 * Idle leases of one hub. After a deploy all come back within a ping's time, with two events each, and a Durable
 * Object takes about 1000 a second.
 */
export const IDLE_LEASES_MAX = 20_000;

/** An idle lease's client is considered gone after this long a silence: three missed pings. */
const IDLE_SILENCE_MILLISECONDS = 160_000;
/**
 * The groups into which a hub divides its leases by id, and the most leases per group. A group is
 * renewed by its name (18 bytes), and resent as a list (9 bytes per lease) when a lease has
 * joined or left it.
 */
const IDLE_GROUPS = 32;
const IDLE_GROUP_LEASES_MAX = 2000;

/** The part of a hibernating WebSocket that is used here. */
export interface IdleSocket {
  send(data: string): void;
  close(code: number, reason: string): void;
  serializeAttachment(attachment: unknown): void;
  deserializeAttachment(): unknown;
}

/** A socket's attachment, which survives hibernation. */
interface Attached {
  /** When the socket was accepted or its lease attached, by the hub's clock. */
  readonly since: number;
  /** Absent until the client has named its lease. */
  readonly lease?: bigint;
  /** When the client's token expires, in milliseconds since 1970. */
  readonly expiresAt?: number;
}

export interface IdleSurroundings<Socket extends IdleSocket> {
  sockets(): readonly Socket[];
  /** When the platform last auto-responded to this socket, or undefined if it never has. */
  pingedAt(socket: Socket): number | undefined;
  /** The current auto-response to pings. */
  pong: string;
  /** The wall clock in milliseconds since 1970. It may jump. */
  now(): number;
  /** Returns a round id that was never used before. */
  newRound(): string;
  /** Renews the leases at the members, and returns one TTL per id. */
  renew(ids: readonly bigint[]): Promise<readonly number[]>;
}

type Ids = readonly bigint[];

interface Holder<Socket> {
  readonly lease: bigint;
  readonly socket: Socket;
}

export class IdleLeases<Socket extends IdleSocket> {
  readonly #surroundings: IdleSurroundings<Socket>;
  /**
   * How many more sockets the hub accepts. Counting thousands of sockets takes milliseconds, and
   * after a deploy all reconnect at once, so they are counted only once per round and after
   * hibernation.
   */
  #room: number | undefined;
  /** The attached leases by tenant. Like `#room`, they are counted again in each round. */
  #tenants: Tally<bigint | undefined> | undefined;

  constructor(surroundings: IdleSurroundings<Socket>) {
    this.#surroundings = surroundings;
  }

  /** Registers a new socket. Returns false if the hub is full. */
  accept(socket: Socket): boolean {
    // The list of sockets already includes this one.
    this.#room ??= IDLE_LEASES_MAX + 1 - this.#surroundings.sockets().length;
    if (this.#room <= 0) return false;
    this.#room -= 1;
    socket.serializeAttachment({ since: this.#surroundings.now() } satisfies Attached);
    return true;
  }

  /** Renews this lease for the socket, starting with the next round, if its tenant's share allows. */
  attach(socket: Socket, lease: bigint, expiresAt: number): void {
    this.#tenants ??= this.#countTenants();
    const tenants = this.#tenants;
    const tenant = tagOf(lease);
    if (tenant !== undefined && !tenants.hasShare(tenant, IDLE_LEASES_MAX)) {
      return socket.close(
        CLOSE_TRY_AGAIN_LATER,
        "this tenant has its share of the hub's idle leases",
      );
    }
    tenants.add(tenant, 1);
    const since = this.#surroundings.now();
    socket.serializeAttachment({ since, lease, expiresAt } satisfies Attached);
    socket.send(this.#surroundings.pong);
  }

  #countTenants(): Tally<bigint | undefined> {
    const tenants = new Tally<bigint | undefined>();
    for (const socket of this.#surroundings.sockets()) {
      const lease = this.leaseOf(socket);
      if (lease !== undefined) tenants.add(tagOf(lease), 1);
    }
    return tenants;
  }

  /** Returns the socket's lease, if it has one. */
  leaseOf(socket: Socket): bigint | undefined {
    return (socket.deserializeAttachment() as Attached | null)?.lease;
  }

  /** Runs one round. Returns the milliseconds until the next one, or undefined if no socket is left. */
  async round(): Promise<number | undefined> {
    const surroundings = this.#surroundings;
    this.#room = undefined;
    this.#tenants = undefined;
    const holders = this.#closeAbsent();
    if (holders.length === 0) {
      return surroundings.sockets().length === 0 ? undefined : LIMITS.idleRoundMilliseconds;
    }
    const round = surroundings.newRound();
    const asked = pongText({ round, granted: false });
    surroundings.pong = asked;
    try {
      const lost = await this.#renew(groupsOf(holders));
      for (const { socket } of lost) socket.close(CLOSE_LEASE_LOST, "the lease has expired");
    } catch {
      return LIMITS.idleRetryMilliseconds;
    }
    // If the text was replaced meanwhile, newer sockets never saw "asked" for this round, so it
    // can't be granted.
    if (surroundings.pong !== asked) return LIMITS.idleRetryMilliseconds;
    surroundings.pong = pongText({ round, granted: true });
    return LIMITS.idleRoundMilliseconds;
  }

  /** Returns the live clients and closes the other sockets, whose leases then expire. */
  #closeAbsent(): Holder<Socket>[] {
    const surroundings = this.#surroundings;
    const now = surroundings.now();
    const holders: Holder<Socket>[] = [];
    for (const socket of surroundings.sockets()) {
      const attached = socket.deserializeAttachment() as Attached | null;
      const { since = 0, lease, expiresAt = 0 } = attached ?? {};
      const heardAt = Math.max(since, surroundings.pingedAt(socket) ?? 0);
      if (lease === undefined) {
        if (now - since > LIMITS.linkHelloMilliseconds)
          socket.close(CLOSE_POLICY_VIOLATION, "name a lease");
      } else if (expiresAt <= now) {
        socket.close(CLOSE_POLICY_VIOLATION, "the token has expired");
      } else if (now - heardAt > IDLE_SILENCE_MILLISECONDS) {
        socket.close(CLOSE_GOING_AWAY, "silent for too long");
      } else {
        holders.push({ lease, socket });
      }
    }
    return holders;
  }

  /**
   * Returns the clients whose leases have expired. Throws unless the members have reported on every
   * lease.
   */
  async #renew(groups: readonly Holder<Socket>[][]): Promise<Holder<Socket>[]> {
    const byName = await this.#renewLists(groups.map((group) => shortOf(leasesOf(group))));
    // The members don't know the name of a group that has changed, so it is sent again as a list.
    const unconfirmed = groups.filter((_, position) => !areAllAlive(byName[position]));
    const byList = await this.#renewLists(unconfirmed.map((group) => listOf(leasesOf(group))));
    return unconfirmed.flatMap((group, position) => {
      const ttls = byList[position]?.slice(-group.length);
      assert(ttls?.length === group.length, "a list's response ends with a TTL for each lease");
      return group.filter((_, member) => ttls[member] === 0);
    });
  }

  /** Returns the TTLs for each list of ids, using as few requests as the size limit allows. */
  async #renewLists(lists: readonly Ids[]): Promise<(readonly number[])[]> {
    const responses: (readonly number[])[] = [];
    while (responses.length < lists.length) {
      const batch = firstBatchOf(lists.slice(responses.length));
      assert(batch.length > 0, "each request makes progress");
      const ids = batch.flat();
      const ttls = await this.#surroundings.renew(ids);
      if (ttls.length !== ids.length)
        throw new Error("the members returned the wrong number of TTLs");
      let start = 0;
      for (const { length } of batch) {
        responses.push(ttls.slice(start, start + length));
        start += length;
      }
    }
    return responses;
  }
}

/** Returns the first lists that fit one request, and at least one. */
function firstBatchOf(lists: readonly Ids[]): Ids[] {
  const batch: Ids[] = [];
  let idCount = 0;
  for (const list of lists) {
    idCount += list.length;
    if (batch.length > 0 && idCount > LIMITS.leaseRenewIdsMax) break;
    batch.push(list);
  }
  return batch;
}

function leasesOf(holders: readonly Holder<unknown>[]): Ids {
  return holders.map(({ lease }) => lease);
}

function areAllAlive(ttls: readonly number[] | undefined): boolean {
  return ttls !== undefined && ttls.every((ttl) => ttl > 0);
}

/** A group name takes two ids, so it only shortens longer lists. */
function shortOf(ids: readonly bigint[]): readonly bigint[] {
  if (ids.length <= 2) return ids;
  const { head, tail } = nameOf(ids);
  return [head, tail];
}

/** The same leases always form the same groups, and adding or removing a lease changes one group. */
function groupsOf<Socket>(holders: readonly Holder<Socket>[]): Holder<Socket>[][] {
  const places: Holder<Socket>[][] = Array.from({ length: IDLE_GROUPS }, () => []);
  for (const holder of holders.toSorted((one, other) => (one.lease < other.lease ? -1 : 1))) {
    places[placeOf(holder.lease)]?.push(holder);
  }
  const groups: Holder<Socket>[][] = [];
  for (const place of places) {
    for (let start = 0; start < place.length; start += IDLE_GROUP_LEASES_MAX) {
      groups.push(place.slice(start, start + IDLE_GROUP_LEASES_MAX));
    }
  }
  return groups;
}

/** Skips the lowest bits of the id, which already select the hub. */
function placeOf(lease: bigint): number {
  return Number((BigInt.asUintN(64, lease) >> 16n) % BigInt(IDLE_GROUPS));
}
