/**
 * KV Connect's `watch`: a stream of consistent states of up to ten keys. Each frame is a `WatchOutput`
 * after its length in four little-endian bytes, and an empty frame is a keepalive.
 *
 * An event only marks the keys as changed. They are read when the client asks for the next frame, so
 * a slow client skips states, as the protocol allows, and nothing piles up. If a watch fails, the
 * stream ends, and clients connect again.
 */
import { create, toBinary } from "@bufbuild/protobuf";
import { ReadStatus, WatchOutputSchema } from "../../../shared/api/gen/denokv/datapath_pb.js";
import { type Bytes, EMPTY, concatBytes } from "../../../shared/base/bytes.ts";
import type { Store } from "../../../shared/sdk/client/store/store.ts";
import type { Exchange } from "../exchange.ts";
import { HttpError } from "../../http/problem.ts";
import { type CarrierParts, carry } from "../watch/watch-carrier.ts";
import { wireEntry } from "./entries.ts";

/** Deno's own limit. */
const KEYS_MAX = 10;

/** Resolves once every key is watched, so that no change after the first frame is missed. */
export async function watchKeys(
  exchange: Exchange,
  store: Store<Bytes>,
  keys: readonly Bytes[],
): Promise<ReadableStream<Uint8Array>> {
  if (keys.length === 0 || keys.length > KEYS_MAX)
    throw new HttpError(400, `a watch has 1 to ${KEYS_MAX} keys`);
  const { config, upstream, grant } = exchange;
  const watch = new KeyWatch(store, keys);
  const common = {
    config,
    upstream,
    grant,
    watch: {},
    encoding: "base64",
    start: undefined,
    timeoutMilliseconds: undefined,
  } as const;
  const opening = keys.map((key) =>
    carry({ ...common, selector: concatBytes(store.scope.prefix, key) }, (parts) =>
      watch.follow(parts),
    ),
  );
  try {
    await Promise.all(opening);
  } catch (error) {
    watch.close();
    throw error;
  }
  return new ReadableStream<Uint8Array>(
    {
      async pull(controller) {
        const frame = await watch.nextFrame();
        if (frame === undefined) controller.close();
        else controller.enqueue(frame);
      },
      cancel: () => watch.close(),
    },
    { highWaterMark: 0 },
  );
}

class KeyWatch {
  readonly #store: Store<Bytes>;
  readonly #keys: readonly Bytes[];
  readonly #feeds: CarrierParts[] = [];
  /** The revision of each key in the last frame, 0 for a missing one. */
  #sent: readonly number[] = [];
  #isChanged = true;
  #isClosed = false;
  #wake: (() => void) | undefined;

  constructor(store: Store<Bytes>, keys: readonly Bytes[]) {
    this.#store = store;
    this.#keys = keys;
  }

  follow(parts: CarrierParts): void {
    const end = (): void => this.close();
    const isFirst = this.#feeds.push(parts) === 1;
    parts.outflow.start({
      tooSlow: end,
      expired: end,
      ...(isFirst && { keepalive: () => this.#wake?.() }),
    });
    if (this.#isClosed) this.close();
    else void this.#drain(parts);
  }

  /** Returns undefined at the end of the stream. */
  async nextFrame(): Promise<Bytes | undefined> {
    if (!this.#isChanged && !this.#isClosed) await new Promise<void>((wake) => (this.#wake = wake));
    if (this.#isClosed) return undefined;
    if (!this.#isChanged) return framed(EMPTY);
    this.#isChanged = false;
    const entries = await this.#store.getMany(this.#keys).catch(() => this.close());
    if (entries === undefined) return undefined;
    const revisions = entries.map((entry) => entry?.modRevision ?? 0);
    if (revisions.every((revision, at) => revision === this.#sent[at])) return framed(EMPTY);
    this.#sent = revisions;
    // Deno shows a key that is marked as unchanged as missing, so every frame has all entries.
    const keys = entries.map((entry) => ({
      changed: true,
      ...(entry && { entry: wireEntry(entry) }),
    }));
    return framed(
      toBinary(WatchOutputSchema, create(WatchOutputSchema, { status: ReadStatus.SUCCESS, keys })),
    );
  }

  close(): undefined {
    this.#isClosed = true;
    for (const { outflow } of this.#feeds.splice(0)) outflow.close();
    this.#wake?.();
  }

  async #drain({ feed }: CarrierParts): Promise<void> {
    for (;;) {
      const message = await feed.next();
      if (message === undefined || message.event === "error") return this.close();
      if (message.event === "ready") continue;
      this.#isChanged = true;
      this.#wake?.();
    }
  }
}

function framed(message: Bytes): Bytes {
  const length = new Uint8Array(4);
  new DataView(length.buffer).setUint32(0, message.length, true);
  return concatBytes(length, message);
}
