/**
 * The stage that creates a named store before its first write. It never responds. Until a store exists,
 * its calls go to an empty stand-in, which must get no write that adds data.
 */
import { RpcError } from "../../../../shared/api/errors.ts";
import { within } from "../../../../shared/base/time/timers.ts";
import { cancelledError, deadlineError, withOutcome } from "../../../../shared/transport/caller.ts";
import { isCreatingFrame, isFence } from "../../named-stores/creating-writes.ts";
import type { StoreAccess } from "../../named-stores/store-access.ts";
import { DECLINED, timeLeft, type Call, type Declined, type Stage } from "../call.ts";

export const createStore: Stage = (call) => {
  const { store } = call.route.config;
  if (store === undefined || store.isReady) return DECLINED;
  // The stand-in would forget a fence, and the store would then apply the abandoned write. A fence
  // needs no permission, so only a writer's creates the store.
  const creates = isCreatingFrame(call.frame) || (call.route.mayWrite && isFence(call.frame));
  return creates ? create(store, call) : DECLINED;
};

async function create(store: StoreAccess, call: Call): Promise<Declined> {
  const { signal } = call;
  const abandoned = (isAborted: boolean): RpcError =>
    (isAborted ? cancelledError : deadlineError)({ write: false, cause: signal?.reason });
  try {
    await within(store.ensureCreated(), { milliseconds: timeLeft(call), signal }, abandoned);
    return DECLINED;
  } catch (error) {
    // Whether or not the store was created, the write has not been sent.
    throw error instanceof RpcError ? withOutcome(error, "none") : error;
  }
}
