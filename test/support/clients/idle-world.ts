/**
 * A simulation of idle leases in virtual time, with the production client, hubs and lessor. The
 * platform answers pings automatically, hubs lose their memory between events, alarms are late,
 * sockets break, members are partitioned or slow, leaders change and clients die. A parent hub may
 * renew for all hubs. Vitest's fake timers are the true time.
 */
import { MemoryBackend } from "../../../shared/backend/memory-backend.ts";
import type { BatchWriter } from "../../../shared/backend/backend.ts";
import type { Caller } from "../../../shared/transport/caller.ts";
import { SessionMark } from "../../../shared/sdk/client/data/consistency.ts";
import { endpointsAt } from "../../../shared/transport/endpoints.ts";
import { KeySpace } from "../../../shared/sdk/client/data/keys.ts";
import { LeaseKeeper } from "../../../shared/sdk/client/store/lease.ts";
import type { Lease } from "../../../shared/sdk/client/store/lease.ts";
import { defaultPlatform } from "../../../shared/transport/platform.ts";
import type { ClientPlatform, SocketLike } from "../../../shared/transport/platform.ts";
import { idleLease } from "../../../shared/sdk/client/coordination/idle-lease.ts";
import { Store } from "../../../shared/sdk/client/store/store.ts";
import { text } from "../../../shared/sdk/client/data/values.ts";
import { LeaseGroups } from "../../../shared/lease/lease-groups.ts";
import { Lessor } from "../../../shared/lease/lessor.ts";
import { PING, pongText } from "../../../shared/wire/idle-lease.ts";
import { decodeCallBatch } from "../../../shared/wire/link-codec.ts";
import { IdleLeases } from "../../../worker/objects/lease-hub/idle-leases.ts";
import type { IdleSocket } from "../../../worker/objects/lease-hub/idle-leases.ts";
import { confirmed } from "../../../worker/upstream/lease-hubs.ts";
import { HEADER, HubIncarnation, LeaseWorld, pause, unavailable } from "./lease-world.ts";
import type { Drift } from "./lease-world.ts";

export const TTL_SECONDS = 300;
/** The bugs that can be injected into a hub or a leader. */
export type Mistake =
  | "none"
  | "says nothing before it asks"
  | "grants what the peers didn't confirm"
  | "confirms names that it doesn't know"
  | "keeps the leases of the dead";

/** 32 ids in a row fall into one group of a hub. */
const ID_SHIFT = 11n;

/** The cluster's leases, by the leader's clock; a new leader has forgotten all groups. */
class Cluster {
  readonly #rate: number;
  readonly #backend = new MemoryBackend();
  readonly #lessor: Lessor;
  #groups = new LeaseGroups();
  readonly #knowsAll: boolean;
  #next = 32n;

  constructor(rate: number, knowsAll: boolean) {
    this.#rate = rate;
    this.#knowsAll = knowsAll;
    this.#lessor = new Lessor(this.#backend, this.#now());
    this.#lessor.promote({ now: this.#now(), extendMilliseconds: 0 });
  }

  #now(): number {
    return Date.now() * this.#rate;
  }

  #apply(run: (writer: BatchWriter) => void): void {
    this.#backend.apply(this.#backend.visibleIndex + 1, run);
  }

  grant(): bigint {
    const id = this.#next++ << ID_SHIFT;
    this.#apply((writer) => {
      this.#lessor.grant({ id, ttlSeconds: TTL_SECONDS }, writer, this.#now());
    });
    return id;
  }

  /** Returns the lease's expiry in true time, or 0 if it doesn't exist. */
  until(id: bigint): number {
    const left = this.#lessor.remaining(id, this.#now());
    return left === undefined ? 0 : Date.now() + left / this.#rate;
  }

  renew(ids: readonly bigint[]): number[] {
    const now = this.#now();
    const ttls = this.#groups.renew(ids, now, {
      isLease: (id) => this.#lessor.lookup(id) !== undefined,
      renew: (id) => this.#lessor.renew(id, now) ?? 0,
    });
    return this.#knowsAll ? ttls.map((ttl) => (ttl === 0 ? TTL_SECONDS : ttl)) : ttls;
  }

  /** A new leader may extend a lease, but never shortens it. */
  changeLeader(): void {
    this.#groups = new LeaseGroups();
    this.#lessor.demote();
    this.#lessor.promote({ now: this.#now(), extendMilliseconds: 1000 });
  }
}

