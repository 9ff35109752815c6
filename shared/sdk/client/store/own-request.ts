/**
 * The guard of everything that keeps a watch or a timer. In a Worker both die with their request, and
 * nothing reports that. So such an object refuses every other request, instead of seeming alive.
 */
import { RpcError } from "../../../api/errors.ts";
import { markRequest } from "../../../transport/platform.ts";

export interface OwnRequest {
  isHere(): boolean;
  /** Throws `failedPrecondition` in any other Worker request. */
  check(): void;
}

/**
 * Ties `what` to the current Worker request. `instead` names an alternative for the error's advice.
 *
 * @throws {RpcError} `failedPrecondition` while a Worker's module loads, which is in no request.
 */
export function ownRequest(what: string, instead = ""): OwnRequest {
  const fail = (cause?: unknown): never => {
    const text = `in a Worker, ${what} lives only in the request that creates it: create one in each request, or keep it in a Durable Object${instead}`;
    throw new RpcError("failedPrecondition", text, { code: "invalidState", cause });
  };
  try {
    const isHere = markRequest();
    return {
      isHere,
      check: () => {
        if (!isHere()) fail();
      },
    };
  } catch (cause) {
    return fail(cause);
  }
}
