/** Connects another release's client to a simulated cluster. */
import { expect } from "vitest";
import type { Store, connect } from "../../../shared/sdk/client/index.ts";
import { endpointsOf } from "../../../shared/transport/endpoints.ts";

export function connectBeside(
  store: Store<string>,
  code: { readonly connect: typeof connect },
): Store<string> {
  const { endpoints, platform } = store.scope.core.dialer ?? expect.fail("it has no network");
  const names = endpointsOf(endpoints.ring).map(({ name }) => name.replace(/\/link$/, ""));
  return code.connect({ endpoints: names, platform });
}
