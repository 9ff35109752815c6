/**
 * `quorate/unstorage`: a driver for unstorage, and so for Nuxt and Nitro. `unstorage-items.ts`
 * describes its keys.
 */
import { textOf } from "../../base/bytes.ts";
import { bytesFrom, invalid } from "../../api/arguments.ts";
import { pause } from "../../base/time/timers.ts";
import { isClosed } from "../../transport/caller.ts";
import type { Fetcher } from "../../transport/fetcher.ts";
import { CompactedError, RpcError, connect } from "../client/index.ts";
import type { Bytes, ConnectOptions, Entry, Store, Watch } from "../client/index.ts";
import { ownRequest } from "../client/store/own-request.ts";
import { isItemName, itemsAt } from "./unstorage-items.ts";

/** The delay before a denied watch is retried. */
const RETRY_MILLISECONDS = 1000;

/** Options of the driver: a `store`, or the options of `connect`. */
export interface QuorateDriverOptions extends Omit<ConnectOptions, "store"> {
  /** An existing client. With a store's name or without it, the driver connects with the other options. */
  readonly store?: Store<string> | string | undefined;
  /**
   * The name of a service binding to the store, for Nitro's configuration, which can't hold a `fetcher`.
   * The default `token` is then the Worker's `QUORATE_SECRET`.
   */
  readonly binding?: string | undefined;
  /** Nitro passes the driver's own name along with its options. It has no effect. */
  readonly driver?: string | undefined;
  /**
   * The prefix of all keys; "unstorage:" by default. A ":" is added unless it ends with ":" or "/".
   */
  readonly base?: string | undefined;
  /** The default TTL of items in seconds. 0 means that they don't expire. */
  readonly ttl?: number | undefined;
}

interface ItemOptions {
  readonly ttl?: number | undefined;
}

/** The driver interface of unstorage. */
export interface QuorateDriver {
  readonly name: string;
  readonly flags: { readonly ttl: boolean };
  readonly options: QuorateDriverOptions;
  getInstance(): Store<string>;
  hasItem(key: string): Promise<boolean>;
  getItem(key: string): Promise<string | null>;
  getItems(
    items: readonly { readonly key: string }[],
  ): Promise<{ key: string; value: string | null }[]>;
  getItemRaw(key: string): Promise<Uint8Array | null>;
  setItem(key: string, value: string, options?: ItemOptions): Promise<void>;
  setItemRaw(key: string, value: unknown, options?: ItemOptions): Promise<void>;
  removeItem(key: string): Promise<void>;
  getKeys(base?: string): Promise<string[]>;
  clear(base?: string): Promise<void>;
  watch(onChange: (event: "update" | "remove", key: string) => void): Promise<() => void>;
  /**
   * Moves the items that releases before 0.1.2 stored without a separator after the base, so that `clear`
   * deletes them. Call it only if no other program's keys begin with the base. Returns their number.
   */
  migrate(): Promise<number>;
  dispose(): void;
}

/**
 * Creates the driver, which connects on first use. `storage.watch` reports the changes of all
 * processes.
 *
 * @example
 * ```ts
 * const storage = createStorage({ driver: quorate({ edge: "https://store.example", token }) });
 * await storage.setItem("sessions:ada", { cart: [] }, { ttl: 3600 });
 * ```
 */
