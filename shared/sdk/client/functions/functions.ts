/**
 * An app's declaration of its functions, job handlers and schedules. Hosts reach the code that runs
 * functions only through it, so a bundle without a declaration doesn't contain that code.
 */
import { invalid, isImplicitMethod, kindOf, refuse } from "../arguments.ts";
import type { Definition, FunctionDefinition } from "./definitions.ts";
import type { JobDefinition, ScheduleDefinition } from "./definitions.ts";
import { FunctionRunner } from "./runner.ts";
import type { RunnerOptions } from "./runner.ts";

/** Definitions by name. */
export type Definitions = Readonly<Record<string, Definition>>;

/** What a queue's jobs are run by. */
export type QueueDefinition = JobDefinition<unknown, unknown> | ScheduleDefinition<unknown>;

const NAME_CHARACTERS_MAX = 200;

/** A declaration, as `defineFunctions` returns it. */
export class Functions<Declared extends Definitions = Definitions> {
  /** What was declared. */
  readonly definitions: Declared;
  /** @internal The job handlers and schedules, by the names of their queues. */
  readonly queues = new Map<string, QueueDefinition>();
  readonly #functions = new Map<string, FunctionDefinition<never, unknown>>();

  constructor(definitions: Declared) {
    if (kindOf(definitions) !== "Object")
      refuse("a declaration", "an object of functions", definitions);
    this.definitions = definitions;
    for (const [name, definition] of Object.entries(definitions)) this.#add(name, definition);
  }

  #add(name: string, definition: Definition): void {
    if (name === "" || isImplicitMethod(name) || name.length > NAME_CHARACTERS_MAX) {
      refuse(
        "a name",
        `1 to ${NAME_CHARACTERS_MAX} characters other than "then", "toJSON", "toString" and "valueOf"`,
        name,
      );
    }
    const { kind } = Object(definition) as { kind?: unknown };
    if (typeof definition === "function") {
      this.#functions.set(name, { kind: "function", run: definition });
    } else if (kind !== "function" && kind !== "job" && kind !== "schedule") {
      const makers = "defineFunction, defineJob or defineSchedule";
      refuse(JSON.stringify(name), `a function, or the result of ${makers}`, definition);
    } else if (definition.kind === "function") {
      this.#functions.set(name, definition);
    } else if (definition.kind === "job" && [...this.queues.values()].includes(definition)) {
      throw invalid(`the job "${name}" is declared under two names: call defineJob for each`);
    } else {
      this.queues.set(name, definition);
    }
  }

  /** @internal Returns a service that runs the functions in one store. */
  serve(options: RunnerOptions = {}): FunctionRunner {
    return new FunctionRunner({ functions: this.#functions, queues: this.queues }, options);
  }
}

/**
 * Declares the code that runs beside the data. Each function is one serializable transaction, like
 * the body of `atomically`: it may run again after a conflict, so it must have no other effects.
 * For those, it adds a job.
 *
 * @example
 * ```ts
 * export const functions = defineFunctions({
 *   async register(tx, address: string) {
 *     if (await tx.get(`users/${address}`)) throw new Error("the address is taken");
 *     tx.put(`users/${address}`, "new");
 *     tx.addJob(emails, { to: address });
 *   },
 *   emails,
 * });
 * ```
 * @throws {RpcError} `invalidArgument` for a member that is no definition.
 */
export function defineFunctions<Declared extends Definitions>(
  definitions: Declared,
): Functions<Declared> {
  return new Functions(definitions);
}
