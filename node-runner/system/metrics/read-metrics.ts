/** Metrics that are read from `source` at scrape time, instead of being updated. */
import { Counter, Gauge } from "prom-client";
import type { Registry } from "prom-client";

type AddMetric<Source> = (name: string, help: string, value: (source: Source) => number) => void;

export function readMetrics<Source>(
  registry: Registry,
  source: () => Source | Promise<Source>,
): { readonly gauge: AddMetric<Source>; readonly counter: AddMetric<Source> } {
  return {
    gauge(name, help, value) {
      registry.registerMetric(
        new Gauge({
          name,
          help,
          registers: [],
          async collect() {
            this.set(value(await source()));
          },
        }),
      );
    },
    counter(name, help, value) {
      registry.registerMetric(
        new Counter({
          name,
          help,
          registers: [],
          async collect() {
            const count = value(await source());
            this.reset();
            this.inc(count);
          },
        }),
      );
    },
  };
}
