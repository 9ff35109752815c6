/** Metrics that are read from `source` at scrape time, instead of being updated. */
import { Counter, Gauge } from "prom-client";
import type { CounterConfiguration, GaugeConfiguration, Registry } from "prom-client";

type AddMetric<Source> = (name: string, help: string, value: (source: Source) => number) => void;

/** Adds a gauge to its `registers`. Nothing else needs to keep it, because its `collect` sets it. */
export function registerGauge<Label extends string>(
  config: GaugeConfiguration<Label>,
): Gauge<Label> {
  return new Gauge(config);
}

/** Like `registerGauge`, for a counter. */
export function registerCounter<Label extends string>(
  config: CounterConfiguration<Label>,
): Counter<Label> {
  return new Counter(config);
}

export function readMetrics<Source>(
  registry: Registry,
  source: () => Source | Promise<Source>,
): { readonly gauge: AddMetric<Source>; readonly counter: AddMetric<Source> } {
  const registers = [registry];
  return {
    gauge(name, help, value) {
      registerGauge({
        name,
        help,
        registers,
        async collect() {
          this.set(value(await source()));
        },
      });
    },
    counter(name, help, value) {
      registerCounter({
        name,
        help,
        registers,
        async collect() {
          const count = value(await source());
          this.reset();
          this.inc(count);
        },
      });
    },
  };
}
