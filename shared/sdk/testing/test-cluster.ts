/**
 * An in-memory cluster with the faults that an app should survive: crashes, partitions, dropped
 * connections and expired leases. It runs in real time with shorter timeouts, so an election takes
 * about 200 ms.
 */
import { checkOptions, refuse } from "../../api/arguments.ts";
import { connect } from "../client/index.ts";
import type {
  ConnectOptions,
  FetchLike,
  FunctionCaller,
  Functions,
  Store,
} from "../client/index.ts";
import { defaultPlatform } from "../../transport/platform.ts";
import { Scheduler } from "../../functions/scheduler.ts";
import { RUNTIME_TIMERS } from "../../functions/timers.ts";
import { exchangeLink } from "../../peer/link/link-exchange.ts";
import type { LinkExchange } from "../../peer/link/link-exchange.ts";
import { serveLink } from "../../peer/link/link-service.ts";
import type { LinkOptions, LinkPort, LinkSession } from "../../peer/link/link-service.ts";
import { DEFAULT_PEER_CONFIG, DEFAULT_SIGN_IN } from "../../peer/peer.ts";
import type { Peer } from "../../peer/peer.ts";
import { startPeer } from "../../peer/start-peer.ts";
import { joinBatches } from "../../wire/link-codec.ts";
import { MemoryHost, memoryDisk } from "./memory-host.ts";
import type { MemoryDisk } from "./memory-host.ts";
import { MemoryNetwork } from "./memory-network.ts";
import { MemorySocket } from "./memory-socket.ts";
import { defer } from "./real-clock.ts";
import { OWN_CALL } from "../../peer/services.ts";
import type { Services } from "../../peer/services.ts";
import { calledBy, callerFrom, withLiveFunctions } from "./test-edge.ts";
import type { SocketSession, TestCaller } from "./test-edge.ts";
import { addTestUsers } from "./test-users.ts";
import type { TestUser } from "./test-users.ts";

/** Options of `startTestCluster`. */
export interface TestClusterOptions {
  /** The number of members; 1 by default. Surviving a member's failure takes 3. */
  readonly members?: number | undefined;
  /**
   * Enables authentication with these users. Clients sign in with `cluster.connect({ user: "ann",
   * password: "..." })`.
   */
  readonly users?: Readonly<Record<string, TestUser>> | undefined;
  /**
   * The Raft tick: a heartbeat every tick, and an election after 10 to 20. It is 20 by default, and
   * 100 in production.
   */
  readonly tickMilliseconds?: number | undefined;
  /** The app's functions, which then run in the members. `runJobs` runs its jobs and schedules. */
  readonly functions?: Functions | undefined;
  /** Receives the members' log messages, which are dropped by default. */
  readonly report?: ((member: string, message: string) => void) | undefined;
}

/** Options of `TestCluster.connect`. */
export interface TestConnectOptions extends Omit<
  ConnectOptions,
  "endpoints" | "edge" | "platform"
> {
  /** The positions of the members to connect to; all by default. */
  readonly to?: readonly number[] | undefined;
  /** What this client's functions get as `tx.caller`. It restricts nothing else. */
  readonly caller?: TestCaller | undefined;
}

const CLUSTER_ID = 0x7e57n;
const TICK_MILLISECONDS = 20;
/** bcrypt's minimum, to keep tests fast. */
const BCRYPT_COST = 4;

/**
 * Starts an in-memory cluster, and resolves once it serves requests.
 *
 * @example
 * ```ts
 * await using cluster = await startTestCluster({ members: 3 });
 * const store = cluster.connect();
 * await store.put("a", "1");
 * cluster.leader?.kill();
 * await store.get("a"); // served after the election
 * ```
 */
export async function startTestCluster(options: TestClusterOptions = {}): Promise<TestCluster> {
  const cluster = new TestCluster(options);
  await cluster.ready();
  if (options.users !== undefined) {
    await addTestUsers(cluster.member(0).services.auth, options.users);
  }
  return cluster;
}

/** An in-memory cluster, as `startTestCluster` returns it. */
export class TestCluster implements AsyncDisposable {
  /** The members, by position. */
  readonly members: readonly TestMember[];
  readonly #network = new MemoryNetwork(defer);
  readonly #stores: Store<string>[] = [];

