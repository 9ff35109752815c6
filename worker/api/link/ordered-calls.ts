/**
 * An ordered client's calls at an edge that runs functions itself. They start in their order there, as they
 * do in a voter. The member's replies otherwise pass undecoded, so this finds the ends of forwarded writes.
 */
import type { Bytes } from "../../../shared/base/bytes.ts";
import { CallSequencer } from "../../../shared/peer/link/call-sequencer.ts";
import type { FunctionService } from "../../../shared/peer/services.ts";
import type { CallFrame } from "../../../shared/transport/unary-call.ts";
import type { LinkReplyFrame } from "../../../shared/wire/link.ts";
import { knownFrames } from "./member-failure.ts";

export class OrderedCalls {
  readonly #sequencer: CallSequencer;
  /** The calls that have started, by their ids. Each is told whether it has succeeded. */
  readonly #inFlight = new Map<number, (hasSucceeded: boolean) => void>();

  constructor(functions: FunctionService) {
    const isReadOnly = (name: string): boolean => functions.isReadOnly(name);
    this.#sequencer = new CallSequencer({ isReadOnly, runsFunctions: true });
  }

  /** Calls `route` at the call's turn. Its reply must pass `replied` or `memberReplied`. */
  add(frame: CallFrame, route: (frame: CallFrame) => void): void {
    this.#sequencer.add(
      frame,
      (next) =>
        new Promise((ended) => {
          this.#inFlight.set(next.id, ended);
          route(next);
        }),
    );
  }

  replied(frame: LinkReplyFrame): void {
    if (frame.kind !== "result" && frame.kind !== "error") return;
    this.#inFlight.get(frame.id)?.(frame.kind === "result");
    this.#inFlight.delete(frame.id);
  }

  memberReplied(batch: Bytes): void {
    if (this.#inFlight.size === 0) return;
    for (const frame of knownFrames(batch)) this.replied(frame);
  }
}
