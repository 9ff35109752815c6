/** etcd's metrics of the connections between members. */
import { Counter, exponentialBuckets, Gauge } from "prom-client";
import type { Registry } from "prom-client";
import type { PeerTransport } from "../../../shared/peer/host.ts";
import { OWN_CALL } from "../../../shared/peer/services.ts";
import type { Services } from "../../../shared/peer/services.ts";
import type { PeerTraffic } from "./traffic.ts";
import { Distributions } from "../../system/metrics/distribution.ts";
import { hexId } from "../metrics/peer-metrics.ts";

export function createTrafficMetrics(registry: Registry, self: bigint): PeerTraffic {
  const counter = (name: string, help: string, ...labelNames: string[]): Counter =>
    new Counter({ name: `etcd_network_${name}`, help, labelNames, registers: [registry] });
  const sent = bytesBy(registry, "To");
  const received = bytesBy(registry, "From");
  const unsent = counter("peer_sent_failures_total", "Messages that were dropped.", "To");
  const malformed = counter("peer_received_failures_total", "Malformed messages.", "From");
  const lost = counter("disconnected_peers_total", "Connections lost.", "Local", "Remote");
  const roundTrips = new Distributions({
    registry,
    name: "etcd_network_peer_round_trip_time_seconds",
    help: "Round trips of pings.",
    bounds: exponentialBuckets(0.0001, 2, 16),
  });
  const Local = self.toString(16);
  return {
    sent,
    received,
    unsent: (to) => unsent.inc({ To: hexId(to) }),
    malformed: (from) => malformed.inc({ From: hexId(from) }),
    lost: (to) => lost.inc({ Local, Remote: hexId(to) }),
    roundTrip: (to, seconds) => roundTrips.row({ To: hexId(to) }).add(seconds),
  };
}

/** Counts bytes in plain numbers, since it runs for every frame. */
function bytesBy(
  registry: Registry,
  label: "To" | "From",
): (member: string, bytes: number) => void {
  const sums = new Map<string, number>();
  const direction = label === "To" ? "sent" : "received";
  registry.registerMetric(
    new Counter({
      name: `etcd_network_peer_${direction}_bytes_total`,
      help: `Bytes ${direction}, by the other member.`,
      labelNames: [label],
      registers: [],
      collect() {
        this.reset();
        for (const [member, bytes] of sums) this.inc({ [label]: hexId(member) }, bytes);
      },
    }),
  );
  return (member, bytes) => {
    sums.set(member, (sums.get(member) ?? 0) + bytes);
  };
}

/** Reports the known and the connected members at scrape time. */
export function addMemberMetrics(
  registry: Registry,
  options: {
    readonly self: bigint;
    readonly cluster: Services["cluster"];
    readonly transport: Pick<PeerTransport, "idleMilliseconds">;
  },
): void {
  const { self, cluster, transport } = options;
  const Local = self.toString(16);
  const gauge = (name: string, help: string, value: (member: bigint) => number | undefined) =>
    new Gauge({
      name,
      help,
      labelNames: ["Local", "Remote"],
      registers: [registry],
      async collect() {
        const { members } = await cluster.memberList({ linearizable: false }, OWN_CALL);
        this.reset();
        for (const { id } of members) {
          const of = value(id);
          if (of !== undefined) this.set({ Local, Remote: id.toString(16) }, of);
        }
      },
    });
  gauge("etcd_network_known_peers", "Members, this one included.", () => 1);
  gauge("etcd_network_active_peers", "Whether another member is connected.", (id) => {
    if (id === self) return undefined;
    return transport.idleMilliseconds(String(id)) === undefined ? 0 : 1;
  });
}
