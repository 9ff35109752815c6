/**
 * The tracing interface, independent of any library. A trace propagates as W3C's `traceparent`,
 * from the client's request through the listeners to the services.
 */
import type { CallContext } from "../../../shared/peer/services.ts";

export type Attributes = Readonly<Record<string, string | number | boolean>>;

/** A span. In an unsampled trace it records nothing, but still propagates that decision. */
export interface Span {
  /** The parent for child spans. */
  readonly traceparent: string;
  readonly note: (step: string) => void;
  /** `failure` is an error that is the member's fault, or has an unknown cause. */
  end(outcome?: { readonly attributes?: Attributes; readonly failure?: string }): void;
}

export interface SpanStart {
  readonly name: string;
  /** Marks the server span of a client's request. */
  readonly isServer?: boolean;
  readonly parent: string | undefined;
  /** Called only if the trace is sampled. */
  readonly attributes: () => Attributes;
}

export interface Tracer {
  begin(start: SpanStart): Span;
  /** Flushes the remaining spans. */
  stop(): Promise<void>;
}

/** The same call, within a span. */
export class TracedCall implements Required<CallContext> {
  readonly #call: CallContext;
  readonly traceparent: string;
  readonly note: (step: string) => void;

  constructor(call: CallContext, { traceparent, note }: Span) {
    this.#call = call;
    this.traceparent = traceparent;
    this.note = note;
  }

  get caller(): CallContext["caller"] {
    return this.#call.caller;
  }

  get from(): string | undefined {
    return this.#call.from;
  }

  get origin(): CallContext["origin"] {
    return this.#call.origin;
  }

  get connection(): CallContext["connection"] {
    return this.#call.connection;
  }

  get carrier(): CallContext["carrier"] {
    return this.#call.carrier;
  }

  get timeoutMilliseconds(): number | undefined {
    return this.#call.timeoutMilliseconds;
  }

  get requireLeader(): boolean {
    return this.#call.requireLeader;
  }

  get identity(): CallContext["identity"] {
    return this.#call.identity;
  }

  get hasWindow(): boolean | undefined {
    return this.#call.hasWindow;
  }

  get hasReserve(): boolean | undefined {
    return this.#call.hasReserve;
  }

  get isLocalFunction(): boolean | undefined {
    return this.#call.isLocalFunction;
  }

  delayedBy(check: Promise<void>): void {
    this.#call.delayedBy?.(check);
  }

  onCancel(callback: () => void): void {
    this.#call.onCancel(callback);
  }
}