export default function quorate(options: QuorateDriverOptions): QuorateDriver {
  const { store, base = "unstorage:", ttl, binding, driver: _name, ...given } = options;
  // The driver's own wrapper of the binding changes no request, but the app may have replaced it.
  const share = given.fetcher || given.platform ? undefined : true;
  const how = binding === undefined ? given : { ...throughBinding(binding), share, ...given };
  // In a runtime without WebSocket, each call is a POST, and `watch` needs a `store`.
  const transport = "WebSocket" in globalThis ? undefined : "post";
  const whole = typeof store === "object" ? store : connect({ transport, store, ...how });
  const items = itemsAt(whole, base);
  const read = async (key: string): Promise<Entry<Bytes> | undefined> =>
    (await items.read([key]))[0];
  const textIn = (entry: Entry<Bytes> | undefined): string | null =>
    entry ? textOf(entry.bytes) : null;
  const write = async (key: string, value: unknown, item?: ItemOptions): Promise<void> => {
    const seconds = Math.ceil(item?.ttl ?? ttl ?? 0);
    await items.write(key, rawBytes(value), seconds === 0 ? undefined : Math.max(1, seconds));
  };
  return {
    name: "quorate",
    flags: { ttl: true },
    options,
    getInstance: () => whole,
    hasItem: async (key) => (await read(key)) !== undefined,
    getItem: async (key) => textIn(await read(key)),
    getItems: async (wanted) => {
      const entries = await items.read(wanted.map(({ key }) => key));
      return wanted.map(({ key }, position) => ({ key, value: textIn(entries[position]) }));
    },
    getItemRaw: async (key) => {
      const entry = await read(key);
      return entry === undefined ? null : bufferFrom(entry.bytes);
    },
    setItem: write,
    setItemRaw: write,
    removeItem: async (key) => {
      await items.remove(key);
    },
    getKeys: (prefix = "") => items.names(prefix),
    clear: async (prefix = "") => {
      await items.clear(prefix);
    },
    migrate: () => items.migrate(),
    watch: async (onChange) => {
      const request = ownRequest("a watch");
      const ended = new AbortController();
      const { signal } = ended;
      const begin = (): Watch<Bytes> => items.view.watch({ all: true }, { signal });
      let watch = begin();
      try {
        await watch.ready;
      } catch (error) {
        ended.abort();
        throw error;
      }
      void (async () => {
        while (!signal.aborted) {
          try {
            for await (const { type, key } of watch) {
              if (isItemName(key)) onChange(type === "put" ? "update" : "remove", key);
            }
            return;
          } catch (error) {
            // An error of the app's callback must not be swallowed.
            if (!(error instanceof RpcError)) throw error;
            if (isClosed(error)) return;
            // Changes that were compacted in a long outage are skipped. A denied permission may
            // return.
            if (!(error instanceof CompactedError)) await pause(RETRY_MILLISECONDS, signal);
            watch = begin();
          }
        }
      })();
      // Another Worker request's watch ends with that request.
      return () => {
        if (request.isHere()) ended.abort();
      };
    },
    dispose: () => {
      if (typeof store !== "object") whole.close();
    },
  };
}

/** Nitro publishes a Worker's `env` only once a request has arrived, so each call looks it up. */
function throughBinding(binding: string): ConnectOptions {
  const variable = (name: string): unknown => {
    const env = Reflect.get(globalThis, "__env__") as Record<string, unknown> | undefined;
    if (env?.[name] !== undefined) return env[name];
    throw invalid(`Nitro's Cloudflare environment has no ${name}: run \`npx quorate init\``);
  };
  return {
    fetcher: { fetch: (url, init) => (variable(binding) as Fetcher).fetch(url, init) },
    token: () => variable("QUORATE_SECRET") as string,
    transport: "post",
  };
}

/**
 * Returns a Buffer, as the `fs` and Redis drivers do, so that `String(raw)` is the text that was
 * stored. In a runtime without Buffers, it is a Uint8Array that converts to text in the same way.
 */
function bufferFrom(bytes: Bytes): Uint8Array {
  const { Buffer } = globalThis as { Buffer?: { from(buffer: ArrayBuffer): Uint8Array } };
  const copy = new Uint8Array(bytes);
  // Given an array, `Buffer.from` would copy it into a pool that the whole process shares.
  if (Buffer !== undefined) return Buffer.from(copy.buffer);
  return Object.defineProperty(copy, "toString", { value: () => textOf(copy) });
}

/** Converts a raw value to bytes. A string is stored as UTF-8, and anything else is rejected. */
function rawBytes(value: unknown): Bytes {
  if (value instanceof ArrayBuffer) return new Uint8Array(value);
  if (!ArrayBuffer.isView(value)) return bytesFrom(value, "a value");
  return new Uint8Array(value.buffer as ArrayBuffer, value.byteOffset, value.byteLength);
}
