/**
 * Exports the expiry of this member's certificates, including the peer certificate that no client
 * sees.
 */
import type { Registry } from "prom-client";
import { registerGauge } from "../../system/metrics/read-metrics.ts";
import type { TlsIdentity } from "../../network/tls/tls-identity.ts";

export function addCertificateMetrics(
  registry: Registry,
  shown: Readonly<Record<"client" | "peer", Pick<TlsIdentity, "end">>>,
): void {
  registerGauge({
    name: "quorate_certificate_end_seconds",
    help: "Expiry of this member's certificate, in Unix seconds.",
    labelNames: ["endpoint"],
    registers: [registry],
    collect() {
      for (const [endpoint, { end }] of Object.entries(shown)) {
        if (end !== undefined) this.set({ endpoint }, end.getTime() / 1000);
      }
    },
  });
}
