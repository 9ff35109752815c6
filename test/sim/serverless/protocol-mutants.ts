/** One mutant for each rule of rosters, the controller, the restore, functions, jobs and both kinds of relays. */
import type { Protocol } from "../command-line.ts";
import type { Edit, Mutant } from "../mutants.ts";

const VOTER = "worker/objects/voter/voter.ts";
const CHANGE = "worker/api/voters/change.ts";
const PLAN = "worker/api/voters/plan.ts";
const CONTROLLER = "worker/objects/controller/controller.ts";
const DIRECTORY = "worker/upstream/directory.ts";
const COORDINATOR = "worker/objects/restore/coordinator.ts";
const PARTICIPANT = "worker/objects/restore/participant.ts";
const RUNNER = "shared/sdk/client/functions/runner.ts";
const JOB_ALARM = "worker/objects/functions/job-alarm.ts";
const RELAY_CORE = "worker/objects/relay/relay-core.ts";
const TREE_SIZER = "worker/objects/relay/tree-sizer.ts";
const EVENT_WINDOW = "shared/replica/event-window.ts";
const CATCH_UPS = "shared/replica/catch-ups.ts";
const WINDOW_REPLICA = "shared/replica/window-replica.ts";

function mutantsOf(serverless: Protocol) {
  return (name: string, seedsFrom: number, breaks: string, ...edits: Edit[]): Mutant => {
    return { name, breaks, edits, serverless, seedsFrom, seedsMax: 200 };
  };
}

const rosters = mutantsOf("rosters");
const controller = mutantsOf("controller");
const restore = mutantsOf("restore");
const functions = mutantsOf("functions");
const relays = mutantsOf("relays");
const regions = mutantsOf("regions");

