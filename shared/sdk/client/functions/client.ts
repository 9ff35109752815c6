/** The caller's side of functions: a typed object whose methods are calls on the link. */
import { checkOptions, invalid, isImplicitMethod, refuse } from "../../../api/arguments.ts";
import type { CallOptions } from "../../../transport/caller.ts";
import type { AnyStore } from "../coordination/session.ts";
import type { Store } from "../store/store.ts";
import { json } from "../data/values.ts";
import type { FunctionDefinition, FunctionTx } from "./definitions.ts";
import { encodeArguments } from "./encode-arguments.ts";
import type { Functions } from "./functions.ts";
import type { JsonArguments, JsonForm, SurvivesJson } from "./json-form.ts";
import { decodeOutcome } from "./outcome.ts";

/** Whether a call has the types that its function declares, or those that JSON leaves of them. */
type Typing = "declared" | "json";

/**
 * A call whose declared types JSON changes still compiles, because released programs have such calls. Its type has
 * no name, so that a program that exports the method can still emit its declarations.
 */
type Call<Args extends unknown[], Result, Types extends Typing> = Types extends "json"
  ? (...args: JsonArguments<Args>) => Promise<JsonForm<Result>>
  : SurvivesJson<Result> | SurvivesJson<Args[number]> extends true
    ? (...args: Args) => Promise<Result>
    : {
        /**
         * @deprecated JSON changes this call's result or an argument: a `Date` arrives as a string. Use
         *   `functionsOf<typeof functions, "json">` for the true types, or pass only plain data.
         */
        // oxlint-disable-next-line typescript/prefer-function-type -- only a call signature can be deprecated
        (...args: Args): Promise<Result>;
      };

/** A function as its callers see it; `never` for a job or a schedule. */
type CallOf<Defined> = Defined extends (tx: FunctionTx, ...args: infer Args) => infer Result
  ? (...args: Args) => Promise<Awaited<Result>>
  : Defined extends FunctionDefinition<infer Args, infer Result>
    ? (...args: Args) => Promise<Awaited<Result>>
    : never;

/** `Call` stays unresolved in generic code, so `CallOf`, which selects the methods' names, must not use it. */
type Typed<Method, Types extends Typing> = Method extends (
  ...args: infer Args
) => Promise<infer Result>
  ? Call<Args, Result, Types>
  : never;

/** The functions of a declaration, as `functionsOf` returns them. */
export type FunctionClient<
  Declared extends Pick<Functions, "definitions">,
  Types extends Typing = "declared",
> = {
  readonly [
    Name in keyof Declared["definitions"] as CallOf<Declared["definitions"][Name]> extends never
      ? never
      : Name
  ]: Typed<CallOf<Declared["definitions"][Name]>, Types>;
};

/** What a method of `functionsOf` calls. */
interface Target {
  readonly store: Store<unknown>;
  readonly name: string;
}

const targets = /* @__PURE__ */ new WeakMap<object, Target>();

/**
 * Returns the store's functions as methods. Each call is one round trip, and commits once even if
 * it is retried. Arguments and results are JSON. The view's namespace and codec don't apply.
 * With `"json"` as the second type argument, a result has the type in which it arrives: a `Date` is a string.
 *
 * @example
 * ```ts
 * import type { functions } from "./functions.ts";
 *
 * await functionsOf<typeof functions>(store).transfer("ada", "grace", 10);
 * ```
 * @throws {FunctionError} From a call, if the function has thrown. It has then written nothing.
 */
export function functionsOf<
  Declared extends Pick<Functions, "definitions">,
  Types extends Typing = "declared",
>(anyStore: AnyStore, options: CallOptions = {}): FunctionClient<Declared, Types> {
  if (typeof Object(anyStore).as !== "function") refuse("a store", "a Store", anyStore);
  checkOptions(options, []);
  const store = anyStore.as(json()).withDefaults(options);
  const call = async (name: string, args: unknown[]): Promise<unknown> => {
    // The transport changes with `signIn`.
    const { client, core } = store.scope;
    const request = { method: "run", name, args: encodeArguments(args) } as const;
    const { header, outcome } = await client.call(request, store.defaults);
    core.session.saw(header.revision);
    return decodeOutcome(outcome);
  };
  const get = (object: object, name: string | symbol): unknown => {
    if (typeof name !== "string" || isImplicitMethod(name)) return Reflect.get(object, name);
    const method = (...args: unknown[]): Promise<unknown> => call(name, args);
    targets.set(method, { store, name });
    return method;
  };
  return new Proxy({}, { get }) as FunctionClient<Declared, Types>;
}

export function targetOf(method: unknown): Target {
  const target = targets.get(method as object);
  if (target !== undefined) return target;
  throw invalid(
    "a live function takes a method of functionsOf and its arguments: (api.board, id), not api.board(id)",
  );
}