/** Both ends of a socket between a client and the hub's platform. */
class Socket implements SocketLike, IdleSocket {
  binaryType = "";
  readonly readyState = 1;
  /** When the platform answered its latest ping. */
  pingedAt: number | undefined;
  isOpen = true;
  #attachment: unknown = null;
  readonly #listeners = new Map<string, ((event: { data?: unknown }) => void)[]>();
  readonly #toHub: (data: Uint8Array | string) => void;

  constructor(toHub: (socket: Socket, data: Uint8Array | string) => void) {
    this.#toHub = (data) => toHub(this, data);
  }

  addEventListener(type: string, listener: (event: never) => void): void {
    const listeners = this.#listeners.get(type) ?? [];
    this.#listeners.set(type, [...listeners, listener as (event: { data?: unknown }) => void]);
  }

  /** The client sends bytes, or the text of a ping; the hub sends text by `tell`. */
  send(data: Uint8Array | string): void {
    if (this.isOpen) this.#toHub(data);
  }

  emit(type: string, data?: unknown): void {
    for (const listener of this.#listeners.get(type) ?? []) listener({ data });
  }

  close(): void {
    if (!this.isOpen) return;
    this.isOpen = false;
    setTimeout(() => this.emit("close"), 5);
  }

  serializeAttachment(attachment: unknown): void {
    this.#attachment = structuredClone(attachment);
  }

  deserializeAttachment(): unknown {
    return this.#attachment;
  }
}

const NEVER = new Promise<never>(() => undefined);

/** What one level costs: events that run its code, its messages to the next one, and ids in them. */
interface Costs {
  wakes: number;
  messages: number;
  ids: number;
}

/** A process or page that may die, and is silent from then on. */
interface Machine {
  isDead: boolean;
  lease?: bigint;
}

/** A hub's environment. */
interface Around {
  readonly mistake: Mistake;
  readonly costs: Costs;
  /** Until when sockets are silent, and how late alarms are. */
  readonly troubles: { silentUntil: number; late: number };
  readonly renew: (ids: readonly bigint[]) => Promise<readonly number[]>;
}

/** A hub's object: its sockets, the text that answers pings, its alarm; and its twin for ordinary leases. */
class Hub {
  readonly #around: Around;
  #sockets: Socket[] = [];
  /**
   * The automatic response to pings, and the one that the hub has set. They differ only with an
   * injected bug.
   */
  #pong = pongText({ round: "none", granted: false });
  #said = this.#pong;
  #rounds = 0;
  #alarm: ReturnType<typeof setTimeout> | undefined;
  readonly #ordinary: HubIncarnation;

  constructor(around: Around) {
    this.#around = around;
    this.#ordinary = newHub((ids) => this.#renew(ids));
  }

  #renew(ids: readonly bigint[]): Promise<readonly number[]> {
    const { costs, renew } = this.#around;
    costs.messages += 1;
    costs.ids += ids.length;
    return renew(ids);
  }

  /** Renews leases that aren't idle. */
  async keepAlive(ids: readonly bigint[]): Promise<readonly number[]> {
    this.#around.costs.wakes += 1;
    return confirmed(await this.#ordinary.keepAlive(ids)).ttlSeconds;
  }

  /** Creates the hub's logic again for each event, as after hibernation. */
  #wake(): IdleLeases<Socket> {
    const { mistake, costs } = this.#around;
    costs.wakes += 1;
    const pong = {
      get: () => this.#said,
      set: (said: string) => {
        this.#said = said;
        const isSkipped = mistake === "says nothing before it asks" && said.startsWith("ask");
        if (!isSkipped) this.#pong = said;
      },
    };
    const surroundings = {
      sockets: () => this.#sockets,
      pingedAt: (socket: Socket) =>
        mistake === "keeps the leases of the dead" ? Date.now() : socket.pingedAt,
      pong: "",
      now: () => Date.now(),
      newRound: () => `${(this.#rounds += 1)}`,
      renew: (ids: readonly bigint[]) => this.#renew(ids),
    };
    return new IdleLeases(Object.defineProperty(surroundings, "pong", pong));
  }