  constructor(options: TestClusterOptions = {}) {
    checkOptions(options, ["members", "users", "functions", "tickMilliseconds", "report"]);
    const { members = 1, tickMilliseconds = TICK_MILLISECONDS, report = () => undefined } = options;
    if (!Number.isSafeInteger(members) || members < 1) refuse("members", "1 or more", members);
    const { functions } = options;
    if (functions !== undefined && typeof Object(functions).serve !== "function") {
      refuse("functions", "the result of defineFunctions", functions);
    }
    const ids = Array.from({ length: members }, (_, place) => BigInt(place + 1));
    const around = { network: this.#network, tickMilliseconds, report, functions };
    this.members = ids.map((id) => new TestMember(id, ids, around));
    for (const member of this.members) member.start();
  }

  /**
   * Returns the member at a position, counted from 0.
   *
   * @throws {RangeError} If there is none.
   */
  member(position: number): TestMember {
    const member = this.members[position];
    if (member === undefined) throw new RangeError(`there is no member ${position}`);
    return member;
  }

  /** The current leader; undefined during an election. */
  get leader(): TestMember | undefined {
    const leading = this.members.filter((member) => member.leads);
    return leading.sort((a, b) => b.term - a.term)[0];
  }

  /** Resolves once every running member can serve requests. */
  async ready(): Promise<void> {
    await Promise.all(this.members.map((member) => member.ready()));
  }

  /** Returns a new client of the cluster. `stop` closes it. */
  connect(options: TestConnectOptions = {}): Store<string> {
    const { to, caller: given, ...rest } = options;
    const caller = callerFrom(given);
    const used = to?.map((position) => this.member(position)) ?? this.members;
    const endpoints = used.map((member) => member.url);
    const platform = {
      openSocket: (url: string) => memberAt(this.members, url).openSocket(caller),
      fetch: (url: string, init: Parameters<FetchLike>[1]) =>
        memberAt(this.members, url).fetch(init, caller),
    };
    const store = connect({ share: true, ...rest, endpoints, platform });
    this.#stores.push(store);
    return store;
  }

  /** Partitions a member from the others. Its clients still reach it. */
  isolate(position: number): void {
    const others = this.members.filter((_, place) => place !== position);
    const ids = others.map(({ id }) => String(id));
    this.#network.isolate(String(this.member(position).id), ids);
  }

  /** Ends all partitions. */
  heal(): void {
    this.#network.heal();
  }

  /** Expires a lease now. Its holder finds out at the next renewal. */
  async expireLease(lease: { readonly id: bigint }): Promise<void> {
    // Prefer the leader, since other members may be partitioned.
    const running = this.leader ?? this.members.find((member) => member.running);
    if (running === undefined) throw new Error("no member is running");
    await running.services.lease.revoke(lease.id, OWN_CALL);
  }

  /** Closes all clients and stops all members. */
  async stop(): Promise<void> {
    for (const store of this.#stores.splice(0)) store.close();
    await Promise.all(this.members.map((member) => member.stop()));
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.stop();
  }
}

/** Returns the member that serves a client URL. */
export function memberAt(members: readonly TestMember[], url: string): TestMember {
  const member = members.find((each) => url.replace(/^ws/, "http") === `${each.url}/link`);
  if (member === undefined) throw new Error(`no member at ${url}`);
  return member;
}

interface Surroundings {
  readonly network: MemoryNetwork;
  readonly tickMilliseconds: number;
  readonly functions: Functions | undefined;
  report(member: string, message: string): void;
}

/** One member of a `TestCluster`. */
export class TestMember {
  /** The member ID. */
  readonly id: bigint;
  /** The member's client URL, which only the cluster's own clients can reach. */
  readonly url: string;
  readonly #all: readonly bigint[];
  readonly #around: Surroundings;
  #disk: MemoryDisk | undefined;
  readonly #sockets = new Set<MemorySocket>();
  /** Functions that each break one POST in flight. */
  readonly #posts = new Set<() => void>();
  #peer: Peer | undefined;
  #host: MemoryHost | undefined;
  #stopping: Promise<void> | undefined;
  /** Callers of `ready`, which also resolves if the member stops. */
  #waiting: (() => void)[] = [];

  constructor(id: bigint, all: readonly bigint[], around: Surroundings) {
    this.id = id;
    this.url = `http://member-${id}`;
    this.#all = all;
    this.#around = around;
  }

  /** Whether the member is running. */
  get running(): boolean {
    return this.#peer !== undefined;
  }

  /** Whether the member considers itself the leader. */
  get leads(): boolean {
    return this.#peer?.raftStatus().role === "leader";
  }

  /** The member's Raft term; 0 while it is stopped. */
  get term(): number {
    return this.#peer?.raftStatus().term ?? 0;
  }

  /** The member's services, for calls that bypass the client. */
  get services(): Services {
    if (this.#peer === undefined) throw new Error(`member ${this.id} is not running`);
    return this.#peer.services;
  }

  /** Resolves once the member can serve requests, or has stopped. */
  async ready(): Promise<void> {
    const ended = new Promise<void>((resolve) => this.#waiting.push(resolve));
    await Promise.race([this.#peer?.ready(), ended]);
  }

  /** Starts the member with the data that it had when it stopped. */
  start(): void {
    if (this.#peer !== undefined) return;
    if (this.#stopping !== undefined) {
      throw new Error(`member ${this.id} is still stopping: await its stop() before start()`);
    }
    const name = `member-${this.id}`;
    const platform = defaultPlatform();
    const { functions } = this.#around;
    this.#disk = memoryDisk(this.#disk);
    this.#host = new MemoryHost({
      disk: this.#disk,
      transport: this.#around.network.attach(String(this.id)),
      randomBytes: (count) => platform.randomBytes(count),
      report: (_level, message) => this.#around.report(name, message),
    });
    this.#peer = startPeer(this.#host, {
      ...DEFAULT_PEER_CONFIG,
      clusterId: CLUSTER_ID,
      memberId: this.id,
      name,
      clientUrls: [this.url],
      bootstrapMembers: this.#all.map((id) => ({
        id,
        name: `member-${id}`,
        peerUrls: [`http://member-${id}`],
      })),
      tickMilliseconds: this.#around.tickMilliseconds,
      app: functions && {
        functions: functions.serve({
          scheduler: new Scheduler(),
          timers: RUNTIME_TIMERS,
          queues: new Map(),
        }),
      },
      signIn: { ...DEFAULT_SIGN_IN, bcryptCost: BCRYPT_COST },
    });
  }

