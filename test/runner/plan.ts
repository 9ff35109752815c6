/**
 * The test plan: which files `npm test` runs, which files start first, and which failures may be repeated.
 * Files are found on disk, so a new one needs no entry here. Paths are relative to the project's root.
 */
import { globSync, readFileSync } from "node:fs";
import { join } from "node:path";

export const ROOT = join(import.meta.dirname, "..", "..");

/** Each file is in one of the first three sets. `quick` is `npm test`. */
export type TestSet = "quick" | "rest" | "extended" | "all";

/** The files outside `test/unit` that `npm test` runs: one for each part. None may need an external tool. */
export const QUICK_FILES: readonly string[] = [
  "test/sim/fixed-seeds.test.ts",
  "test/api/quorate.test.ts",
  "test/process/monitoring/console.test.ts",
  "test/edge/users.test.ts",
  "test/serverless/routes.test.ts",
  "test/examples/readme.test.ts",
];

/** The unit tests that `npm test` leaves out. Each takes several seconds, and faster ones cover the same part. */
export const SLOW_UNIT_FILES: readonly string[] = [
  "test/unit/worker/objects/client-at-relay.test.ts",
  "test/unit/released-types.test.ts",
  "test/unit/peer/tenants.test.ts",
  "test/unit/peer/reserve.test.ts",
  "test/unit/react/two-pages.test.ts",
  "test/unit/worker/api/workers-kv/store-storage.test.ts",
  "test/unit/client/recipes.test.ts",
  "test/unit/client/functions/live.test.ts",
  "test/unit/client/collections/repair.test.ts",
  "test/unit/client/functions/collections.test.ts",
  "test/unit/client/functions/releases.test.ts",
  "test/unit/client/functions/index-identity.test.ts",
  "test/unit/client/functions/large.test.ts",
  "test/unit/functions/live/large-results.test.ts",
  "test/unit/functions/live/released.test.ts",
  "test/unit/functions/runner.test.ts",
  "test/unit/client/coordination/locks.test.ts",
  "test/unit/client/coordination/released-locks.test.ts",
  "test/unit/node-runner/member/peer-transport/ws-peer-transport.test.ts",
  "test/unit/node-runner/network/http2/server.test.ts",
  "test/unit/bench/load.test.ts",
  "test/unit/node-runner/network/http2/conformance-connection.test.ts",
  "test/unit/client/jobs/jobs.test.ts",
  "test/unit/worker/objects/voter/voter.test.ts",
  "test/unit/worker/host/managed-space.test.ts",
  "test/unit/node-runner/network/client/member-client.test.ts",
  "test/unit/worker/sql/sql-backend.test.ts",
  "test/unit/worker/sql/engine-model.test.ts",
  "test/unit/worker/sql/migration.test.ts",
  "test/unit/worker/sql/writeback.test.ts",
  "test/unit/testing/simulate.test.ts",
  "test/unit/client/links.test.ts",
  "test/unit/testing/test-cluster.test.ts",
  "test/unit/node-runner/storage/lmdb/lmdb-backend.test.ts",
  "test/unit/node-runner/network/tls/tls-identity.test.ts",
  "test/unit/worker/objects/lease-hub/idle-lease-safety.test.ts",
  "test/unit/worker/upstream/lease-hubs.test.ts",
  "test/unit/node-runner/storage/lmdb/batch.test.ts",
  "test/unit/mvcc/key-counts.test.ts",
  "test/unit/worker/host/object-timers.test.ts",
  "test/unit/node-runner/network/http2/attacks.test.ts",
  "test/unit/fuzz/requests.test.ts",
  "test/unit/client/jobs/jobs-in-faults.test.ts",
  "test/unit/local-replica/outbox-faults.test.ts",
  "test/unit/mvcc/watchers-model.test.ts",
  "test/unit/peer/proto/decode.test.ts",
  "test/unit/mvcc/key-filter.test.ts",
  "test/unit/peer/state/steps.test.ts",
  "test/unit/replica/window-history.test.ts",
  "test/unit/client/collections/build.test.ts",
  "test/unit/worker/api/link/flow-control.test.ts",
  "test/unit/client/call-options.test.ts",
  "test/unit/client/collections/beside-sqlite.test.ts",
  "test/unit/node-runner/network/client/failover.test.ts",
  "test/unit/worker/host/aged-cost.test.ts",
  "test/unit/node-runner/cli/commands/diagnostics/check.test.ts",
  "test/unit/node-runner/proxy/grpc/watch-stream.test.ts",
  "test/unit/adapters/hono-rate-limiter.test.ts",
  "test/unit/node-runner/cli/commands/import-export/make-mirror.test.ts",
  "test/unit/node-runner/cli/dev/options.test.ts",
  "test/unit/peer/backup/large-writes.test.ts",
  "test/unit/peer/backup/bbolt-writer.test.ts",
  "test/unit/node-runner/bundle.test.ts",
  "test/unit/client/jobs/schedule-holders.test.ts",
  "test/unit/worker/sql/storage-cost.test.ts",
  "test/unit/peer/prefix-quotas.test.ts",
  "test/unit/peer/consensus/snapshots.test.ts",
  "test/unit/client/store/one-key.test.ts",
  "test/unit/adapters/unstorage.test.ts",
  "test/unit/peer/service/kv/read-bounds.test.ts",
  "test/unit/client/jobs/schedule.test.ts",
  "test/unit/node-runner/cli/commands/diagnostics/consistency.test.ts",
];