  #wakeIn(milliseconds: number): void {
    const { late } = this.#around.troubles;
    this.#alarm = setTimeout(() => void this.#rings(), milliseconds + late);
  }

  async #rings(): Promise<void> {
    const next = await this.#wake().round();
    this.#sockets = this.#sockets.filter(({ isOpen }) => isOpen);
    this.#alarm = undefined;
    if (next !== undefined) this.#wakeIn(next);
  }

  /** A client's end of a new socket. */
  async openSocket(client: Machine): Promise<SocketLike> {
    await pause(10);
    if (client.isDead) return NEVER;
    if (Date.now() < this.#around.troubles.silentUntil) throw unavailable();
    const socket = new Socket((from, data) => {
      setTimeout(() => this.#arrived(from, data), 5);
    });
    this.#sockets.push(socket);
    this.#wake().accept(socket);
    if (this.#alarm === undefined) this.#wakeIn(60_000);
    return {
      binaryType: "",
      readyState: 1,
      addEventListener: (type: string, listener: (event: never) => void) => {
        socket.addEventListener(type, listener);
      },
      send: (data) => {
        if (!client.isDead) socket.send(data);
      },
      close: () => {
        if (!client.isDead) socket.close();
      },
    };
  }

  #arrived(socket: Socket, data: Uint8Array | string): void {
    const { troubles } = this.#around;
    if (!socket.isOpen || Date.now() < troubles.silentUntil) return;
    const answer = (said: string): void => {
      setTimeout(() => {
        if (Date.now() >= troubles.silentUntil) socket.emit("message", said);
      }, 5);
    };
    if (data === PING) {
      socket.pingedAt = Date.now();
      return answer(this.#pong);
    }
    const [, call] = decodeCallBatch(data as Uint8Array);
    if (call?.kind !== "call" || call.request.method !== "leaseKeepAlive") throw new Error("what?");
    const hubSide: IdleSocket = {
      send: answer,
      close: () => socket.close(),
      serializeAttachment: (attachment) => socket.serializeAttachment(attachment),
      deserializeAttachment: () => socket.deserializeAttachment(),
    };
    this.#wake().attach(hubSide as unknown as Socket, call.request.ids[0] as bigint, Infinity);
  }

  /** All sockets break, and with them what the platform keeps for them. */
  restart(): void {
    for (const socket of this.#sockets) socket.close();
    this.#sockets = [];
    this.#pong = pongText({ round: "none", granted: false });
    this.#said = this.#pong;
  }
}

/** Creates a hub that batches its clients' renewals. */
function newHub(renew: (ids: readonly bigint[]) => Promise<readonly number[]>): HubIncarnation {
  return new HubIncarnation({
    now: () => Date.now(),
    renew: async (ids) => ({ ttlSeconds: await renew(ids), header: HEADER }),
  });
}

export interface Levels {
  readonly hubs: number;
  /** The hubs renew through a parent hub. */
  readonly isAbove: boolean;
}

export const ONE_HUB: Levels = { hubs: 1, isAbove: false };
export const HUBS_OF_A_HUB: Levels = { hubs: 3, isAbove: true };
/** How long a dead client's lease may outlive its TTL (`docs/edge/leases.md`). */
const AFTER_DEATH = 240_000;

export class IdleWorld extends LeaseWorld {
  protected readonly ttlSeconds = TTL_SECONDS;
  readonly cluster: Cluster;
  /** The total costs of all hubs, and those of their parent hub. */
  readonly counts: Costs = { wakes: 0, messages: 0, ids: 0 };
  readonly above: Costs = { wakes: 0, messages: 0, ids: 0 };
  readonly #mistake: Mistake;
  readonly #isAbove: boolean;
  readonly #troubles = { silentUntil: 0, late: 0 };
  readonly #hubs: readonly Hub[];
  #hubAbove: HubIncarnation | undefined;
  readonly #clients: Machine[] = [];
  /** Leases of clients that have died, and when. */
  readonly #left = new Map<bigint, number>();
  #leaderChangedAt = 0;

  constructor(drift: Drift, mistake: Mistake, { hubs, isAbove }: Levels = ONE_HUB) {
    super(drift);
    this.#mistake = mistake;
    this.#isAbove = isAbove;
    this.cluster = new Cluster(drift.cluster, mistake === "confirms names that it doesn't know");
    if (isAbove) this.#restartAbove();
    const renew = (ids: readonly bigint[]) => this.#renewFor(ids);
    const around = { mistake, costs: this.counts, troubles: this.#troubles, renew };
    this.#hubs = Array.from({ length: hubs }, () => new Hub(around));
  }

  #restartAbove(): void {
    if (!this.#isAbove) return;
    this.#hubAbove?.evict();
    this.#hubAbove = newHub((ids) => {
      this.above.messages += 1;
      this.above.ids += ids.length;
      return this.#askPeers(ids);
    });
  }

  async #renewFor(ids: readonly bigint[]): Promise<readonly number[]> {
    const above = this.#hubAbove;
    if (above === undefined) return this.#askPeers(ids);
    await pause(5 + this.slow / 2);
    this.above.wakes += 1;
    const answer = await above.keepAlive(ids);
    await pause(5 + this.slow / 2);
    return confirmed(answer).ttlSeconds;
  }

  async #askPeers(ids: readonly bigint[]): Promise<readonly number[]> {
    try {
      return await this.travel(() => this.cluster.renew(ids));
    } catch (error) {
      if (this.#mistake !== "grants what the peers didn't confirm") throw error;
      return ids.map(() => TTL_SECONDS);
    }
  }

  #hubOf(lease: bigint): Hub {
    return this.#hubs[Number(lease >> ID_SHIFT) % this.#hubs.length] as Hub;
  }

  protected keepAlive(ids: readonly bigint[]): Promise<readonly number[]> {
    return this.#hubOf(ids[0] as bigint).keepAlive(ids);
  }

  protected grant(): bigint {
    return this.cluster.grant();
  }

  protected until(id: bigint): number {
    return this.cluster.until(id);
  }

  /** A client that wants a lease at all times; `isIdle`: one that hubs keep. */
  client(place: number, isIdle = true): void {
    const client: Machine = { isDead: false };
    this.#clients[place] = client;
    const platform: ClientPlatform = {
      ...defaultPlatform(),
      now: this.clientClock(),
      random: () => (1 + ((place * 37) % 101)) / 102,
      openSocket: (url) => this.#hubOf(BigInt(url.split("=")[1] as string)).openSocket(client),
    };
    const caller: Caller = {
      ...this.caller,
      call: (request, options) => (client.isDead ? NEVER : this.caller.call(request, options)),
    };
    const leases = new LeaseKeeper(caller, platform);
    const endpoints = endpointsAt("http://edge", platform);
    const session = new SessionMark();
    const dialer = { role: "client", token: "", platform, endpoints } as const;
    const core = { dialer, caller, leases, endpoints, session };
    const store = new Store(core, { space: new KeySpace(), codec: text });
    const ttl = TTL_SECONDS;
    const take = async (): Promise<Lease> => {
      const lease = await (isIdle ? idleLease(store, { ttl }) : store.lease(ttl));
      client.lease = lease.id;
      if (!client.isDead) return lease;
      this.#left.set(lease.id, Date.now());
      return NEVER;
    };
    this.hold(place, take, 1000);
  }

  /** Kills a client, which restarts without state. */
  #kill(place: number): void {
    const client = this.#clients[place];
    if (client === undefined) return;
    client.isDead = true;
    if (client.lease !== undefined) this.#left.set(client.lease, Date.now());
    this.forget(place);
    this.client(place);
  }

  override violation(): string | undefined {
    for (const [lease, leftAt] of this.#left) {
      // A new leader resets every lease to its full TTL.
      const endsBy = Math.max(leftAt + AFTER_DEATH, this.#leaderChangedAt + 1000);
      const excess = this.until(lease) - endsBy - (TTL_SECONDS * 1000) / 0.99;
      if (excess > 0) return `lease ${lease} outlives its client by ${excess} ms too long`;
    }
    return super.violation();
  }

  /** `size`: 0 to 100. */
  strike(what: Strike, size: number): void {
    switch (what) {
      case "cut off the peers":
        this.cutUntil = Date.now() + size * 3000;
        return;
      case "lose their answers":
        this.loseUntil = Date.now() + size * 3000;
        return;
      case "slow them down":
        this.slow = size * 100;
        return;
      case "delay alarms":
        this.#troubles.late = size * 600;
        return;
      case "silence the hub's sockets":
        this.#troubles.silentUntil = Date.now() + size * 3000;
        return;
      case "deploy":
        for (const hub of this.#hubs) hub.restart();
        this.#restartAbove();
        return;
      case "restart a hub": {
        const hub = this.#hubs[size % (this.#hubs.length + 1)];
        if (hub === undefined) this.#restartAbove();
        else hub.restart();
        return;
      }
      case "kill a client":
        this.#kill(size % this.#clients.length);
        return;
      case "change the leader":
        this.cluster.changeLeader();
        this.#leaderChangedAt = Date.now();
        return;
      case "heal":
        this.cutUntil = this.loseUntil = this.slow = 0;
        this.#troubles.silentUntil = this.#troubles.late = 0;
    }
  }
}

export const STRIKES = [
  "cut off the peers",
  "lose their answers",
  "slow them down",
  "delay alarms",
  "silence the hub's sockets",
  "deploy",
  "restart a hub",
  "kill a client",
  "change the leader",
  "heal",
] as const;
export type Strike = (typeof STRIKES)[number];
