/** One mutant for each rule of rosters, the controller, the restore, functions, jobs, relays and pages. */
import type { Protocol } from "../runner/command-line.ts";
import type { Bug, Mutant } from "../mutants/mutants.ts";
import { STALE_READ } from "../mutants/violations.ts";

const VOTER = "worker/objects/voter/voter.ts";
const CHANGE = "worker/api/voters/change.ts";
const PLAN = "worker/api/voters/plan.ts";
const CONTROLLER = "worker/objects/controller/controller.ts";
const DIRECTORY = "worker/upstream/named-stores/directory.ts";
const COORDINATOR = "worker/objects/restore/coordinator.ts";
const PARTICIPANT = "worker/objects/restore/participant.ts";
const FUNCTION_CALL = "shared/functions/call.ts";
const JOB_ALARM = "worker/objects/functions/job-alarm.ts";
const RELAY_CORE = "worker/objects/relay/relay-core.ts";
const TREE_SIZER = "worker/objects/relay/tree-sizer.ts";
const EVENT_WINDOW = "shared/replica/event-window.ts";
const CATCH_UPS = "shared/replica/catch-ups.ts";
const WINDOW_REPLICA = "shared/replica/window-replica.ts";

/** Only some voters have the restored state. Clients notice that, or else the voters do. */
const PARTLY_RESTORED = /not linearizable|differ at revision|has committed entries up to/;

/**
 * No seed is pinned, because nearly every change of the Worker changes what a seed shows. The scenarios aim
 * their faults instead. A mutant that one seed in twenty catches escapes this many with a chance of 1 in 28 000.
 */
const SEEDS_MAX = 200;

function mutantsOf(serverless: Protocol): (bug: Bug) => Mutant {
  return (bug) => ({ ...bug, serverless, seedsMax: SEEDS_MAX });
}

const rosters = mutantsOf("rosters");
const controller = mutantsOf("controller");
const restore = mutantsOf("restore");
const functions = mutantsOf("functions");
const relays = mutantsOf("relays");
const regions = mutantsOf("regions");
const pages = mutantsOf("pages");

