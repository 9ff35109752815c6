/**
 * Declares the platform globals that shared code may use. `shared/tsconfig.json` loads no
 * platform's types, so each global is declared here with its reason. All exist in Node, workerd and
 * browsers.
 */

/** ECMAScript has no UTF-8 codec. */
declare class TextEncoder {
  encode(text?: string): Uint8Array<ArrayBuffer>;
  encodeInto(text: string, target: Uint8Array): { read: number; written: number };
}
declare class TextDecoder {
  constructor(label?: string, options?: { fatal?: boolean; ignoreBOM?: boolean });
  decode(bytes?: Uint8Array): string;
}

/** Cursors of listings use base64, which ECMAScript doesn't offer in every runtime yet. */
declare function btoa(binary: string): string;
declare function atob(text: string): string;

/** Callers of the client and the services cancel a request with a signal. */
interface AbortSignal {
  readonly aborted: boolean;
  readonly reason: unknown;
  addEventListener(type: "abort", listener: () => void, options?: { once?: boolean }): void;
  removeEventListener(type: "abort", listener: () => void): void;
  throwIfAborted(): void;
}
declare class AbortController {
  readonly signal: AbortSignal;
  abort(reason?: unknown): void;
}

/**
 * Only the client uses timers, for deadlines and lease renewals. A member gets its time from its
 * host.
 */
declare function setTimeout(callback: () => void, milliseconds?: number): object | number;
declare function clearTimeout(timer: object | number | undefined): void;
declare const performance: { now(): number };

/** The client sends a batch in a microtask, after the running code has made its calls. */
declare function queueMicrotask(callback: () => void): void;

/** A job worker logs failed jobs here unless the app passes `onError`, and a collection warns here. */
declare const console: { error(...what: unknown[]): void; warn(...what: unknown[]): void };
