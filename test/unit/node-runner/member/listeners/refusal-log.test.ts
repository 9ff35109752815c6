/** Tests the log lines for callers that TLS rejects. */
import type { TLSSocket } from "node:tls";
import { afterEach, expect, test, vi } from "vitest";
import { refusalLog } from "../../../../../node-runner/member/listeners/refusal-log.ts";
import { REFUSED_CALLERS_REPORT_MILLISECONDS } from "../../../../../node-runner/system/logging/throttle.ts";

afterEach(() => vi.useRealTimers());

const caller = (remoteAddress: string, remotePort: number): TLSSocket =>
  ({ remoteAddress, remotePort, servername: "p1.internal" }) as unknown as TLSSocket;

test("a caller that tries again and again is logged only occasionally", () => {
  vi.useFakeTimers();
  const report = vi.fn<(...line: unknown[]) => void>();
  const refused = refusalLog({ endpoint: "peer", logger: { report } });
  for (let port = 1; port <= 50; port += 1) refused(caller("10.0.0.3", port), "CERT_HAS_EXPIRED");
  expect(report.mock.calls).toEqual([
    [
      "warn",
      "rejected connection on peer endpoint",
      { "remote-addr": "10.0.0.3:1", "server-name": "p1.internal", error: "CERT_HAS_EXPIRED" },
    ],
  ]);
  refused(caller("10.0.0.3", 51), "another reason");
  refused(caller("10.0.0.4", 1), "CERT_HAS_EXPIRED");
  expect(report).toHaveBeenCalledTimes(3);
  vi.advanceTimersByTime(REFUSED_CALLERS_REPORT_MILLISECONDS);
  refused(caller("10.0.0.3", 52), "CERT_HAS_EXPIRED");
  expect(report).toHaveBeenCalledTimes(4);
});
