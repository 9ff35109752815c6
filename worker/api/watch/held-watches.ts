/**
 * Wraps a caller so that watch events count against their reader's memory budget, from arrival
 * until they are read.
 */
import type {
  CallOptions,
  Caller,
  WatchHandle,
  WatchListener,
} from "../../../shared/transport/caller.ts";
import type { ClientPlatform } from "../../../shared/transport/platform.ts";
import type { WatchEvent } from "../../../shared/sdk/client/store/watch.ts";
import type { Bytes } from "../../../shared/base/bytes.ts";
import type {
  LinkResponseOf,
  WatchedEvent,
  LinkMethod,
  LinkRequestOf,
  WatchCreate,
} from "../../../shared/wire/link.ts";
import type { Reader } from "../../http/slow-readers.ts";

/** An event's overhead in objects. */
const EVENT_BYTES = 256;

export class HeldWatches implements Caller {
  readonly platform: ClientPlatform;
  readonly #caller: Caller;
  readonly #reader: Reader;

  constructor(caller: Caller & { readonly platform: ClientPlatform }, reader: Reader) {
    this.platform = caller.platform;
    this.#caller = caller;
    this.#reader = reader;
  }

  call<Method extends LinkMethod>(
    request: LinkRequestOf<Method>,
    options?: CallOptions,
  ): Promise<LinkResponseOf<Method>> {
    return this.#caller.call(request, options);
  }

  watch(create: WatchCreate, listener: WatchListener): Promise<WatchHandle> {
    return this.#caller.watch(create, {
      ...listener,
      response: (response) => {
        this.#reader.hold(totalBytes(response.events));
        // If that has exceeded the budget, the reader was ended and gets nothing more.
        if (!this.#reader.isOver) listener.response(response);
      },
    });
  }

  discarded(events: readonly WatchedEvent[]): void {
    this.#reader.took(totalBytes(events));
  }

  close(): void {
    this.#caller.close();
  }
}

function totalBytes(events: readonly WatchedEvent[]): number {
  return events.reduce((sum, event) => sum + arrivedBytes(event), 0);
}

function arrivedBytes({ kv, previous }: WatchedEvent): number {
  const before = previous === undefined ? 0 : previous.key.length + previous.value.length;
  return kv.key.length + kv.value.length + before + EVENT_BYTES;
}

/** Returns the same event's size when its reader takes it. */
export function takenBytes({ entry, previous }: WatchEvent<Bytes>): number {
  const before = previous === undefined ? 0 : previous.keyBytes.length + previous.bytes.length;
  return entry.keyBytes.length + entry.bytes.length + before + EVENT_BYTES;
}
