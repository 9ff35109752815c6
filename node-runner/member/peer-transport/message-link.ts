/**
 * The outgoing connection to one member, for Raft messages and small RPCs. It redials for as long
 * as the member is in the cluster. Messages are batched into one frame after the current callback.
 * Without a connection, or under backpressure, they are dropped and Raft is told, since it
 * retransmits what still matters.
 *
 * A member that can't dial back, or never does (in a Durable Object), also sends its own messages
 * on this connection.
 */
import { LIMITS } from "../../../shared/base/limits.ts";
import { doubledDelay, withJitter } from "../../../shared/base/time/backoff.ts";
import type { PeerInbox } from "../../../shared/peer/host.ts";
import { CLOSE } from "../../../shared/peer/member-links/frame-link.ts";
import { LinkIntake } from "../../../shared/peer/member-links/link-intake.ts";
import { WaitingCalls } from "../../../shared/peer/member-links/waiting-calls.ts";
import type { Message } from "../../../shared/raft/types.ts";
import type { PeerCall, PeerReply } from "../../../shared/wire/peer-call.ts";
import type { PeerFrame } from "../../../shared/wire/peer-codec.ts";
import { messageBatches } from "../../../shared/wire/raft-codec.ts";
import { dial } from "./dialler.ts";
import type { DialOptions } from "./dialler.ts";
import { after } from "../../system/after.ts";
import type { FrameSocket } from "./frame-socket.ts";

/**
 * The reconnection backoff. It doubles from the first value to the second, and jitter shortens it
 * by up to half.
 */
const PEER_REDIAL_MILLISECONDS = 50;
const PEER_REDIAL_MILLISECONDS_MAX = 250;

export interface MessageLinkOptions extends Pick<
  DialOptions,
  "identity" | "to" | "tls" | "traffic"
> {
  readonly urls: readonly string[];
  /** Reports messages dropped for lack of a connection, or under backpressure. */
  readonly onUnsent: (messages: readonly Message[]) => void;
  readonly inbox: () => PeerInbox;
  readonly onUp: () => void;
  readonly onDown: (code: number, reason: string) => void;
}

export class MessageLink {
  readonly #options: MessageLinkOptions;
  readonly #calls = new WaitingCalls(after);
  #urls: readonly string[];
  #url = "";
  #attempts = 0;
  #isUp = false;
  /** When `#isUp` last changed. */
  #since = performance.now();
  #link: FrameSocket | undefined;
  #intake: LinkIntake | undefined;
  #version: number | undefined;
  #giveUp: (() => void) | undefined;
  #redial: NodeJS.Timeout | undefined;
  #closed = false;
  #waiting: Message[] = [];

  constructor(options: MessageLinkOptions) {
    this.#options = options;
    this.#urls = options.urls;
    this.#dial();
  }

  /** Sets the URLs for the next connection attempt. */
  setUrls(urls: readonly string[]): void {
    this.#urls = urls;
  }

  /** The URL that was dialled last; while connected, the one that works. */
  get url(): string {
    return this.#url;
  }

  get lastReceived(): number | undefined {
    return this.#link?.lastReceived;
  }

  /** How long the connection has been up; 0 while it is down. */
  get upMilliseconds(): number {
    return this.#isUp ? performance.now() - this.#since : 0;
  }

  /** How long the connection has been down; 0 while it is up. */
  get downMilliseconds(): number {
    return this.#isUp ? 0 : performance.now() - this.#since;
  }

  get roundTripMilliseconds(): number | undefined {
    return this.#link?.roundTripMilliseconds;
  }

  /** The connection's protocol version; undefined while it is down. */
  get version(): number | undefined {
    return this.#version;
  }

  send(messages: readonly Message[]): void {
    if (messages.length === 0) return;
    if (this.#waiting.length === 0) queueMicrotask(() => this.#flush());
    this.#waiting.push(...messages);
  }

  call(call: PeerCall, timeoutMilliseconds: number): Promise<PeerReply> {
    const link = this.#link;
    if (link === undefined) return Promise.reject(new Error("the member is not connected"));
    return this.#calls.call(link, call, timeoutMilliseconds);
  }

  close(): void {
    this.#closed = true;
    clearTimeout(this.#redial);
    this.#giveUp?.();
    this.#calls.rejectAll("the link was closed");
  }

  #setUp(isUp: boolean): void {
    if (this.#isUp !== isUp) this.#since = performance.now();
    this.#isUp = isUp;
  }

  #flush(): void {
    const messages = this.#waiting;
    this.#waiting = [];
    const link = this.#link;
    if (this.#closed) return;
    if (link === undefined || link.bufferedBytes > LIMITS.peerSendBufferBytesMax) {
      return this.#options.onUnsent(messages);
    }
    for (const batch of messageBatches(messages)) link.send({ kind: "messages", messages: batch });
  }

  #dial(): void {
    const url = this.#urls[this.#attempts % Math.max(this.#urls.length, 1)] ?? "";
    this.#url = url;
    this.#attempts += 1;
    this.#giveUp = dial({
      ...this.#options,
      url,
      purpose: "messages",
      onReady: (link, version) => {
        this.#link = link;
        this.#setUp(true);
        this.#intake = new LinkIntake(link, this.#options.to.toString(), this.#options.inbox);
        this.#version = version;
        this.#attempts = 0;
        this.#options.onUp();
      },
      onFrame: (frame) => this.#receive(frame),
      onClose: (code, reason) => this.#down(code, reason),
    });
  }

  #down(code: number, reason: string): void {
    if (this.#isUp) this.#options.traffic?.lost(String(this.#options.to));
    this.#link = undefined;
    this.#setUp(false);
    this.#version = undefined;
    this.#intake?.closed(reason);
    this.#calls.rejectAll("the connection was lost");
    if (this.#closed) return;
    this.#options.onDown(code, reason);
    const pause = doubledDelay(this.#attempts, {
      first: PEER_REDIAL_MILLISECONDS,
      max: PEER_REDIAL_MILLISECONDS_MAX,
    });
    this.#redial = setTimeout(() => this.#dial(), withJitter(pause, Math.random()));
    this.#redial.unref();
  }

  #receive(frame: PeerFrame): void {
    if (frame.kind === "reply") return this.#calls.receive(frame);
    if (this.#intake?.receive(frame) !== true) {
      this.#link?.close(CLOSE.protocol, `a ${frame.kind} frame on an outgoing link`);
    }
  }
}