/**
 * The files of CI's second job, since all tests together take over an hour on two processors. They test
 * the tests, install from the registry, or repeat a suite of the first job on one more runtime.
 */
export const EXTENDED_FILES: readonly string[] = [
  "test/sim/mutants/mutants.test.ts",
  "test/package/install.test.ts",
  "test/api/etcd.test.ts",
  "test/interop/etcd.test.ts",
  "test/edge/bun.test.ts",
  "test/edge/deno.test.ts",
  "test/edge/edge-runtime.test.ts",
];

/**
 * Long files start first, so that no processor idles while the last one finishes. The CPU-bound ones
 * (the installs and the crashes) are kept apart by files that mostly wait.
 */
export const LONG_FILES: readonly string[] = [
  "test/sim/mutants/mutants.test.ts",
  "test/sim/simulation.test.ts",
  "test/package/install.test.ts",
  "test/serverless/clock.test.ts",
  "test/serverless/sleep.test.ts",
  "test/workerd-cluster/faults.test.ts",
  "test/browser/event-source.test.ts",
  "test/process/cluster/lost-disk.test.ts",
  "test/api/etcd.test.ts",
  "test/interop/patroni.test.ts",
  "test/process/cluster/member-set.test.ts",
  "test/process/deploy/restore-drill.test.ts",
  "test/api/gateway.test.ts",
  "test/process/cluster/membership.test.ts",
  "test/interop/quorate.test.ts",
  "test/process/crashes/crash-cluster.test.ts",
  "test/edge/workerd.test.ts",
  "test/edge/node.test.ts",
  "test/browser/console.test.ts",
  "test/edge/replica.test.ts",
  "test/edge/edge-runtime.test.ts",
  "test/process/storage/backup.test.ts",
  "test/process/crashes/crash-cycles.test.ts",
  "test/edge/api.test.ts",
  "test/api/grpc-proxy.test.ts",
  "test/process/deploy/kubernetes.test.ts",
  "test/process/commands/commands.test.ts",
  "test/serverless/storm.test.ts",
  "test/serverless/rows.test.ts",
  "test/process/storage/released-data.test.ts",
  "test/process/clients/small-heap.test.ts",
  "test/process/clients/counters-and-ttl.test.ts",
  "test/process/storage/storage-kill.test.ts",
  "test/package/package.test.ts",
  "test/api/quorate.test.ts",
  "test/serverless/routes.test.ts",
  ...SLOW_UNIT_FILES,
];

/**
 * The vitest tags that allow a failed test a second run. Each names a cause outside this project. Any
 * other failure may be a rare bug, which a second run would hide.
 */
export const RETRY_TAGS: readonly { name: string; description: string }[] = [
  { name: "retry-registry", description: "it installs from npm's registry, which can be down" },
];

export function allFiles(): string[] {
  const found = globSync("test/**/*.test.ts", { cwd: ROOT });
  return found.map((path) => path.replaceAll("\\", "/")).sort();
}

/** The folder below `test/`, which is also the name of the vitest project. */
export function suiteName(file: string): string {
  return file.split("/")[1] ?? "";
}

export function mocksModules(file: string): boolean {
  return /\bvi\.(mock|doMock)\(/.test(readFileSync(join(ROOT, file), "utf8"));
}

/** The folders of `test/unit` that test the deterministic core, which keeps no state in its modules. */
const CORE_FOLDERS =
  /^test\/unit\/(api|auth|backend|base|fuzz|lease|mvcc|peer|raft|replica|wire)\//;

/** Whether a file can run after another in one process, which saves starting Node and loading the core. */
export function sharesProcess(file: string): boolean {
  if (!CORE_FOLDERS.test(file)) return false;
  return !/\b(vi|process|globalThis)\./.test(readFileSync(join(ROOT, file), "utf8"));
}

export function startsProcesses(suite: string): boolean {
  return suite !== "unit" && suite !== "sim";
}

export function selectFiles(set: TestSet, files: readonly string[]): string[] {
  const isQuick = (file: string): boolean =>
    suiteName(file) === "unit" ? !SLOW_UNIT_FILES.includes(file) : QUICK_FILES.includes(file);
  const setOf = (file: string): TestSet =>
    isQuick(file) ? "quick" : EXTENDED_FILES.includes(file) ? "extended" : "rest";
  return files.filter((file) => set === "all" || setOf(file) === set);
}

/** Files of a lower rank start earlier. */
export function startRank(file: string): number {
  const position = LONG_FILES.indexOf(file);
  return position === -1 ? LONG_FILES.length : position;
}
