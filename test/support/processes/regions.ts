/**
 * Three regions on loopback: the distances between them, and a cluster with one member in each.
 *
 * A proxy before a peer port can't tell who dials it. So each region has one delay, and the round
 * trip between two regions is the sum of theirs. That holds because a member's message and its
 * response travel on different connections, one through each member's proxy, in etcd too.
 */
import { setTimeout as sleep } from "node:timers/promises";
import { EtcdClient } from "../clients/etcd-client.ts";
import { GrpcChannel } from "../clients/rpc-channel.ts";
import type { Cluster, ClusterOptions, Member } from "./cluster.ts";
import { TcpProxy } from "./tcp-proxy.ts";

export const REGIONS = ["us", "eu", "ap"] as const;
export type Region = (typeof REGIONS)[number];

/** Each region's part of a round trip, in milliseconds. */
export type Distances = Readonly<Record<Region, number>>;

/** The round trips are 70 ms for us-eu, 110 ms for us-ap and 150 ms for eu-ap. */
export const WORLD: Distances = { us: 15, eu: 55, ap: 95 };

const MOVE_MILLISECONDS_MAX = 30_000;

export function roundTrip(distances: Distances, from: Region, to: Region): number {
  return from === to ? 0 : distances[from] + distances[to];
}

interface Route {
  /** The region of the clients that use it, or "peers" for the route to the peer port. */
  readonly from: Region | "peers";
  readonly to: Region;
  readonly proxy: TcpProxy;
}

export class RegionalCluster {
  readonly #cluster: Cluster;
  readonly #routes: Route[] = [];

  private constructor(cluster: Cluster) {
    this.#cluster = cluster;
  }

  /** Starts the members with `start`, at the distances of `WORLD`. */
  static async start(
    start: (options: ClusterOptions) => Promise<Cluster>,
  ): Promise<RegionalCluster> {
    const peerProxies = new Map<string, TcpProxy>();
    const advertised = async (port: number): Promise<number> => {
      const proxy = await TcpProxy.start(`127.0.0.1:${port}`);
      peerProxies.set(`http://127.0.0.1:${proxy.port}`, proxy);
      return proxy.port;
    };
    const regional = new RegionalCluster(await start({ members: REGIONS.length, advertised }));
    for (const to of REGIONS) {
      const { peerUrl, address } = regional.member(to);
      regional.#routes.push({ from: "peers", to, proxy: peerProxies.get(peerUrl) as TcpProxy });
      for (const from of REGIONS) {
        regional.#routes.push({ from, to, proxy: await TcpProxy.start(address) });
      }
    }
    regional.setDistances(WORLD);
    return regional;
  }

  member(region: Region): Member {
    return this.#cluster.members[REGIONS.indexOf(region)] as Member;
  }

  /** Returns the `host:port` at which a client in `from` reaches the member in `to`. */
  address(from: Region, to: Region): string {
    const route = this.#routes.find((each) => each.from === from && each.to === to);
    return `127.0.0.1:${route?.proxy.port}`;
  }

  /** Returns the members' URLs for a client in `from`. */
  urls(from: Region, order: readonly Region[]): string[] {
    return order.map((to) => `http://${this.address(from, to)}`);
  }

  setDistances(distances: Distances): void {
    for (const { from, to, proxy } of this.#routes) {
      proxy.delayMilliseconds =
        from === "peers" ? distances[to] : roundTrip(distances, from, to) / 2;
    }
  }

  /** From now on no byte reaches this member or its clients, and no connection closes. */
  silence(region: Region): void {
    for (const { to, proxy } of this.#routes) if (to === region) proxy.silence();
  }

  /** Returns the region whose member says that it leads. */
  async leader(): Promise<Region | undefined> {
    for (const region of REGIONS) {
      const { leader, header } = await this.#call(region, (client) => client.status());
      if (leader === header?.memberId) return region;
    }
    return undefined;
  }

  async moveLeader(to: Region): Promise<void> {
    const { header } = await this.#call(to, (client) => client.status());
    const deadline = performance.now() + MOVE_MILLISECONDS_MAX;
    let cause: unknown;
    while (performance.now() < deadline) {
      const leader = await this.leader();
      if (leader === to) return;
      try {
        await this.#call(leader ?? to, (client) => client.moveLeader(header?.memberId ?? 0n));
      } catch (error) {
        // An election is in progress.
        cause = error;
        await sleep(100);
      }
    }
    throw new Error(`the leader didn't move to ${to}`, { cause });
  }

  async stop(): Promise<void> {
    await this.#cluster.stop();
    await Promise.all(this.#routes.map(({ proxy }) => proxy.stop()));
  }

  async #call<Result>(
    region: Region,
    call: (client: EtcdClient) => Promise<Result>,
  ): Promise<Result> {
    const client = new EtcdClient(new GrpcChannel(this.member(region).address));
    try {
      return await call(client);
    } finally {
      client.close();
    }
  }
}
