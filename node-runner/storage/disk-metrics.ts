/** etcd's disk latency histograms, which its dashboards and alerts rely on. */
import { statfs } from "node:fs/promises";
import { exponentialBuckets, Gauge, type Registry } from "prom-client";
import { Distributions } from "../system/metrics/distribution.ts";
import { readMetrics } from "../system/metrics/read-metrics.ts";

/** Receives disk latencies, in seconds. */
export interface DiskTimes {
  /** A group of log entries is durable. */
  logged(seconds: number): void;
  /** A database commit is durable. */
  committed(seconds: number): void;
}

/** etcd's buckets: doubling from 1 ms to 8 s. */
const BUCKETS = exponentialBuckets(0.001, 2, 14);

export function diskMetrics(registry: Registry): DiskTimes {
  const histogram = (name: string, help: string) =>
    new Distributions({ registry, name, help, bounds: BUCKETS }).row();
  const log = histogram(
    "etcd_disk_wal_fsync_duration_seconds",
    "Durable writes of the write-ahead log.",
  );
  const backend = histogram(
    "etcd_disk_backend_commit_duration_seconds",
    "Commits of the database.",
  );
  return {
    logged: (seconds) => log.add(seconds),
    committed: (seconds) => backend.add(seconds),
  };
}

/** `facts` and `pinCount` are read at scrape time. */
export function addStorageMetrics(
  registry: Registry,
  {
    facts,
    pinCount,
  }: { readonly facts: () => { readonly bytes: number }; readonly pinCount: () => number },
): void {
  const { gauge } = readMetrics(registry, () => undefined);
  gauge(
    "etcd_mvcc_db_open_read_transactions",
    "Open read transactions of ranges, hashes and snapshots.",
    pinCount,
  );
  gauge(
    "etcd_disk_wal_write_bytes_total",
    "Bytes written to the write-ahead log since start.",
    () => facts().bytes,
  );
}

/** Exports the size and free space of the file systems of `--data-dir` and `--wal-dir`. */
export function addDiskSpaceMetrics(
  registry: Registry,
  { dataDir, walDir }: { readonly dataDir: string; readonly walDir: string | undefined },
): void {
  const directories = Object.entries({
    data: dataDir,
    ...(walDir !== undefined && { wal: walDir }),
  });
  const add = (name: string, help: string, blocks: "blocks" | "bavail"): void =>
    registry.registerMetric(
      new Gauge({
        name,
        help,
        labelNames: ["directory"],
        registers: [],
        async collect() {
          for (const [directory, path] of directories) {
            // A directory that was removed has no sample. The member logs that by itself.
            const stats = await statfs(path).catch(() => undefined);
            if (stats === undefined) this.remove({ directory });
            else this.set({ directory }, stats[blocks] * stats.bsize);
          }
        },
      }),
    );
  add("quorate_disk_size_bytes", "Size of the file system that holds the directory.", "blocks");
  add("quorate_disk_available_bytes", "Space left there for this member.", "bavail");
}
