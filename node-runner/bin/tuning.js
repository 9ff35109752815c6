/**
 * The V8 flags and malloc settings of a member, which save about a third of its memory. `quorate.js` passes them when
 * it starts Node, because changing V8's flags in a running VM is unsafe. `QUORATE_TUNING=off` turns them all off, and
 * a flag or variable that the operator has set keeps its value.
 */
import { availableParallelism } from "node:os";

/**
 * Limits the young generation to twice 16 MiB instead of twice 64. That saves 100 MB under writes, at the same CPU time
 * per request. Smaller sizes cost about a tenth more CPU, so only containers of under 1 GiB get them.
 */
function semiSpaceMebibytes() {
  const limitMebibytes = (process.constrainedMemory() || Infinity) / 2 ** 20;
  if (limitMebibytes >= 1024) return 16;
  return limitMebibytes >= 512 ? 8 : 4;
}

/** Internal flags of V8, by Node's major version. Node refuses to start with a flag that its V8 doesn't know. */
const INTERNAL_FLAGS = {
  26: [
    // Maglev frees a function's compilation state at once. This saves 10 MB on a lightly loaded member.
    "--no-maglev-destroy-on-background",
    // Otherwise buffers count as old generation (`Heap::OldGenerationSpaceAvailable`), and every 50 MB of short-lived
    // ones causes a full collection: 40 % of the CPU time of a member with large values or 1000 watchers.
    "--external-memory-accounted-in-global-limit",
    // The heap grows by half between full collections. With V8's default, a member under writes needs a third more.
    "--heap-growing-percent=50",
    // The memory reducer's collection, about 9 s after a start, discards over 100 optimized functions. Without it, a
    // lone client's next thousands of puts take a fifth less CPU, and the member up to 20 MiB more over an hour.
    "--no-memory-reducer",
    // `system/memory-reducer.ts` takes its place, and collects only after a burst.
    "--expose-gc",
    // Maglev compiles hot functions sooner (defaults: 400 and 500), which saves 1 to 10 % of CPU in the first seconds.
    "--invocation-count-for-maglev=200",
    "--minimum-invocations-after-ic-update=100",
  ],
};

/** Node's default number of V8's background threads, whatever the number of cores. */
const V8_THREADS = 4;

/**
 * Leaves one core to the main thread. Otherwise V8's collector and compilers take every core in bursts, and the
 * event loop and the log's writes wait for one: on two cores, that adds half to the p99 under load.
 */
function threadFlags() {
  const threads = Math.max(1, availableParallelism() - 1);
  return threads < V8_THREADS ? [`--v8-pool-size=${threads}`] : [];
}

/** glibc creates up to eight arenas per core, and each keeps the pages that LMDB has freed. */
const ENVIRONMENT = { MALLOC_ARENA_MAX: "2" };

/**
 * The flags that a Node of this major version still needs, and the environment to start it with.
 * `execArgv` holds the flags that it has already. Throws if `QUORATE_TUNING` is invalid.
 */
export function tuning({ nodeMajor, execArgv, env }) {
  const setting = env["QUORATE_TUNING"] || "on";
  if (setting === "off") return { flags: [], env };
  if (setting !== "on") throw new Error(`QUORATE_TUNING is "${setting}"; expected "on" or "off"`);
  const given = [...execArgv, ...(env["NODE_OPTIONS"] ?? "").split(/\s+/)].map(flagName);
  const wanted = [
    `--max-semi-space-size=${semiSpaceMebibytes()}`,
    ...threadFlags(),
    ...(INTERNAL_FLAGS[nodeMajor] ?? []),
  ];
  return {
    flags: wanted.filter((flag) => !given.includes(flagName(flag))),
    env: { ...ENVIRONMENT, ...env },
  };
}

/** V8 treats `--a_b=1`, `--a-b` and `--no-a-b` as the same flag. */
function flagName(flag) {
  return flag.replaceAll("_", "-").replace(/^--(no-)?|=.*$/g, "");
}
