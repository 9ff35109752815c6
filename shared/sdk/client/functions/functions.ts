/**
 * An app's declaration of its functions, job handlers, schedules and collections. Hosts reach the code
 * that runs functions (`shared/functions`) only through it, so a bundle without a declaration doesn't
 * contain that code.
 */
import { FunctionRunner } from "../../../functions/runner.ts";
import type { RunnerOptions } from "../../../functions/runner.ts";
import { invalid, isImplicitMethod, kindOf, refuse } from "../../../api/arguments.ts";
import type { Collection, CollectionDefinition } from "../collections/collection.ts";
import type { Definition, FunctionDefinition } from "./definitions.ts";
import type { JobDefinition, ScheduleDefinition } from "./definitions.ts";
import { IndexUpkeep, UPKEEP_QUEUE } from "./index-upkeep.ts";

/** Definitions by name. */
export type Definitions = Readonly<
  Record<string, Definition | CollectionDefinition | Pick<Collection<unknown>, "inEach">>
>;

/** What a queue's jobs are run by. */
export type QueueDefinition = JobDefinition<unknown, unknown> | ScheduleDefinition<unknown>;

const NAME_CHARACTERS_MAX = 200;
const KINDS: readonly unknown[] = ["function", "job", "schedule", "collection"];

/** A declaration, as `defineFunctions` returns it. */
export class Functions<Declared extends Definitions = Definitions> {
  /** What was declared. */
  readonly definitions: Declared;
  /**
   * The job handlers and schedules, by the names of their queues.
   * @deprecated Only the SDK uses this. @hidden
   */
  readonly queues = new Map<string, QueueDefinition>();
  /**
   * The collections, and the handler that keeps their indexes.
   * @deprecated Only the SDK uses this. @hidden
   */
  readonly upkeep = new IndexUpkeep();
  readonly #functions = new Map<string, FunctionDefinition<never, unknown>>();

  constructor(definitions: Declared) {
    if (kindOf(definitions) !== "Object")
      refuse("a declaration", "an object of functions", definitions);
    this.definitions = definitions;
    for (const [name, definition] of Object.entries(definitions)) this.#add(name, definition);
  }

  #add(name: string, member: Definitions[string]): void {
    if (name === "" || isImplicitMethod(name) || name.length > NAME_CHARACTERS_MAX) {
      refuse(
        "a name",
        `1 to ${NAME_CHARACTERS_MAX} characters other than "then", "toJSON", "toString" and "valueOf"`,
        name,
      );
    }
    const definition = isCollection(member) ? member.inEach("") : member;
    const { kind } = Object(definition) as { kind?: unknown };
    if (typeof definition === "function") {
      this.#functions.set(name, { kind: "function", run: definition });
    } else if (!KINDS.includes(kind)) {
      const makers = "defineFunction, defineJob, defineSchedule or collection";
      refuse(JSON.stringify(name), `a function, or the result of ${makers}`, definition);
    } else if (definition.kind === "collection") {
      this.#addCollection(name, definition);
    } else if (definition.kind === "function") {
      this.#functions.set(name, definition);
    } else if (definition.kind === "job" && [...this.queues.values()].includes(definition)) {
      throw invalid(`the job "${name}" is declared under two names: call defineJob for each`);
    } else {
      this.queues.set(name, definition);
    }
  }

  #addCollection(name: string, collection: CollectionDefinition): void {
    const { declared, places } = collection;
    for (const [otherName, { places: other }] of this.upkeep.collections) {
      if (!other.includes(places.pattern) && !places.includes(other.pattern)) continue;
      throw invalid(`the collections ${otherName} and ${name} share the keys ${places.pattern}`);
    }
    declared.managedPlaces.set(places.pattern, places);
    this.upkeep.collections.set(name, collection);
    for (const other of this.upkeep.collections.values()) {
      declared.neighbors.set(other.places.pattern, other.places);
      other.declared.neighbors.set(places.pattern, places);
    }
    this.queues.set(UPKEEP_QUEUE, this.upkeep);
  }

  /** @deprecated Only the SDK uses this. @hidden */
  isReadOnly(name: string): boolean {
    return this.#functions.get(name)?.readOnly === true;
  }

  /**
   * Returns a service that runs the functions in one store.
   * @deprecated Only the SDK uses this. @hidden
   */
  serve(options?: RunnerOptions): FunctionRunner {
    const { queues, upkeep } = this;
    return new FunctionRunner({ functions: this.#functions, queues, upkeep }, options);
  }
}

function isCollection(member: unknown): member is Pick<Collection<unknown>, "inEach"> {
  return "inEach" in Object(member);
}

/**
 * Declares the code that runs beside the data. Each function is one serializable transaction, like
 * the body of `atomically`: it may run again after a conflict, so it must have no other effects.
 * For those, it adds a job. The store builds and repairs the indexes of each collection among them.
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
