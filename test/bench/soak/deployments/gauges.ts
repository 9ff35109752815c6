/** Reads a server's gauges from Linux's /proc, from its metrics, and from V8's inspector. */
import { readdirSync } from "node:fs";
import { Inspector } from "../../../support/processes/inspector.ts";
import { usageOfAll } from "../../process-usage.ts";
import type { Gauges } from "../record.ts";

export function processGauges(
  pid: number,
): Pick<Gauges, "residentBytes" | "descriptors" | "cpuSeconds"> {
  const { anonymousBytes, cpuSeconds } = usageOfAll([pid]);
  return {
    residentBytes: anonymousBytes,
    cpuSeconds,
    descriptors: readdirSync(`/proc/${pid}/fd`).length,
  };
}

export async function fetchText(
  url: string,
  headers: Record<string, string> = {},
): Promise<string> {
  const response = await fetch(url, { headers });
  const text = await response.text();
  if (!response.ok) throw new Error(`${url} responded with ${response.status}: ${text}`);
  return text;
}

export function metricOf(metrics: string, name: string): number {
  const value = new RegExp(`^${name} (\\S+)$`, "m").exec(metrics)?.[1];
  if (value === undefined) throw new Error(`the metrics lack ${name}`);
  return Number(value);
}

export function storeGauges(metrics: string): Pick<Gauges, "storageBytes" | "revision"> {
  return {
    storageBytes: metricOf(metrics, "etcd_mvcc_db_total_size_in_use_in_bytes"),
    revision: metricOf(metrics, "etcd_debugging_mvcc_current_revision"),
  };
}

/** The inspector is attached only meanwhile, because it would keep what the process logs. */
export async function heapAfter(
  collect: (inspector: Inspector) => Promise<unknown>,
  { port, isolate }: { readonly port: number; readonly isolate: string },
): Promise<number> {
  const inspector = await Inspector.open(port, isolate);
  try {
    await collect(inspector);
    return await inspector.isolateBytes();
  } finally {
    inspector.close();
  }
}
