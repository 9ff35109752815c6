/**
 * The accepting end of a message link that another member dialled. It receives that member's
 * frames. If this side has no link of its own, it also sends its messages, calls and snapshots over
 * this one.
 */
import type { Bytes } from "../../base/bytes.ts";
import type { Schedule } from "../../base/time/timers.ts";
import type { Message, SnapshotMark } from "../../raft/types.ts";
import type { PeerCall, PeerReply } from "../../wire/peer-call.ts";
import type { PeerFrame } from "../../wire/peer-codec.ts";
import { messageBatches } from "../../wire/raft-codec.ts";
import type { PeerInbox } from "../host.ts";
import type { FrameLink } from "./frame-link.ts";
import { LinkIntake } from "./link-intake.ts";
import { SnapshotSender } from "./snapshot-sender.ts";
import { WaitingCalls } from "./waiting-calls.ts";

export interface InboundLinkOptions {
  /** The member that dialled. */
  readonly from: string;
  readonly inbox: () => PeerInbox;
  readonly schedule: Schedule;
}

export class InboundLink<Link extends FrameLink> {
  readonly link: Link;
  readonly #from: string;
  readonly #calls: WaitingCalls;
  readonly #intake: LinkIntake;
  /** The outgoing snapshot, until the receiver has responded to it. */
  #sender: SnapshotSender | undefined;

  constructor(link: Link, { from, inbox, schedule }: InboundLinkOptions) {
    this.link = link;
    this.#from = from;
    this.#calls = new WaitingCalls(schedule);
    this.#intake = new LinkIntake(link, from, inbox);
  }

  /** Returns false if the frame is unexpected or exceeds a limit. */
  receive(frame: PeerFrame): boolean {
    if (frame.kind === "reply") {
      this.#calls.receive(frame);
      return true;
    }
    if (this.#sender?.receive(frame) === true) {
      if (this.#sender.isAnswered) this.#sender = undefined;
      return true;
    }
    return this.#intake.receive(frame);
  }

  send(messages: readonly Message[]): void {
    for (const batch of messageBatches(messages)) {
      this.link.send({ kind: "messages", messages: batch });
    }
  }

  call(call: PeerCall, timeoutMilliseconds: number): Promise<PeerReply> {
    return this.#calls.call(this.link, call, timeoutMilliseconds);
  }

  async sendSnapshot(mark: SnapshotMark, chunks: AsyncIterable<Bytes>): Promise<void> {
    if (this.#sender !== undefined) {
      throw new Error(`another snapshot to ${this.#from} is still in flight`);
    }
    const sender = new SnapshotSender(this.link, mark, chunks);
    this.#sender = sender;
    await sender.done;
  }

  closed(reason: string): void {
    this.#calls.rejectAll("the connection was lost");
    this.#sender?.fail(new Error(`the connection ended: ${reason}`));
    this.#intake.closed(reason);
  }
}
