/**
 * Exports the expiry of this member's certificates, including the peer certificate that no client
 * sees.
 */
import { Gauge, type Registry } from "prom-client";
import type { TlsIdentity } from "../../network/tls/tls-identity.ts";

export function addCertificateMetrics(
  registry: Registry,
  shown: Readonly<Record<"client" | "peer", Pick<TlsIdentity, "end">>>,
): void {
  registry.registerMetric(
    new Gauge({
      name: "quorate_certificate_end_seconds",
      help: "Expiry of this member's certificate, in Unix seconds.",
      labelNames: ["endpoint"],
      registers: [],
      collect() {
        for (const [endpoint, { end }] of Object.entries(shown)) {
          if (end !== undefined) this.set({ endpoint }, end.getTime() / 1000);
        }
      },
    }),
  );
}
