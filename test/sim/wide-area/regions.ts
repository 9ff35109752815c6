/**
 * Members in a region each, in virtual time, with the production client and edge in front of them.
 * An edge runs beside its client. A new socket takes two round trips more, as TCP and TLS do.
 */
import { vi } from "vitest";
import { pause } from "../../../shared/base/time/timers.ts";
import { connect, type SocketLike, type Store } from "../../../shared/sdk/client/index.ts";
import { whenOpen } from "../../../shared/transport/platform.ts";
import { OWN_CALL } from "../../../shared/peer/services.ts";
import { MemoryNetwork } from "../../../shared/sdk/testing/memory-network.ts";
import { SimulatedLinks } from "../../../shared/sdk/testing/simulation/simulated-links.ts";
import {
  ProgramProcess,
  virtualGlobals,
} from "../../../shared/sdk/testing/simulation/virtual-globals.ts";
import { World } from "../../../shared/sdk/testing/simulation/virtual-time.ts";
import { memberAt, TestCluster } from "../../../shared/sdk/testing/test-cluster.ts";
import { decodeCallBatch } from "../../../shared/wire/link-codec.ts";
import { openStore } from "../../../worker/api/binding/open-store.ts";
import { createApp } from "../../../worker/app.ts";
import { offerSockets, PendingSocket, Upgraded } from "../../../worker/http/pending-socket.ts";

export const REGIONS = [0, 1, 2];

/** How an app reaches the members. */
export type Path = "socket" | "post" | "edge socket" | "edge post" | "openStore";

const app = createApp();
const RUN_MILLISECONDS_MAX = 3_600_000;

/** One app's place in a region, with an edge isolate of its own. */
export class Site {
  /** The URLs of all requests and dials to the members. */
  readonly subrequests: string[] = [];
  /** The POSTs among them that carry more than a handshake. */
  calls = 0;
  readonly links: SimulatedLinks;
  readonly #roundTrips: readonly number[];
  readonly #env;

  /** `order` is that of the list of members. */
  constructor(links: SimulatedLinks, roundTrips: readonly number[], order: readonly number[]) {
    const { members } = links.ends;
    this.links = links;
    this.#roundTrips = roundTrips;
    for (const [region, member] of members.entries())
      links.setRoundTrip(member, roundTrips[region] ?? 0);
    this.#env = {
      QUORATE_PEERS: order.map((region) => members[region]?.url).join(),
      MEMBER_NETWORK: { fetch: (url: string, init: RequestInit) => this.#fetchMember(url, init) },
    };
  }

  connect(path: Path, options: { readonly timeoutMilliseconds?: number } = {}): Store<string> {
    if (path === "openStore") return openStore(this.#env, options);
    if (path === "socket" || path === "post") {
      const platform = {
        fetch: this.#postToMember,
        openSocket: (url: string) => this.#dialMember(url),
      };
      return connect({
        ...options,
        endpoints: this.#env.QUORATE_PEERS,
        transport: path,
        share: true,
        platform,
      });
    }
    return connect({
      ...options,
      edge: "http://localhost",
      transport: path === "edge socket" ? "socket" : "post",
      share: true,
      platform: {
        fetch: (_url, init) => this.fetch("/link", init),
        openSocket: () => this.#dialEdge(),
      },
    });
  }

  /** Sends a request to the edge. */
  async fetch(path: string, init?: RequestInit): Promise<Response> {
    const request = new Request(`http://localhost${path}`, init);
    offerSockets(request);
    return app.fetch(request, this.#env);
  }

  async #dialEdge(): Promise<SocketLike> {
    const response = await this.fetch("/link", { headers: { upgrade: "websocket" } });
    const server = Upgraded.socketIn(response) as PendingSocket;
    const client = new PendingSocket();
    pipe(client, server);
    pipe(server, client);
    return client;
  }

  async #dialMember(url: string): Promise<SocketLike> {
    const { members } = this.links.ends;
    this.subrequests.push(url);
    await pause(2 * (this.#roundTrips[members.indexOf(memberAt(members, url))] ?? 0));
    return this.links.openSocket(url);
  }

  async #fetchMember(url: string, init: RequestInit): Promise<Response> {
    const signal = init.signal as AbortSignal;
    const aborted = new Promise<never>((_, reject) => {
      signal.addEventListener("abort", () => reject(new Error("aborted")));
    });
    const isUpgrade = new Headers(init.headers).has("upgrade");
    return Promise.race([aborted, isUpgrade ? this.#upgrade(url) : this.#post(url, init)]);
  }

  async #upgrade(url: string): Promise<Response> {
    const socket = await this.#dialMember(url);
    await whenOpen(socket);
    return new Upgraded(Object.assign(socket, { readyState: 1 }));
  }

  readonly #postToMember: SimulatedLinks["fetch"] = (url, init) => {
    this.subrequests.push(url);
    if (decodeCallBatch(init.body).length > 1) this.calls += 1;
    return this.links.fetch(url, init);
  };

  async #post(url: string, init: RequestInit): Promise<Response> {
    const response = await this.#postToMember(url, init as Parameters<SimulatedLinks["fetch"]>[1]);
    const body = await response.arrayBuffer();
    return new Response(body, { headers: { "content-length": `${body.byteLength}` } });
  }
}

