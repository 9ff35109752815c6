/**
 * One declaration in one history of one store. Runs are shared only within a scope.
 *
 * It also names the shared parts that functions hand over to, so that a subscription can ask for the part
 * alone. A name is a random handle of the part's function, followed by its arguments. No other scope knows
 * the handle, so after a deploy or an eviction the whole function runs, with its current check.
 */
import { concatBytes, toBinaryString, utf8 } from "../../base/bytes.ts";
import type { Bytes } from "../../base/bytes.ts";
import type { LinkRequestOf } from "../../wire/link.ts";
import { isRestricted } from "../call.ts";
import type { SharedPart } from "../call.ts";

const HANDLE_BYTES = 20;
/** The parts of further functions are shared too, but each viewer's check runs with them. */
const FUNCTIONS_MAX = 100;

export interface NamedPart extends SharedPart {
  readonly name: Bytes;
}

/** One stage of a live run. */
export interface SharedStage {
  readonly liveAt: number;
  readonly stage: "whole" | "part";
  /** The function's arguments, or the part's name. */
  readonly input: Bytes;
}

let scopes = 0;

export class ShareScope {
  /** Unique in the isolate. */
  readonly #id = (scopes += 1);
  readonly #seen = new WeakSet<SharedPart["run"]>();
  readonly #handles = new WeakMap<SharedPart["run"], string>();
  readonly #functions = new Map<string, SharedPart["run"]>();

  /** This alone decides who may share a run: its key has all that the run sees, except `tx.caller`. */
  keyOf(request: LinkRequestOf<"run">, what: SharedStage, credentials?: unknown): string {
    const who = [this.#id, credentials, isRestricted(request)];
    const prefix = JSON.stringify([...who, request.name, what.liveAt, what.stage]);
    return prefix + toBinaryString(what.input);
  }

  /**
   * Returns undefined for a function that it sees for the first time. That may be a closure of one run,
   * which no other viewer can share, and which would keep that run in memory.
   */
  nameOf({ run, args }: SharedPart): Bytes | undefined {
    if (!this.#seen.has(run)) {
      this.#seen.add(run);
      return undefined;
    }
    const handle = this.#handles.get(run) ?? randomText() + randomText();
    this.#handles.set(run, handle);
    if (this.#functions.size < FUNCTIONS_MAX) this.#functions.set(handle, run);
    return concatBytes(utf8(handle), args);
  }

  partNamed(name: Bytes): NamedPart | undefined {
    const run = this.#functions.get(toBinaryString(name.subarray(0, HANDLE_BYTES)));
    return run && { name, run, args: name.subarray(HANDLE_BYTES) };
  }
}

function randomText(): string {
  const length = HANDLE_BYTES / 2;
  return Math.random().toString(36).slice(2).padEnd(length, "0").slice(0, length);
}
