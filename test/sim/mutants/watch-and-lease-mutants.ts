/** The mutants of watches, leases and users: a part of the table in `mutant-table.ts`. */
import type { Mutant } from "./mutants.ts";
import { EARLY_EXPIRY, UNEXPLAINED_WRITE } from "./violations.ts";

export const WATCH_AND_LEASE_MUTANTS: readonly Mutant[] = [
  {
    name: "watchSkipsARevision",
    breaks: "an unsynced watcher resumes one revision too late",
    failsWith: /saw another history/,
    edits: [
      {
        file: "shared/mvcc/watchers.ts",
        find: "        this.#fallBehind(watcher, revision);",
        replace: "        this.#fallBehind(watcher, revision + 1);",
      },
    ],
    seedsMax: 40,
  },
  {
    name: "watchRepeatsARevision",
    breaks: "an unsynced watcher gets its last revision again",
    failsWith: /came again or out of order/,
    edits: [
      {
        file: "shared/mvcc/watchers.ts",
        find: "        this.#fallBehind(watcher, revision);",
        replace: "        this.#fallBehind(watcher, revision - 1);",
      },
    ],
    seedsMax: 40,
  },
  {
    name: "keepaliveUnconfirmed",
    breaks: "a deposed leader answers keepalives, whatever its own clock says",
    failsWith: EARLY_EXPIRY,
    edits: [
      {
        file: "shared/peer/service/lease/lease-service.ts",
        find: `    this.#context.consensus.confirm(
      { confirmed, confirmedEarly, failed: waiting.reject },
      call.timeoutMilliseconds,
    );`,
        replace: "    confirmed();",
      },
      {
        file: "shared/lease/lessor.ts",
        find: "if (record === undefined || record.isShared || record.deadline <= now) return undefined;",
        replace: "if (record === undefined || record.isShared) return undefined;",
      },
    ],
    seedsFrom: 8,
    seedsMax: 300,
  },
  {
    name: "expiryOfAnOlderTerm",
    breaks: "a deposed leader keeps expiring leases, and apply accepts it",
    failsWith: EARLY_EXPIRY,
    edits: [
      {
        file: "shared/peer/service/lease/lease-clock.ts",
        find: "const wanted = leads && state.appliedTerm === term ? term : undefined;",
        replace: "const wanted = leads && state.appliedTerm === term ? term : this.#term;",
      },
      {
        file: "shared/peer/consensus/consensus.ts",
        find: '    if (this.#stopped || !leads || current !== term || this.#raft.role !== "leader") return false;',
        replace: "    if (this.#stopped || (leads && current < term)) return false;",
      },
      {
        file: "shared/peer/state/state-machine.ts",
        find: "if (decidedIn !== undefined && decidedIn !== entryTerm) return this.#done();",
        replace: "",
      },
    ],
    seedsFrom: 9,
    seedsMax: 200,
  },
  {
    name: "leasesNotExtended",
    breaks: "a new leader doesn't restart the TTL of leases",
    failsWith: /both believe that they hold the lock|before its time/,
    edits: [
      {
        file: "shared/lease/lessor.ts",
        find: "spread.next(restartAt + milliseconds)",
        replace: "spread.next(now + milliseconds / 10)",
      },
    ],
    seedsMax: 60,
  },
  {
    name: "permissionRemembered",
    breaks: "what a user may do is computed once, and not again when it changes",
    failsWith: /without the right to it/,
    edits: [
      {
        file: "shared/auth/auth-table.ts",
        find: "    this.#revision += 1;\n    this.#granted.clear();",
        replace: "    this.#revision += 1;",
      },
    ],
    users: true,
    seedsMax: 10,
  },
  {
    name: "sharedLeaseEndsWithItsFirst",
    breaks: "a value that joins a shared lease ends with the first one of it",
    failsWith: EARLY_EXPIRY,
    edits: [
      {
        file: "shared/lease/lessor.ts",
        find: "    else this.#extend(record, deadline);\n",
        replace: "",
      },
    ],
    ttl: true,
    seedsMax: 20,
  },
  {
    name: "endDespiteALaterValue",
    breaks: "a shared lease ends although a value joined it after that was decided",
    failsWith: EARLY_EXPIRY,
    edits: [
      {
        file: "shared/peer/state/apply-revoke.ts",
        find: "if (revision !== undefined && (yield* wasJoinedAfter(id, revision, write))) continue;",
        replace: "",
      },
    ],
    race: "putDuringExpiry",
    seedsMax: 50,
  },
  {
    name: "counterRestarts",
    breaks: "an addition restarts a counter's TTL",
    failsWith: UNEXPLAINED_WRITE,
    edits: [
      {
        file: "shared/peer/state/apply-operations.ts",
        find: "op.ignoreLease || (op.adds === true && previous !== undefined)",
        replace: "op.ignoreLease",
      },
    ],
    ttl: true,
    seedsMax: 20,
  },
  {
    name: "mergeForgetsValue",
    breaks: "a merge doesn't read its key's value, and so starts from its operand",
    failsWith: UNEXPLAINED_WRITE,
    edits: [
      {
        file: "shared/peer/state/apply-operations.ts",
        find: "op.ignoreValue || isComputed(op) ||",
        replace: "op.ignoreValue || op.adds === true ||",
      },
    ],
    merges: true,
    seedsMax: 5,
  },
  {
    name: "leaseClockTooFast",
    breaks: "leases end after two thirds of their time",
    failsWith: EARLY_EXPIRY,
    edits: [
      {
        file: "shared/lease/lessor.ts",
        find: "this.#extend(record, now + record.ttlSeconds * 1000);",
        replace: "this.#extend(record, now + record.ttlSeconds * 660);",
      },
    ],
    seedsFrom: 4,
    seedsMax: 40,
  },
];