export const SERVERLESS_MUTANTS: readonly Mutant[] = [
  rosters("founderIgnoresRival", 6, "a founder goes on although a witness has another cluster", {
    file: VOTER,
    find: "if (held.clusterId !== roster.clusterId) return this.#yieldTo(held);",
    replace: "",
  }),
  rosters("founderSkipsWitness", 11, "a founder serves before all witnesses have its roster", {
    file: VOTER,
    find: "failures = failuresOf(results);",
    replace: "",
  }),
  rosters("stepWithoutWitnesses", 64, "a change goes on before the witnesses have its last step", {
    file: CHANGE,
    find: "if (failures.length > WITNESSES.length / 2) {",
    replace: "if (false) {",
  }),
  rosters("olderRosterAccepted", 3, "a late roster replaces a newer one", {
    file: VOTER,
    find: "if (roster.index >= record.roster.index) this.#save(",
    replace: "this.#save(",
  }),
  rosters("witnessDropsRoster", 3, "a removed voter that is a witness erases its roster too", {
    file: VOTER,
    find: "keep: isWitness(this.#address) ? roster : undefined",
    replace: "keep: undefined",
  }),
  rosters("emptyObjectTakesSeat", 313, "an object that lost its storage becomes a voter again", {
    file: VOTER,
    find: "else if (enlist && isSeated) {",
    replace: "else if (isSeated) {",
  }),
  rosters("voterNumberReused", 7, "a new voter gets the number of a removed one", {
    file: PLAN,
    find: "Math.max(roster.nextNumber, WITNESSES.length)",
    replace: "Math.max(...seats.map((seat) => seat.number + 1), WITNESSES.length)",
  }),
  rosters("removedVoterKeepsData", 2, "a removed voter doesn't erase its data", {
    file: VOTER,
    find: "{ erase: true, keep: isWitness(",
    replace: "{ erase: false, keep: isWitness(",
  }),

  controller("changeWithoutAlarm", 4, "a controller stores a change without an alarm", {
    file: CONTROLLER,
    find: "void this.#options.storage.setAlarm(Date.now() + GUARD_MILLISECONDS);",
    replace: "",
  }),
  controller("generationReused", 1, "a name's next store has the same objects as its last", {
    file: CONTROLLER,
    find: "afterwards, generation + 1)",
    replace: "afterwards, generation)",
  }),
  controller("enlistsWithoutConsent", 4, "a late call revives a voter of a deleted store", {
    file: VOTER,
    find: "if (enlist && isSeated && this.#objects.named !== undefined) await",
    replace: "if (false) await",
  }),
  controller("tenantCountedEarly", 4, "concurrent creations exceed a tenant's limit", {
    file: DIRECTORY,
    find: "this.#checkCount(tenant, last.count);",
    replace: ";",
  }),
  controller("directoryUnfenced", 23, "a late write to the directory undoes a later one", {
    file: DIRECTORY,
    find: "key(fence).value.greaterThan(token)",
    replace: 'key(fence).value.equals("")',
  }),
  controller("quotaUnfenced", 3, "a late quota replaces a newer one", {
    file: VOTER,
    find: "(sequence ?? Infinity) < (record.quotaSequence ?? 0)",
    replace: "false",
  }),
  controller("forkReadyEarly", 3, "a fork serves before its copy is complete", {
    file: CONTROLLER,
    find: 'if (!isComplete) return "paused";',
    replace: "",
  }),

  restore("commitWithoutPrepare", 41, "the coordinator commits although a voter has not prepared", {
    file: COORDINATOR,
    find: '{ kind: "prepare", session, point }, rows);',
    replace: '{ kind: "prepare", session, point }, rows).catch(() => undefined);',
  }),
  restore("outcomeBeforeDecision", 14, "the coordinator denies a commit that it is still running", {
    file: COORDINATOR,
    find: "if (this.#commit?.session === session) await this.#commit.done.catch(() => undefined);",
    replace: "",
  }),
  restore("preparedNeverUndone", 5, "a voter keeps the rows of a restore that failed", {
    file: PARTICIPANT,
    find: "if (await this.#isCommitted(session)) clearRestore(sql);",
    replace: "if ((await this.#isCommitted(session)) || true) clearRestore(sql);",
  }),
  restore("restartForgetsDoubt", 5, "a prepared voter serves after a restart", {
    file: PARTICIPANT,
    find: 'if (record?.state !== "prepared") return false;',
    replace: "if (true) return false;",
  }),
  restore("restoreOverwrites", 33, "a voter switches although a client has written meanwhile", {
    file: PARTICIPANT,
    find: "  assertEmpty(backend);\n",
    replace: "",
  }),
  functions("retryReturnsOwnResult", 3, "a retry returns its own run's result, not the receipt", {
    file: RUNNER,
    find: "const outcome = this.#receipt ?? this.#result;",
    replace: "const outcome = this.#result;",
  }),
  functions("errorSkipsLog", 3, "a run that throws doesn't ask whether its call has committed", {
    file: RUNNER,
    find: "await this.#commit(NOTHING);",
    replace: "",
  }),
  functions("jobTimeNotStored", 4, "a voter keeps a new job's time only in memory", {
    file: JOB_ALARM,
    find: "if (isLowered) this.#save();",
    replace: "if (isLowered) this.#arm();",
  }),
  functions("runnerTrusted", 3, "a queue whose worker has started is not checked again", {
    file: JOB_ALARM,
    find: 'const pause = state === "idle" ? Infinity',
    replace: 'const pause = state !== "waiting" ? Infinity',
  }),
  functions(
    "undeclaredQueueIgnored",
    1,
    "a store sleeps on a job whose handler is deployed later",
    {
      file: JOB_ALARM,
      find: "undeclared.length >= UNDECLARED_MAX",
      replace: "true",
    },
  ),
  relays(
    "relayJoinsReadInFlight",
    4,
    "a read joins an equal one that has already left",
    {
      file: RELAY_CORE,
      find: "for (const { request } of entries) this.#waiting.delete(request.key);",
      replace: "",
    },
    {
      file: RELAY_CORE,
      find: "for (const waiter of entries[position]",
      replace:
        "this.#waiting.delete(requests[position].key); for (const waiter of entries[position]",
    },
  ),
  relays("relayMixesUpReplies", 1, "a relay returns a batch's replies in another order", {
    file: RELAY_CORE,
    find: "entries.map(({ request }) => request);",
    replace: "entries.map(({ request }) => request).reverse();",
  }),
  relays("relayCreatedByEdge", 3, "a voter tells callers of relays that it hasn't created", {
    file: TREE_SIZER,
    find: "Math.min(this.#wanted, widthWithin(this.#placed))",
    replace: "this.#wanted",
  }),

  regions("evictionKeepsFloor", 1, "a window evicts a revision, and still claims to have it", {
    file: EVENT_WINDOW,
    find: "this.#events -= changes.length;\n    this.watchFloor = revision + 1;",
    replace: "this.#events -= changes.length;",
  }),
  regions("windowForgetsPrevious", 7, "a window evicts the version that a later event replaces", {
    file: EVENT_WINDOW,
    find: "isReplaced ? revision - 1 : revision",
    replace: "revision",
  }),
  regions(
    "catchUpReturnsEarly",
    3,
    "a watcher returns to the window before that has its revision",
    {
      file: CATCH_UPS,
      find: "if (number > 0 || revision < this.#window.watchFloor || !this.#behind.has(watcher)) return;",
      replace:
        "watcher.next = { revision: Math.max(revision, this.#window.watchFloor), number: 0 };",
    },
  ),
  regions("catchUpRepeatsEvents", 23, "a shared catch-up gives every watcher all its events", {
    file: CATCH_UPS,
    find: "eventsFrom(watcher.next, batch.events, from)",
    replace: "batch.events",
  }),
  regions("cacheOutlivesWindow", 1, "a cached key is served after the window has passed it", {
    file: "shared/replica/hot-keys.ts",
    find: " && cached.revision >= compactRevision",
    replace: "",
  }),
  regions("boundedGetSkipsRound", 1, "a relay serves a bounded get whatever its own age is", {
    file: WINDOW_REPLICA,
    find: "cached && !this.isFresh(fresh)",
    replace: "false",
  }),
  regions("watchSkipsRound", 1, "a watch from now starts at the revision of a window that lags", {
    file: WINDOW_REPLICA,
    find: "if (start === 0) return this.#confirmed(call);",
    replace: "if (start === 0) return;",
  }),
];
