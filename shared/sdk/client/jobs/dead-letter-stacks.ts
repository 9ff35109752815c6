/**
 * The stacks of dead letters are optional. They are stored outside `dead/`, where a role that reads, retries
 * or creates dead letters may have no permission. **No call fails because a stack's key is denied.**
 */
import { RpcError } from "../../../api/errors.ts";
import { textOf } from "../../../base/bytes.ts";
import type { CallOptions } from "../../../transport/caller.ts";
import type { Store } from "../store/store.ts";
import { isJobKey, stackKey } from "./job-layout.ts";

/** Returns the result of a call that uses a stack's key, or that of `withoutStack` if the call is denied. */
export async function unlessStackDenied<Result>(
  withStack: Promise<Result>,
  withoutStack: () => Result | Promise<Result>,
): Promise<Result> {
  try {
    return await withStack;
  } catch (error) {
    if (!(error instanceof RpcError && error.status === "permissionDenied")) throw error;
    return withoutStack();
  }
}

/**
 * Returns the stacks of the dead letters among `entries`, by each letter's key. A caller whose
 * permissions cover only `dead/` gets none.
 */
export async function readStacks<Value>(
  keys: Store<Value>,
  entries: readonly { readonly key: string }[],
  options: CallOptions = {},
): Promise<ReadonlyMap<string, string>> {
  const letters = entries.map(({ key }) => key).filter(isJobKey);
  const stacks = new Map<string, string>();
  if (letters.length === 0) return stacks;
  const found = await unlessStackDenied(keys.getMany(letters.map(stackKey), options), () => []);
  for (const [position, letter] of letters.entries()) {
    const stack = found[position];
    if (stack !== undefined) stacks.set(letter, textOf(stack.bytes));
  }
  return stacks;
}
