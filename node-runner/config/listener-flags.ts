/** The flags of the addresses that a member listens on and advertises, and of its connections. */
import { flag, type Flag } from "./flag.ts";

export const LISTENER_FLAGS: readonly Flag[] = [
  flag(
    "listen-client-urls",
    "urls",
    "http://localhost:2379",
    "Addresses on which this member serves clients.",
  ),
  flag(
    "listen-client-http-urls",
    "urls",
    "",
    "Addresses for HTTP only; the others then serve gRPC only.",
  ),
  flag("listen-metrics-urls", "urls", "", "Additional addresses for /metrics and /health."),
  flag(
    "listen-peer-urls",
    "urls",
    "http://localhost:2380",
    "Addresses on which this member serves other members.",
  ),
  flag(
    "advertise-client-urls",
    "urls",
    "http://localhost:2379",
    "Addresses at which clients reach this member.",
  ),
  flag(
    "initial-advertise-peer-urls",
    "urls",
    "http://localhost:2380",
    "Addresses at which other members reach this one.",
  ),
  flag(
    "socket-reuse-port",
    "boolean",
    "false",
    "Sets SO_REUSEPORT, so that other processes can listen on the same ports.",
  ),
  flag(
    "grpc-keepalive-interval",
    "duration",
    "2h0m0s",
    "Interval between pings to idle clients (0: no pings).",
  ),
  flag(
    "grpc-keepalive-timeout",
    "duration",
    "20s",
    "Timeout for a client's response to a ping (0: no pings).",
  ),
];
