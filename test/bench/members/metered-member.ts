/**
 * The production member with an event-loop meter, which `metered-stalls.ts` reads. Between two ticks
 * of a 1 ms timer it records the main thread's CPU time, garbage collection included. On Linux it
 * also records the elapsed time less the time that the thread waited for a processor, which includes
 * page faults and locks. SIGUSR2 logs the longest of each, and resets them.
 */
import { existsSync, openSync, readSync } from "node:fs";
import { main } from "../../../node-runner/main.ts";

const LOOK_MILLISECONDS = 1;
const SCHEDULER_FILE = "/proc/thread-self/schedstat";

const scheduler = existsSync(SCHEDULER_FILE) ? openSync(SCHEDULER_FILE, "r") : undefined;
const line = Buffer.alloc(64);

/** The file's second field is the time on the run queue, in nanoseconds. */
function queuedMilliseconds(): number {
  if (scheduler === undefined) return 0;
  const text = line.toString("latin1", 0, readSync(scheduler, line, { position: 0 }));
  return Number(text.split(" ")[1]) / 1e6;
}

function clocks(): { cpu: number; blocked: number } {
  const { user, system } = process.threadCpuUsage();
  for (;;) {
    const [queued, now] = [queuedMilliseconds(), performance.now()];
    // Otherwise the thread lost its processor between the two readings.
    if (queued === queuedMilliseconds())
      return { cpu: (user + system) / 1000, blocked: now - queued };
  }
}

let last = clocks();
let [cpu, blocked] = [0, 0];
let reports = 0;

setInterval(() => {
  const now = clocks();
  cpu = Math.max(cpu, now.cpu - last.cpu);
  blocked = Math.max(blocked, now.blocked - last.blocked);
  last = now;
}, LOOK_MILLISECONDS).unref();

process.on("SIGUSR2", () => {
  reports += 1;
  process.stderr.write(`stall ${reports}: ${cpu.toFixed(1)} ${blocked.toFixed(1)} ms\n`);
  [cpu, blocked] = [0, 0];
});

await main(process.argv.slice(2));
