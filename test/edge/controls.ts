/** Edits that take a remedy out of the Worker, for the strict platform's option `without`. */
import type { Edit } from "../sim/mutants/mutants.ts";

/** A member relies on `Date.now()` alone, so any other timer than its own holds its clock back. */
export const WITHOUT_SQL_CLOCK: readonly Edit[] = [
  {
    file: "worker/host/object-timers.ts",
    find: "this.#runtime.catchUp?.(this.#sql);",
    replace: "void this.#sql;",
  },
];

/** A voter never asks its beacon, so a function's timers hold it back if they hold SQLite's clock. */
export const WITHOUT_CLOCK_GUARD: readonly Edit[] = [
  {
    file: "worker/host/object-timers.ts",
    find: "this.#guard?.watchRun()",
    replace: "undefined",
  },
];

/** An object also reads its clock while its own timer is pending, so time stands still during long work. */
export const WITHOUT_CLOCK_RELEASE: readonly Edit[] = [
  ...WITHOUT_SQL_CLOCK,
  {
    file: "worker/host/object-timers.ts",
    find: "return this.#clock() >= this.#armed.due;",
    replace: "return false;",
  },
];
