/** One mutant for each rule of a store that sleeps. */
import { WITHOUT_CLOCK_RELEASE } from "../../edge/controls.ts";
import type { Edit, Mutant } from "../mutants/mutants.ts";
import { EARLY_EXPIRY, READ_AFTER_EXPIRY } from "../mutants/violations.ts";

const CLOCK = "shared/peer/service/lease/lease-clock.ts";
const CHECKPOINTER = "shared/peer/service/lease/checkpointer.ts";
const LESSOR = "shared/lease/lessor.ts";
const SLEEPER = "shared/peer/sleeper.ts";
const ON_DEMAND = "shared/peer/consensus/on-demand-ticks.ts";

/** `seedsFrom` of the mutants that the first seed doesn't catch. */
const SEEDS_FROM: Readonly<Record<string, number>> = {
  noAlarmForDeadlines: 3,
  waitsForElectionTimeout: 2,
  restartedLeaderStaysSilent: 10,
  leasesNeverCheckpointed: 2,
  renewedDespiteCheckpoint: 3,
  noMarginForSkew: 4,
  storedExpiryIgnored: 2,
  servesBeforeExpiry: 12,
  savedWatchSkipsARevision: 2,
};

function mutant(name: string, breaks: string, failsWith: RegExp, ...edits: Edit[]): Mutant {
  return {
    name,
    breaks,
    failsWith,
    edits,
    sleep: true,
    seedsFrom: SEEDS_FROM[name] ?? 1,
    seedsMax: 200,
  };
}

export const SLEEP_MUTANTS: readonly Mutant[] = [
  mutant("neverSleeps", "an idle member goes on ticking", /keeps a timer or an alarm/, {
    file: SLEEPER,
    find: "consensus.suspend();",
    replace: "",
  }),
  mutant(
    "noAlarmForDeadlines",
    "a sleeping store doesn't wake to expire a lease",
    /never expired/,
    {
      file: SLEEPER,
      find: "canAct ? dueAt : Infinity",
      replace: "Infinity",
    },
  ),
  mutant(
    "stuckWorkForgotten",
    "a voter that was unreachable is never caught up",
    /a voter never caught up/,
    {
      file: SLEEPER,
      find: 'activity === "stuck" ||',
      replace: "",
    },
  ),
  mutant(
    "waitsForElectionTimeout",
    "a request that finds no leader starts no election",
    /a request waited/,
    {
      file: ON_DEMAND,
      find: "raft.leader === undefined && host.now() >= this.#campaignAt",
      replace: "false",
    },
  ),
  mutant(
    "restartedLeaderStaysSilent",
    "a restarted leader drops what is forwarded to it",
    /a request waited/,
    {
      file: "shared/raft/quiescence.ts",
      find: "term === core.term && isLeaderlessFollower(core)",
      replace: "false",
    },
    { file: "shared/raft/raft.ts", find: "    probeSilentLeader(core);\n", replace: "" },
  ),
  mutant("leasesNeverCheckpointed", "each eviction restarts every lease", READ_AFTER_EXPIRY, {
    file: CHECKPOINTER,
    find: "if (expiries.length === 0) return true;",
    replace: "return true;",
  }),
  mutant(
    "renewedDespiteCheckpoint",
    "a renewal leaves the old deadline in the checkpoint",
    EARLY_EXPIRY,
    {
      file: CHECKPOINTER,
      find: "checkpoint.expiries.has(id) || this.#proposed?.ids.has(id) === true",
      replace: "false",
    },
  ),
  mutant(
    "noMarginForSkew",
    "a stored expiry is trusted as if all wall clocks agreed",
    EARLY_EXPIRY,
    {
      file: LESSOR,
      find: "return expiresAt + WALL_CLOCK_SKEW_MILLISECONDS - this.#wallOffset();",
      replace: "return expiresAt - WALL_CLOCK_SKEW_MILLISECONDS - this.#wallOffset();",
    },
  ),
  mutant("storedExpiryIgnored", "each start restarts the TTL of keys", READ_AFTER_EXPIRY, {
    file: LESSOR,
    find: "const stored = lease.expiresAt ?? checkpointed;",
    replace: "const stored = checkpointed;",
  }),
  mutant(
    "servesBeforeExpiry",
    "a leader serves requests before it revokes overdue leases",
    READ_AFTER_EXPIRY,
    {
      file: "shared/peer/consensus/consensus.ts",
      find: "!this.#options.listener.holdsRequests()",
      replace: "true",
    },
  ),
  mutant(
    "wakesWithoutExpiry",
    "a leader that wakes in memory ignores overdue leases",
    READ_AFTER_EXPIRY,
    {
      file: CLOCK,
      find: "this.#backlog = backlogAt(this.#context.host.now());",
      replace: "",
    },
  ),
  mutant(
    "serializableReadOfExpired",
    "a serializable read sees a key that expired in the sleep",
    READ_AFTER_EXPIRY,
    {
      file: "shared/peer/service/context.ts",
      find: " && !this.#maySeeExpiredKeys()",
      replace: "",
    },
  ),
  mutant(
    "clockStandsStill",
    "a TTL starts by a clock that long work holds back",
    EARLY_EXPIRY,
    ...WITHOUT_CLOCK_RELEASE,
  ),
  mutant(
    "savedWatchSkipsARevision",
    "a watch that hibernates misses the next revision",
    /a watcher got revision \d+ after/,
    {
      file: "shared/peer/service/watch/watch-stream.ts",
      find: "const nextRevision = this.#owner.context.state.store.revision + 1;",
      replace: "const nextRevision = this.#owner.context.state.store.revision + 2;",
    },
  ),
];
