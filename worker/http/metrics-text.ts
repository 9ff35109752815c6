/** Prometheus' text format (version 0.0.4). */
import type { Metric } from "../../shared/peer/metrics.ts";

export const METRICS_TYPE = "text/plain; version=0.0.4; charset=utf-8";

export interface GaugeSample {
  readonly labels: Readonly<Record<string, string>>;
  readonly value: number;
}

export function headOf({ type, name, help }: Omit<Metric<never>, "read">): string {
  return `# HELP ${name} ${help}\n# TYPE ${name} ${type}\n`;
}

export function gaugeText(name: string, help: string, samples: readonly GaugeSample[]): string {
  const lines = samples.map(({ labels, value }) => {
    const pairs = Object.entries(labels).map(([label, text]) => `${label}="${escaped(text)}"`);
    return `${name}{${pairs.join(",")}} ${value}\n`;
  });
  return headOf({ type: "gauge", name, help }) + lines.join("");
}

function escaped(text: string): string {
  return text.replace(/["\\]/g, "\\$&").replaceAll("\n", "\\n");
}
