/** The built-in functions through which the console reaches the app's declaration. */
import type { Admin } from "../../../sdk/client/functions/admin.ts";
import { functionsOf } from "../../../sdk/client/index.ts";
import type { FunctionClient } from "../../../sdk/client/index.ts";
import type { Store } from "../store.ts";

export { noneIfUndeclared } from "../../../app-health/record-health.ts";

export function adminOf(store: Store): FunctionClient<Admin> {
  return functionsOf<Admin>(store);
}
