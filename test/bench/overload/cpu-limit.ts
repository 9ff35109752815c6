/**
 * Limits processes to a share of one core each, as a container's CPU limit does, but without privileges: a thread
 * stops a process while it has overdrawn its share. So a small load stands for a large one.
 */
import { isMainThread, Worker, workerData } from "node:worker_threads";
import { usageOfAll } from "../process-usage.ts";

const POLL_MILLISECONDS = 5;
/** A process can save up two of the clock ticks in which Linux reports its CPU time. */
const CREDIT_SECONDS_MAX = 0.02;

interface Limit {
  readonly pids: readonly number[];
  readonly share: number;
}

export function limitCpu(limit: Limit): AsyncDisposable {
  const thread = new Worker(import.meta.filename, { workerData: limit });
  return {
    async [Symbol.asyncDispose]() {
      await thread.terminate();
      for (const pid of limit.pids) process.kill(pid, "SIGCONT");
    },
  };
}

function throttle(pid: number, share: number): void {
  const balance = (): number => (share * performance.now()) / 1000 - usageOfAll([pid]).cpuSeconds;
  let forfeited = balance();
  let isStopped = false;
  setInterval(() => {
    const total = balance();
    forfeited = Math.max(forfeited, total - CREDIT_SECONDS_MAX);
    const isOverdrawn = total < forfeited;
    // The stop is repeated, because others can resume a process: Linux does when its process group is orphaned.
    if (isOverdrawn || isStopped) process.kill(pid, isOverdrawn ? "SIGSTOP" : "SIGCONT");
    isStopped = isOverdrawn;
  }, POLL_MILLISECONDS);
}

if (!isMainThread) {
  const { pids, share } = workerData as Limit;
  for (const pid of pids) throttle(pid, share);
}