export const SERVERLESS_MUTANTS: readonly Mutant[] = [
  rosters({
    name: "founderIgnoresRival",
    breaks: "a founder goes on although a witness has another cluster",
    failsWith: /is a voter of a second cluster/,
    edits: [
      {
        file: VOTER,
        find: "if (held.clusterId !== roster.clusterId) return this.#yieldTo(held);",
        replace: "",
      },
    ],
  }),
  rosters({
    name: "founderSkipsWitness",
    breaks: "a founder serves before all witnesses have its roster",
    failsWith: /has created a store that a witness lacks/,
    edits: [
      {
        file: VOTER,
        find: "failures = failuresOf(results);",
        replace: "",
      },
    ],
  }),
  rosters({
    name: "stepWithoutWitnesses",
    breaks: "a change goes on before the witnesses have its last step",
    failsWith: /a step from \S+ is taken, which only/,
    edits: [
      {
        file: CHANGE,
        find: "if (failures.length > WITNESSES.length / 2) {",
        replace: "if (false) {",
      },
    ],
  }),
  rosters({
    name: "olderRosterAccepted",
    breaks: "a late roster replaces a newer one",
    failsWith: /went back from index/,
    edits: [
      {
        file: VOTER,
        find: "if (!isOlder(roster, record.roster)) this.#save(",
        replace: "this.#save(",
      },
    ],
  }),
  rosters({
    name: "witnessDropsRoster",
    breaks: "a removed voter that is a witness erases its roster too",
    failsWith: /has dropped its roster/,
    edits: [
      {
        file: VOTER,
        find: "keep: isWitness(this.#address) ? roster : undefined",
        replace: "keep: undefined",
      },
    ],
  }),
  rosters({
    name: "emptyObjectTakesSeat",
    breaks: "an object that lost its storage becomes a voter again",
    failsWith: /is a voter again without its data/,
    edits: [
      {
        file: VOTER,
        find: "else if (enlist && isSeated) {",
        replace: "else if (isSeated) {",
      },
    ],
  }),
  rosters({
    name: "voterNumberReused",
    breaks: "a new voter gets the number of a removed one",
    failsWith: /gets the used number/,
    edits: [
      {
        file: PLAN,
        find: "Math.max(roster.nextNumber, WITNESSES.length)",
        replace: "Math.max(...seats.map((seat) => seat.number + 1), WITNESSES.length)",
      },
    ],
  }),
  rosters({
    name: "removedVoterKeepsData",
    breaks: "a removed voter doesn't erase its data",
    failsWith: /is no voter, and still holds data/,
    edits: [
      {
        file: VOTER,
        find: "{ erase: true, keep: isWitness(",
        replace: "{ erase: false, keep: isWitness(",
      },
    ],
  }),

  controller({
    name: "changeWithoutAlarm",
    breaks: "a controller stores a change without an alarm",
    failsWith: /has not finished its work/,
    edits: [
      {
        file: CONTROLLER,
        find: "void this.#options.storage.setAlarm(Date.now() + GUARD_MILLISECONDS);",
        replace: "",
      },
    ],
  }),
  controller({
    name: "generationReused",
    breaks: "a name's next store has the same objects as its last",
    failsWith: /went from deleting (\d+) to \w+ \1$/,
    edits: [
      {
        file: CONTROLLER,
        find: "afterwards, generation + 1)",
        replace: "afterwards, generation)",
      },
    ],
  }),
  controller({
    name: "enlistsWithoutConsent",
    breaks: "a late call revives a voter of a deleted store",
    failsWith: /outlives its store: /,
    edits: [
      {
        file: VOTER,
        find: "if (enlist && isSeated && this.#objects.named !== undefined) await",
        replace: "if (false) await",
      },
    ],
  }),
  controller({
    name: "tenantCountedEarly",
    breaks: "concurrent creations exceed a tenant's limit",
    failsWith: /the tenant has \d+ stores/,
    edits: [
      {
        file: DIRECTORY,
        find: "this.#checkCount(tenant, last.count);",
        replace: ";",
      },
    ],
  }),
  controller({
    name: "directoryUnfenced",
    breaks: "a late write to the directory undoes a later one",
    failsWith: /the directory lists/,
    edits: [
      {
        file: DIRECTORY,
        find: "key(fence).value.greaterThan(token)",
        replace: 'key(fence).value.equals("")',
      },
    ],
  }),
  controller({
    name: "quotaUnfenced",
    breaks: "a late quota replaces a newer one",
    failsWith: /went back to the quota/,
    edits: [
      {
        file: VOTER,
        find: "(sequence ?? Infinity) < (record.quotaSequence ?? 0)",
        replace: "false",
      },
    ],
  }),
  controller({
    name: "forkReadyEarly",
    breaks: "a fork serves before its copy is complete",
    failsWith: /a fork is ready before its copy/,
    edits: [
      {
        file: CONTROLLER,
        find: 'if (!isComplete) return "paused";',
        replace: "",
      },
    ],
  }),

  restore({
    name: "commitWithoutPrepare",
    breaks: "the coordinator commits although a voter has not prepared",
    failsWith: /commits without/,
    edits: [
      {
        file: COORDINATOR,
        find: '{ kind: "prepare", session, point }, rows);',
        replace: '{ kind: "prepare", session, point }, rows).catch(() => undefined);',
      },
    ],
  }),
  restore({
    name: "outcomeBeforeDecision",
    breaks: "the coordinator denies a commit that it is still running",
    failsWith: PARTLY_RESTORED,
    edits: [
      {
        file: COORDINATOR,
        find: "if (this.#commit?.session === session) await this.#commit.done.catch(() => undefined);",
        replace: "",
      },
    ],
  }),
  restore({
    name: "preparedNeverUndone",
    breaks: "a voter keeps the rows of a restore that failed",
    failsWith: PARTLY_RESTORED,
    edits: [
      {
        file: PARTICIPANT,
        find: "if (await this.#isCommitted(session, backend)) {",
        replace: "if ((await this.#isCommitted(session, backend)) || true) {",
      },
    ],
  }),
  restore({
    name: "restartForgetsDoubt",
    breaks: "a prepared voter serves after a restart",
    failsWith: PARTLY_RESTORED,
    edits: [
      {
        file: PARTICIPANT,
        find: 'if (record?.state !== "prepared") return false;',
        replace: "if (true) return false;",
      },
    ],
  }),
  restore({
    name: "restoreOverwrites",
    breaks: "a voter switches although a client has written meanwhile",
    failsWith: /not linearizable/,
    edits: [
      {
        file: PARTICIPANT,
        find: "  assertEmpty(backend);\n",
        replace: "",
      },
    ],
  }),
  functions({
    name: "retryReturnsOwnResult",
    breaks: "a retry returns its own run's result, not the receipt",
    failsWith: /payment\d+: (failed|[\d.]+), but it drew/,
    edits: [
      {
        file: FUNCTION_CALL,
        find: "const outcome = this.#receipt ?? this.#result;",
        replace: "const outcome = this.#result;",
      },
    ],
  }),
  functions({
    name: "errorSkipsLog",
    breaks: "a run that throws doesn't ask whether its call has committed",
    failsWith: /payment\d+: failed, but it drew/,
    edits: [
      {
        file: FUNCTION_CALL,
        find: "await this.#commit(NOTHING);",
        replace: "",
      },
    ],
  }),
  functions({
    name: "jobTimeNotStored",
    breaks: "a voter keeps a new job's time only in memory",
    failsWith: /the job of \w+ ran: false/,
    edits: [
      {
        file: JOB_ALARM,
        find: "if (isLowered) this.#save();",
        replace: "if (isLowered) this.#arm();",
      },
    ],
  }),
  functions({
    name: "runnerTrusted",
    breaks: "a queue whose worker has started is not checked again",
    failsWith: /the job of \w+ ran: false|ticks are missing|jobs are left/,
    edits: [
      {
        file: JOB_ALARM,
        find: 'const pause = state === "idle" ? Infinity',
        replace: 'const pause = state !== "waiting" ? Infinity',
      },
    ],
  }),
  functions({
    name: "undeclaredQueueIgnored",
    breaks: "a store sleeps on a job whose handler is deployed later",
    failsWith: /the job of \w+ ran: false/,
    edits: [
      {
        file: JOB_ALARM,
        find: "undeclared.length >= UNDECLARED_MAX",
        replace: "true",
      },
    ],
  }),
  relays({
    name: "relayJoinsReadInFlight",
    breaks: "a read joins an equal one that has already left",
    failsWith: STALE_READ,
    edits: [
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
    ],
  }),
  relays({
    name: "relayMixesUpReplies",
    breaks: "a relay returns a batch's replies in another order",
    failsWith: /not linearizable/,
    edits: [
      {
        file: RELAY_CORE,
        find: "entries.map(({ request }) => request);",
        replace: "entries.map(({ request }) => request).reverse();",
      },
    ],
  }),
  relays({
    name: "relayCreatedByEdge",
    breaks: "a voter tells callers of relays that it hasn't created",
    failsWith: /which may be far from its voter/,
    edits: [
      {
        file: TREE_SIZER,
        find: "Math.min(this.#wanted, widthWithin(this.#placed))",
        replace: "this.#wanted",
      },
    ],
  }),

  regions({
    name: "evictionKeepsFloor",
    breaks: "a window evicts a revision, and still claims to have it",
    failsWith: /and its next event is/,
    edits: [
      {
        file: EVENT_WINDOW,
        find: "this.#events -= changes.length;\n    this.watchFloor = revision + 1;",
        replace: "this.#events -= changes.length;",
      },
    ],
  }),
  regions({
    name: "windowForgetsPrevious",
    breaks: "a window evicts the version that a later event replaces",
    failsWith: /got \S+ after \S+, not after/,
    edits: [
      {
        file: EVENT_WINDOW,
        find: "isReplaced ? revision - 1 : revision",
        replace: "revision",
      },
    ],
  }),
  regions({
    name: "catchUpReturnsEarly",
    breaks: "a watcher returns to the window before that has its revision",
    failsWith: /and its next event is/,
    edits: [
      {
        file: CATCH_UPS,
        find: "if (number > 0 || revision < this.#window.watchFloor || !this.#behind.has(watcher)) return;",
        replace:
          "watcher.next = { revision: Math.max(revision, this.#window.watchFloor), number: 0 };",
      },
    ],
  }),
  regions({
    name: "catchUpRepeatsEvents",
    breaks: "a shared catch-up gives every watcher all its events",
    failsWith: /and its next event is/,
    edits: [
      {
        file: CATCH_UPS,
        find: "eventsFrom(watcher.next, batch.events, from)",
        replace: "batch.events",
      },
    ],
  }),
  regions({
    name: "cacheOutlivesWindow",
    breaks: "a cached key is served after the window has passed it",
    failsWith: /a get of .* found /,
    edits: [
      {
        file: "shared/replica/hot-keys.ts",
        find: " && cached.revision >= compactRevision",
        replace: "",
      },
    ],
  }),
  regions({
    name: "boundedGetSkipsRound",
    breaks: "a relay serves a bounded get whatever its own age is",
    failsWith: /a get of .*maxAgeMilliseconds.* found /,
    edits: [
      {
        file: WINDOW_REPLICA,
        find: "cached && !this.isFresh(fresh)",
        replace: "false",
      },
    ],
  }),
  regions({
    name: "cachedGetNeverAges",
    breaks: "a client serves a bounded get from its cache whatever its age is",
    failsWith: /a get of .*maxAgeMilliseconds.* found /,
    edits: [
      {
        file: "shared/sdk/client/store/cache/bounded-read.ts",
        find: "age < this.#read.maxAgeMilliseconds",
        replace: "age >= 0",
      },
    ],
  }),
  regions({
    name: "watchSkipsRound",
    breaks: "a watch from now starts at the revision of a window that lags",
    failsWith: /starts at revision \d+; \d+ was acknowledged before/,
    edits: [
      {
        file: WINDOW_REPLICA,
        find: "if (start === 0) return this.#confirmed(call);",
        replace: "if (start === 0) return;",
      },
    ],
  }),
  pages({
    name: "liveFunctionOutrunsWatch",
    breaks: "a live function moves to a revision without waiting for its watch",
    failsWith: /the render of .* (shows no one revision|lacks)/,
    edits: [
      {
        file: "shared/functions/live/subscription.ts",
        find: "if (!hasChanged()) await watch.reach(revision);",
        replace: "",
      },
    ],
  }),
  pages({
    name: "droppedChangesForgotten",
    breaks: "a live function forgets the changes beyond the first 1000",
    failsWith: /the render of .*corners/,
    edits: [
      {
        file: "shared/functions/live/read-watch.ts",
        find: "this.#dropped = Math.max(this.#dropped, revision);",
        replace: "",
      },
    ],
  }),
  pages({
    name: "newIndexKeepsBuildPosition",
    breaks: "a write that registers an index keeps the position of the running build",
    failsWith: /the ready index byCode is wrong/,
    edits: [
      {
        file: "shared/sdk/client/collections/writer.ts",
        find: 'if (added.some(({ state }) => state === "building")) run.delete(BUILD);',
        replace: "",
      },
    ],
  }),
  pages({
    name: "outdatedCatalogUnnoticed",
    breaks: "a voter has no catalog reviewed that old code has written",
    failsWith: /the shelves are as declared/,
    edits: [
      {
        file: JOB_ALARM,
        find: "if (this.#noteCatalog(key, kv.value)) isLowered = true;",
        replace: "",
      },
    ],
  }),
];