  /**
   * Shuts the member down gracefully: it transfers leadership and closes its clients' connections.
   */
  stop(): Promise<void> {
    this.#stopping ??= this.#stop();
    return this.#stopping;
  }

  async #stop(): Promise<void> {
    const peer = this.#peer;
    const host = this.#host;
    this.#peer = undefined;
    await peer?.stop();
    // The member may have been killed and restarted in the meantime.
    if (this.#host !== host) return;
    this.#stopping = undefined;
    this.#silence();
  }

  /** Crashes the member. */
  kill(): void {
    this.#peer = undefined;
    this.#stopping = undefined;
    this.#silence();
  }

  /** Drops all client connections. The member keeps accepting new ones. */
  cutClients(): void {
    for (const socket of this.#sockets) socket.cut();
    for (const cut of this.#posts) cut();
  }

  /**
   * Serves a POST of the "post" transport.
   * @deprecated Only the SDK uses this. @hidden
   */
  fetch(
    { body, signal }: Parameters<FetchLike>[1],
    caller?: FunctionCaller,
  ): ReturnType<FetchLike> {
    return new Promise((resolve, reject) => {
      // As with a socket, a crashed member never responds.
      const cut = (): void => {
        exchange?.cancel();
        this.#posts.delete(cut);
        reject(new TypeError("the connection broke"));
      };
      signal.addEventListener("abort", cut, { once: true });
      this.#posts.add(cut);
      let exchange: LinkExchange | undefined;
      defer(() => {
        if (this.#peer === undefined) return cut();
        const services = calledBy(this.#peer.services, caller);
        exchange = exchangeLink(services, body.slice(), { ...this.#link, defer });
        exchange.response
          .then((batches) => {
            if (!this.#posts.delete(cut)) return;
            const response = Uint8Array.from(joinBatches(batches)).buffer;
            resolve({ status: 200, arrayBuffer: () => Promise.resolve(response) });
          })
          .catch(reject);
      });
    });
  }

  /** The number of open watches. */
  get watches(): number {
    return this.#peer?.counts().watchers ?? 0;
  }

  /**
   * Accepts a WebSocket of the "socket" transport.
   * @deprecated Only the SDK uses this. @hidden
   */
  openSocket(caller?: FunctionCaller): MemorySocket {
    const socket = new MemorySocket(
      (port) => this.#accept(port, caller),
      () => this.#sockets.delete(socket),
    );
    this.#sockets.add(socket);
    return socket;
  }

  #accept(port: LinkPort, caller: FunctionCaller | undefined): SocketSession | undefined {
    if (this.#peer === undefined) return undefined;
    const options = { ...this.#link, push: true, respondsToPings: true };
    const services = calledBy(this.#peer.services, caller);
    const serve = (inner: LinkPort): LinkSession => serveLink(services, inner, options);
    return services.functions === undefined ? serve(port) : withLiveFunctions(port, serve);
  }

  get #link(): Omit<LinkOptions, "push"> {
    return { clusterId: CLUSTER_ID, memberId: this.id, isListed: true, accepts: () => true };
  }

  #silence(): void {
    for (const tell of this.#waiting.splice(0)) tell();
    this.#host?.close();
    this.#around.network.detach(String(this.id));
    this.cutClients();
  }
}