function pipe(from: PendingSocket, to: PendingSocket): void {
  from.opened({
    send: (data) =>
      setTimeout(() => to.received(typeof data === "string" ? data : data.slice().buffer)),
    close: (code = 1005, reason = "") => void setTimeout(() => to.closed(code, reason)),
  });
}

export interface Regions {
  readonly cluster: TestCluster;
  /** By default the list of members begins with that of the site's region. */
  readonly siteIn: (region: number, order?: readonly number[]) => Site;
  /** Holds all messages between a member and the sites, and partitions it from the other members. */
  readonly silence: (region: number, milliseconds: number) => void;
}

export interface Geography {
  readonly seed: number;
  /** Three by default. A site in a region beyond theirs is far from all of them. */
  readonly members?: number;
  /** Returns the round trip between two different regions, in milliseconds. */
  readonly roundTrip: (a: number, b: number) => number;
}

/** Runs a scenario with the members' default timing. The leader starts in region 0. */
export async function inRegions(
  { seed, roundTrip, members = REGIONS.length }: Geography,
  scenario: (regions: Regions) => Promise<void>,
): Promise<void> {
  const release = virtualGlobals();
  const world = new World(seed);
  const host = new ProgramProcess(world, { name: "regions", clockRate: 1 });
  const delayed = vi.spyOn(MemoryNetwork.prototype, "deliver").mockImplementation(function (
    this: MemoryNetwork,
    from,
    to,
    messages,
  ) {
    const milliseconds = roundTrip(Number(from) - 1, Number(to) - 1) / 2;
    host.after(milliseconds, () => this.handOver(from, to, messages));
  });
  const measured = vi
    .spyOn(MemoryNetwork.prototype, "roundTripMilliseconds")
    .mockImplementation((from, to) => roundTrip(Number(from) - 1, Number(to) - 1));
  let isOver = false;
  host.after(0, () => {
    startRegions(host, roundTrip, members)
      .then(scenario)
      .then(
        () => void (isOver = true),
        (error: unknown) => world.fail(String(error), error),
      );
  });
  await world.run(RUN_MILLISECONDS_MAX, () => isOver);
  host.kill();
  measured.mockRestore();
  delayed.mockRestore();
  release();
  if (!isOver) throw new Error(`seed ${seed} ${world.failure ?? "hangs"}`, { cause: world.cause });
}

async function startRegions(
  host: ProgramProcess,
  roundTrip: Geography["roundTrip"],
  members: number,
): Promise<Regions> {
  const cluster = new TestCluster({ members, tickMilliseconds: 100 });
  await cluster.ready();
  await cluster.leader?.services.maintenance.moveLeader(cluster.member(0).id, OWN_CALL);
  await pause(2000);
  const regions = [...cluster.members.keys()];
  const sites: Site[] = [];
  return {
    cluster,
    siteIn: (region, order = regions.map((offset) => (region + offset) % members)) => {
      const links = new SimulatedLinks({ program: host, cluster: host, members: cluster.members });
      const roundTrips = regions.map((other) => (other === region ? 0 : roundTrip(region, other)));
      const site = new Site(links, roundTrips, order);
      sites.push(site);
      return site;
    },
    silence: (region, milliseconds) => {
      for (const { links } of sites) links.silenceMember(cluster.member(region), milliseconds);
      cluster.isolate(region);
      setTimeout(() => cluster.heal(), milliseconds);
    },
  };
}
