/**
 * A relay for calls: it takes groups from its children, and sends its parent larger ones. It stores
 * nothing, and doesn't decode the calls.
 *
 * Each call still runs at a voter, in an event that began after the call was sent, so the argument of
 * `host/link/unary-link.ts` holds. Equal writes of the link have the same idempotency key, and so are one write.
 * Those of the JSON gateway have none, and are never merged. A relay repeats nothing: a call that is lost
 * fails. So any tree is correct, and so are two instances of one relay.
 */
import { assert } from "../../../shared/base/assert.ts";
import { OWN_CALL } from "../../../shared/peer/services.ts";
import { mergeKeyOf, packOutcomes, unpackCalls } from "../../cluster/call-group.ts";
import type { CallGroup, GroupedCall, GroupPart } from "../../cluster/call-group.ts";
import type { CallOutcome, VoterNews } from "../../cluster/call-group.ts";
import type { RelayPlace, RelayRange } from "../../cluster/relay-tree.ts";
import { GroupResponse } from "../../host/link/group-response.ts";
import { GroupSender, type SenderHost } from "../../upstream/batching/group-sender.ts";
import { RelayCore, type RelayRequest } from "./relay-core.ts";
import { placeRange } from "./relay-placement.ts";
import { isLargeResult, ResultPacer } from "./result-pacer.ts";

/** The parent responds within this time, if only to say that it lives. That frees a connection. */
const RESPONSE_MILLISECONDS = 150;

const BUSY: CallOutcome = { at: "queue", message: "a relay's queue is full", isOverloaded: false };
const DROPPED: CallOutcome = {
  at: "relay",
  message: "a relay has no room for the result",
  isOverloaded: false,
};

export class CallRelay {
  readonly #host: SenderHost;
  readonly #parent: RelayPlace | undefined;
  readonly #results: ResultPacer;
  readonly #sender: GroupSender;
  readonly #core: RelayCore<GroupedCall & RelayRequest, CallOutcome>;
  /** What the groups since the last batch have reported. */
  #load = { origins: 0, callers: 0, width: 0 };
  #news: VoterNews = {};

  /** `parent` is undefined for the top relay. */
  constructor(parent: RelayPlace | undefined, host: SenderHost) {
    this.#host = host;
    this.#parent = parent;
    this.#sender = new GroupSender(host, (news) => {
      this.#news = news;
    });
    this.#results = new ResultPacer(() => host.now(), host.after);
    this.#core = new RelayCore({
      now: () => host.now(),
      after: host.after,
      forward: (calls, settle) => this.#forward(calls, settle),
    });
  }

  serve(group: CallGroup): Promise<GroupPart> {
    if (group.place !== undefined) return this.#place(group.place);
    const calls = unpackCalls(group.calls);
    // An outcome needs no grace period here, since the parent has already waited for slow calls.
    const response = new GroupResponse(calls.length, {
      after: this.#host.after,
      graceMilliseconds: 0,
      news: () => this.#news,
    });
    this.#load.origins += group.origins;
    this.#load.callers += group.callers ?? group.origins;
    this.#load.width = Math.max(this.#load.width, group.width);
    for (const [position, call] of calls.entries()) {
      const request = { ...call, key: mergeKeyOf(call), bytes: call.batch.length };
      const settle = (outcome: CallOutcome): void => {
        // A gateway's write has no idempotency key, so its caller can't ask for the result again.
        if (call.http === "write") response.settle(position, outcome);
        else this.#settle(response, position, outcome);
      };
      if (!this.#core.add(request, settle)) settle(BUSY);
    }
    this.#core.flush();
    return response.first(group.withinMilliseconds);
  }

  #settle(response: GroupResponse, position: number, outcome: CallOutcome): void {
    if (!isLargeResult(outcome)) return response.settle(position, outcome);
    this.#results.awaitTurn({ ...OWN_CALL, connection: response }, outcome).then(
      () => response.settle(position, outcome),
      () => response.settle(position, DROPPED),
    );
  }

  async #place(range: RelayRange): Promise<GroupPart> {
    await placeRange(this.#host, range);
    return { outcomes: packOutcomes([]), hasPlaced: true };
  }

  #forward(
    calls: readonly GroupedCall[],
    settle: (position: number, outcome: CallOutcome) => void,
  ): Promise<void> {
    assert(calls.length > 0, "a batch has a call");
    const head = { ...this.#load, withinMilliseconds: RESPONSE_MILLISECONDS };
    // A full queue leaves in several batches, and each needs the width.
    this.#load = { origins: 0, callers: 0, width: this.#core.isEmpty ? 0 : head.width };
    const target = this.#sender.around(this.#parent);
    return this.#sender.send(target, { calls, head, settle });
  }
}
