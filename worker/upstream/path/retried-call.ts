/**
 * The edge's retry loop around the call path, for callers that don't have one: the HTTP API, service
 * bindings and `openStore`. It is the TypeScript client's loop (`retry-loop.ts`), so a write keeps its
 * idempotency key through all attempts, and the final error accounts for all of them.
 */
import { assert } from "../../../shared/base/assert.ts";
import { callWithRetries } from "../../../shared/transport/retry-loop.ts";
import type { Attempt, SendOptions } from "../../../shared/transport/retry-loop.ts";
import type { LinkRequest, LinkResponse } from "../../../shared/wire/link.ts";
import { routeCall } from "./call-path.ts";
import type { CallRoute } from "./call-route.ts";
import { timeLeft, type Call, type Responded } from "./call.ts";
import { UnaryTransport } from "./unary-transport.ts";

/** Calls until an attempt succeeds, fails for good, or the deadline passes. The request must be authorized. */
export async function callRetrying(
  route: CallRoute,
  request: LinkRequest,
  options: SendOptions,
  clusterId: bigint | undefined,
): Promise<Responded> {
  assert(route.entry.retriedBy === "edge", "only one layer retries a call");
  const { client, members } = route;
  const { once: attemptAtMember, beforeWait } = client.attempter();
  const isHurried = options.timeoutMilliseconds === undefined && request.method !== "run";
  const firstRoundMilliseconds = isHurried ? route.firstRoundMilliseconds : Infinity;
  /** The first round begins after the wait for admission. */
  let firstRoundEnd: number | undefined;
  let responded: Responded | undefined;

  const once: Attempt = async (attempts, bounds, number) => {
    firstRoundEnd ??= route.config.platform.now() + firstRoundMilliseconds;
    const { deadline, signal, requireLeader, traceparent } = bounds;
    // An idempotency key needs a member's welcome. Other writes get that on their way to the member.
    if (route.runsFunction(request) && attempts.identity(signal) === undefined) {
      const timeoutMilliseconds = timeLeft({ deadline, route });
      await client.call({ method: "status" }, { signal, timeoutMilliseconds });
    }
    const identity = attempts.identity(signal);
    // The round's last member gets all the time that is left.
    const turnEnd = number < members.count ? Math.min(deadline, firstRoundEnd) : deadline;
    const turn = { ...bounds, deadline: turnEnd };
    const outcome = await routeCall({
      frame: { ...FRAME, request, identity, requireLeader, traceparent },
      deadline,
      route,
      transport: new EdgeTransport(() => attemptAtMember(attempts, turn, number)),
      clusterId,
      signal,
      isRetry: number > 1,
    });
    assert(outcome.kind === "responded", "the edge's own transport decodes every response");
    responded = outcome;
    return outcome.response;
  };

  const { admission, tenant: flow } = route;
  const plan = { caller: client, round: members.count, once, beforeWait, admission, flow };
  await callWithRetries(request, options, client.options, plan);
  assert(responded !== undefined, "the loop returns after an attempt has succeeded");
  return responded;
}

/** The client numbers the frames that it sends, and takes their timeouts from the deadline. */
const FRAME = { kind: "call", id: 0, timeoutMilliseconds: 0 } as const;

class EdgeTransport extends UnaryTransport {
  readonly #attemptAtMember: () => Promise<LinkResponse>;

  constructor(attemptAtMember: () => Promise<LinkResponse>) {
    super();
    this.#attemptAtMember = attemptAtMember;
  }

  async callMember({ route }: Call): Promise<Responded> {
    route.seekNearestVoter();
    return { kind: "responded", response: await this.#attemptAtMember() };
  }
}
