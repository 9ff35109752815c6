/**
 * Mutants of read leases, one for each rule that prevents stale reads. They are part of
 * `mutant-table.ts` and run in `leased-reads.ts`.
 *
 * Rules without a mutant here:
 * - A new leader restarts every lease's TTL: `leasesNotExtended`.
 * - A lease being recalled can't be renewed, and members know of leases after a restart:
 *   `test/unit/peer/service/lease/read-leases.test.ts`.
 * - Only the latest incarnation of a replica answers:
 *   `test/unit/worker/objects/replica-incarnations.test.ts`.
 * - The lease is checked in the same turn as the read. A replica only gets newer, so a later read
 *   is safe too. A check from before the request is not: `readLeaseLookedAtBefore`.
 */
import type { Mutant } from "./mutants.ts";
import { STALE_LEASED_READ } from "./violations.ts";

const HOLDER = "shared/replica/range-lease.ts";
const MEMBERS = "shared/peer/state/read-leases.ts";

export const READ_LEASE_MUTANTS: readonly Mutant[] = [
  {
    name: "writtenUnderAReadLease",
    breaks: "writes don't wait for those who read under a lease",
    failsWith: STALE_LEASED_READ,
    edits: [
      {
        file: "shared/peer/state/state-machine.ts",
        find: "if (held !== undefined) return held;",
        replace: "",
      },
    ],
    readLeases: true,
    seedsMax: 60,
  },
  {
    name: "readLeaseAfterItsRelease",
    breaks: "a replica goes on reading under a lease until it hears that it was released",
    failsWith: STALE_LEASED_READ,
    edits: [
      {
        file: "shared/replica/range-lease.ts",
        find: "  async #release(held: Held): Promise<void> {\n    this.#end(held);\n",
        replace: "  async #release(held: Held): Promise<void> {\n",
      },
      {
        file: "shared/replica/range-lease.ts",
        find: '      await this.#put(held, "released");\n',
        replace: '      await this.#put(held, "released");\n      this.#end(held);\n',
      },
    ],
    readLeases: true,
    seedsFrom: 27,
    seedsMax: 60,
  },
  {
    name: "readLeaseFromItsAnswer",
    breaks:
      "a read lease counts from when its renewal was answered, not from when that was asked for",
    failsWith: STALE_LEASED_READ,
    edits: [
      {
        file: HOLDER,
        find: "else held.until = askedAt + TRUSTED * 1000 * left;",
        replace: "else held.until = this.#now() + TRUSTED * 1000 * left;",
      },
    ],
    readLeases: true,
    seedsFrom: 4,
    seedsMax: 60,
  },
  {
    name: "readLeaseWithoutMargin",
    breaks: "a read lease is trusted for all of its time, whatever the clocks",
    failsWith: STALE_LEASED_READ,
    edits: [{ file: HOLDER, find: "const TRUSTED = 0.9;", replace: "const TRUSTED = 1;" }],
    readLeases: true,
    seedsFrom: 2,
    seedsMax: 60,
  },
  {
    name: "readLeaseOverAStepBack",
    breaks: "a read lease goes on although the clock was set back",
    failsWith: STALE_LEASED_READ,
    edits: [
      {
        file: HOLDER,
        find: "      this.#end(this.#held);\n      this.#restUntil = Number.NEGATIVE_INFINITY;",
        replace: "      this.#restUntil = Number.NEGATIVE_INFINITY;",
      },
    ],
    readLeases: true,
    seedsFrom: 2,
    seedsMax: 60,
  },
  {
    name: "readLeaseAskedBeforeAStepBack",
    breaks: "a read lease counts from when it was asked for, by a clock that was set back since",
    failsWith: STALE_LEASED_READ,
    edits: [
      {
        file: HOLDER,
        find: 'if (steps !== this.#steps) throw new Error("the clock was set back meanwhile");',
        replace: "",
      },
    ],
    readLeases: true,
    seedsFrom: 4,
    seedsMax: 60,
  },
  {
    name: "readLeaseByALateClock",
    breaks: "a read lease counts while the platform holds the clock back",
    failsWith: STALE_LEASED_READ,
    edits: [
      {
        file: HOLDER,
        find: "if (this.#options.host.isClockLate?.() === true) return false;",
        replace: "",
      },
    ],
    readLeases: true,
    seedsMax: 60,
  },
  {
    name: "stillClockUnnoticed",
    breaks: "a process doesn't notice that its monotonic clock is frozen",
    failsWith: STALE_LEASED_READ,
    edits: [
      {
        file: "shared/sdk/replica/local-clock.ts",
        find: "      zero -= STEP_MILLISECONDS;\n",
        replace: "",
      },
    ],
    readLeases: true,
    seedsFrom: 12,
    seedsMax: 60,
  },
  {
    name: "readLeaseNotYetHeld",
    breaks: "a replica reads under a lease before the cluster has confirmed it",
    failsWith: STALE_LEASED_READ,
    edits: [{ file: HOLDER, find: "until, since: undefined,", replace: "until, since: 0," }],
    readLeases: true,
    seedsFrom: 6,
    seedsMax: 60,
  },
  {
    name: "readLeaseAheadOfItsCopy",
    breaks: "a replica reads under a lease before it has what was written before",
    failsWith: STALE_LEASED_READ,
    edits: [
      {
        file: HOLDER,
        find: "return this.#options.revision() >= since;",
        replace: "return true;",
      },
    ],
    readLeases: true,
    seedsFrom: 6,
    seedsMax: 60,
  },
  {
    name: "readLeaseLookedAtBefore",
    breaks: "a read reuses the previous read's lease check",
    failsWith: STALE_LEASED_READ,
    edits: [
      {
        file: HOLDER,
        find: "  #lastNow = Number.NEGATIVE_INFINITY;\n",
        replace: "  #lastNow = Number.NEGATIVE_INFINITY;\n  #before = false;\n",
      },
      {
        file: HOLDER,
        find: "    return this.isHeld;\n",
        replace:
          "    const before = this.#before;\n    this.#before = this.isHeld;\n    return before;\n",
      },
    ],
    readLeases: true,
    seedsMax: 60,
  },
  {
    name: "readLeaseEndedByOthers",
    breaks: "whoever deletes a read lease's key need not wait for its holder",
    failsWith: STALE_LEASED_READ,
    edits: [
      {
        file: MEMBERS,
        find: "return written.some((range) => rangesMeet(range, own)) && !letsGo(command, held);",
        replace: "return false;",
      },
    ],
    readLeases: true,
    seedsFrom: 3,
    seedsMax: 60,
  },
];
