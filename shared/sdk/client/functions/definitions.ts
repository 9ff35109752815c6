/**
 * The parts of an app's declaration: functions, job handlers and schedules. Each is plain data that
 * was validated. `functions.ts` collects them under their names.
 */
import type { FunctionCaller } from "../../../wire/link.ts";
import { checkOptions, invalid, nameFrom, refuse } from "../../../api/arguments.ts";
import type { Job, WorkOptions } from "../jobs/job.ts";
import type { JobOptions } from "../jobs/job-queue.ts";
import { checkWorkOptions } from "../jobs/job-worker.ts";
import type { ScheduleOptions, Tick, Ticks } from "../jobs/schedule.ts";
import { checkTicks } from "../jobs/schedule-plan.ts";
import type { StmRun } from "../transactions/stm.ts";
import type { Store } from "../store/store.ts";
import type { Codec, StandardSchema } from "../data/values.ts";

export type { FunctionCaller };

/** What `tx.share` gives to its function: a transaction without a caller. */
export interface SharedTx extends StmRun<string> {
  /** The named store in which the function runs; undefined in the default store. */
  readonly storeName: string | undefined;
  /** Aborts at the run's time limit. */
  readonly signal: AbortSignal;
  /** Returns the same transaction with another codec, and optionally below a prefix. */
  as<Value>(codec: Codec<Value>, namespace?: string): StmRun<Value>;
}

/** A function's transaction: a run of `atomically` over the whole store, with text values. */
export interface FunctionTx extends SharedTx {
  /** Who calls. It is undefined for `openStore`, and for a caller that presents the edge's secret. */
  readonly caller: FunctionCaller | undefined;
  /**
   * Ends a read-only function with the result of `run`, which reads the same snapshot. All viewers that get
   * here with equal arguments share one run of it. Define `run` outside the function, and return this
   * promise as it is: its value can't be used. The arguments are JSON.
   *
   * @example
   * ```ts
   * if (!(await tx.get(`members/${id}/${tx.caller?.subject}`))) throw new Error("not a member");
   * return tx.share(notes, id);
   * ```
   */
  share<Args extends unknown[], Result>(
    run: (tx: SharedTx, ...args: Args) => Result,
    ...args: Args
  ): Promise<Awaited<Result>>;
  /** Adds a job if the transaction commits. `job` must be part of the same declaration. */
  addJob<Value>(job: JobDefinition<Value, never>, value: Value, options?: JobOptions): void;
}

/** What a job or a tick works with. */
export interface JobContext<Env = unknown> {
  /** The store that the job is in. It is closed once the queue has no due job. */
  readonly store: Store<string>;
  /** That store's name; undefined for the default store. */
  readonly storeName: string | undefined;
  /** The Worker's `env`, or the option `env` of `runJobs`. */
  readonly env: Env;
}

type Schemas = readonly StandardSchema<unknown>[];

/** The types that schemas accept (`input`) or return (`output`), as a list of arguments. */
type TypesOf<Args extends Schemas, Side extends "input" | "output"> = {
  -readonly [Position in keyof Args]: NonNullable<Args[Position]["~standard"]["types"]>[Side];
};

/** Makes the last arguments optional as far as they may be undefined. */
type Trimmed<Args extends unknown[]> = Args extends [...infer Before, infer Last]
  ? undefined extends Last
    ? Args | Trimmed<Before>
    : Args
  : Args;

/** Options of `defineFunction`. */
export interface FunctionOptions {
  /** Forbids writes. Such a call adds nothing to the log, and its result may have up to 1 MiB. */
  readonly readOnly?: boolean | undefined;
  /** The time limit of one run; 5000 by default. */
  readonly timeoutMilliseconds?: number | undefined;
}

/** A function with options, as `defineFunction` returns it. */
export interface FunctionDefinition<Args extends unknown[], Result> extends FunctionOptions {
  readonly kind: "function";
  readonly args?: Schemas | undefined;
  /**
   * It is one of `admin.ts`, whose errors are its caller's alone.
   * @deprecated Only the SDK uses this. @hidden
   */
  readonly isBuiltIn?: boolean;
  /**
   * Only its type exists: the function as callers see it.
   * @deprecated Only the SDK uses this. @hidden
   */
  readonly signature?: (...args: Args) => Result;
  run(tx: FunctionTx, ...args: never[]): unknown;
}

/** A job handler, as `defineJob` returns it. The options are those of `JobQueue.work`. */
export interface JobDefinition<Value, Env> extends Pick<
  WorkOptions,
  "concurrency" | "exclusive" | "attempts" | "backoff" | "timeoutMilliseconds" | "onError"
