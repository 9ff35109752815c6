/**
 * A link over POST: one batch of requests, and one response once all are complete. Each exchange is
 * its own session, which starts with a hello and has no server push.
 */
import type { Bytes } from "../../base/bytes.ts";
import { CLOSE_PROTOCOL_ERROR } from "../../wire/close-codes.ts";
import { WireError } from "../../wire/cbor.ts";
import { encodeCallFrame, joinFrames } from "../../wire/link-codec.ts";
import { firstFrameIn } from "./batch-parts.ts";
import { serveLink } from "./link-service.ts";
import type { LinkOptions, LinkSession } from "./link-service.ts";
import type { Services } from "../services.ts";

export interface LinkExchange {
  /**
   * The response's batches, in order. Rejects with `WireError` if the request violates the
   * protocol.
   */
  readonly response: Promise<readonly Bytes[]>;
  /** Cancels the calls, because the client has disconnected. */
  cancel(): void;
}

/** The hello of a batch was refused. `batches` are the response that says why. */
export class HelloRefusedError extends Error {
  override readonly name = "HelloRefusedError";
  readonly batches: readonly Bytes[];

  constructor(batches: readonly Bytes[]) {
    super("the hello was refused");
    this.batches = batches;
  }
}

/**
 * Authenticates a large batch by its start, so that the rest of a refused one needn't be buffered.
 * Throws `WireError` or `HelloRefusedError`.
 */
export function screenBatch(
  services: Services,
  start: Bytes,
  options: Omit<LinkOptions, "push">,
): void {
  const hello = firstFrameIn(start);
  if (hello?.kind !== "hello") throw new WireError("a link begins with hello");
  const batches: Bytes[] = [];
  const ignore = (): void => undefined;
  const port = { send: (batch: Bytes) => batches.push(batch) > 0, close: ignore, defer: ignore };
  const session = serveLink(services, port, { ...options, push: false });
  session.receive(joinFrames([encodeCallFrame(hello)]));
  session.closed();
  if (!session.greeted) throw new HelloRefusedError(batches);
}

export function exchangeLink(
  services: Services,
  request: Bytes,
  options: Omit<LinkOptions, "push"> & { defer(callback: () => void): void },
): LinkExchange {
  const batches: Bytes[] = [];
  let session: LinkSession | undefined;
  const response = new Promise<readonly Bytes[]>((resolve, reject) => {
    session = serveLink(
      services,
      {
        send(batch) {
          batches.push(batch);
          if (session?.open === true && session.callsInFlight === 0) resolve(batches);
          return true;
        },
        close(code, reason) {
          if (code === CLOSE_PROTOCOL_ERROR) reject(new WireError(reason));
          else resolve(batches);
        },
        defer: (callback) => options.defer(callback),
      },
      { ...options, push: false },
    );
    session.receive(request);
    options.defer(() => {
      if (session?.open === true && session.callsInFlight === 0 && batches.length === 0) {
        reject(new WireError("a link begins with hello"));
      }
    });
  });
  return { response, cancel: () => session?.closed() };
}