> {
  readonly kind: "job";
  /** The codec of the jobs' values; JSON by default. */
  readonly codec?: Codec<Value> | undefined;
  run(job: Job<Value>, context: JobContext<Env>): unknown;
}

/** A schedule, as `defineSchedule` returns it. The options are those of `schedule`. */
export interface ScheduleDefinition<Env> extends Pick<
  ScheduleOptions,
  "missed" | "attempts" | "backoff" | "timeoutMilliseconds" | "onError"
> {
  readonly kind: "schedule";
  /** When it runs: a `Cron` of the package croner, or any object with `nextRun`. */
  readonly times: Ticks;
  run(tick: Tick, context: JobContext<Env>): unknown;
}

/** Whatever a declaration can hold. A plain function is short for `defineFunction({ run })`. */
export type Definition =
  | ((tx: FunctionTx, ...args: never[]) => unknown)
  | FunctionDefinition<never, unknown>
  | JobDefinition<unknown, never>
  | ScheduleDefinition<never>;

/**
 * Defines a function whose arguments are validated, or that has options. Each schema is a Standard
 * Schema, as zod, valibot and arktype make them.
 *
 * @example
 * ```ts
 * const rename = defineFunction({
 *   args: [z.string().min(1).max(80)],
 *   run: (tx, name) => tx.put(`names/${tx.caller?.subject}`, name),
 * });
 * ```
 */
export function defineFunction<const Args extends Schemas, Result>(
  definition: FunctionOptions & {
    /** One schema for each argument. A call with more arguments is rejected. */
    readonly args: Args;
    run(tx: FunctionTx, ...args: TypesOf<Args, "output">): Result;
  },
): FunctionDefinition<Trimmed<TypesOf<Args, "input">>, Result>;
/** Defines a function with options, whose arguments are not validated. */
export function defineFunction<Args extends unknown[], Result>(
  definition: FunctionOptions & {
    readonly args?: undefined;
    run(tx: FunctionTx, ...args: Args): Result;
  },
): FunctionDefinition<Args, Result>;
export function defineFunction(
  definition: Omit<FunctionDefinition<never, unknown>, "kind">,
): FunctionDefinition<never, unknown> {
  checkDefinition(definition, ["args", "readOnly"]);
  const { args = [], timeoutMilliseconds = 1 } = definition;
  if (!Array.isArray(args) || !args.every((each) => "~standard" in Object(each))) {
    throw invalid("args must be a list with one schema for each argument, as [z.string()]");
  }
  if (timeoutMilliseconds <= 0) refuse("timeoutMilliseconds", "above 0", timeoutMilliseconds);
  return { ...definition, kind: "function" };
}

/**
 * Defines the handler of a job queue. The queue has the name under which it is declared.
 *
 * @example
 * ```ts
 * const emails = defineJob({
 *   concurrency: 10,
 *   run: ({ value, signal }: Job<Email>) => send(value, { signal }),
 * });
 * ```
 */
export function defineJob<Value = unknown, Env = unknown>(
  definition: Omit<JobDefinition<Value, Env>, "kind">,
): JobDefinition<Value, Env> {
  const options = ["concurrency", "exclusive", "attempts", "backoff", "onError"] as const;
  checkDefinition(definition, ["codec", ...options]);
  checkWorkOptions(definition);
  const { codec } = definition;
  // A schema of zod has methods with a codec's names.
  const isCodec = typeof Object(codec).decode === "function" && !("~standard" in Object(codec));
  if (codec !== undefined && !isCodec) {
    refuse("codec", "a codec, such as json() or schema(Email)", codec);
  }
  return { ...definition, kind: "job" };
}

/**
 * Defines work at fixed times. It runs in every store of the Worker, once for each.
 *
 * @example
 * ```ts
 * const nightly = defineSchedule({
 *   times: new Cron("0 3 * * *", { timezone: "Europe/Berlin" }),
 *   run: (_tick, { store }) => store.delete({ prefix: "drafts/" }),
 * });
 * ```
 */
export function defineSchedule<Env = unknown>(
  definition: Omit<ScheduleDefinition<Env>, "kind">,
): ScheduleDefinition<Env> {
  checkDefinition(definition, ["times", "missed", "attempts", "backoff", "onError"]);
  checkWorkOptions(definition);
  nameFrom(definition.missed ?? "once", ["once", "all", "skip"], "missed");
  // A schedule whose times are over must not keep its Worker from starting.
  checkTicks(definition.times, 0);
  return { ...definition, kind: "schedule" };
}

function checkDefinition<Given extends { readonly run: unknown }>(
  definition: Given,
  options: readonly (keyof Given & string)[],
): void {
  checkOptions(definition, options, ["run", "timeoutMilliseconds"]);
  if (typeof definition.run !== "function") refuse("run", "a function", definition.run);
}
