/**
 * `import --kv-namespace`: writes Workers KV's bulk JSON as the binding stores it, with metadata,
 * expirations and values in pieces. Like `copyKv`, it leaves alone what the app has written during a move.
 */
import { assert } from "../../../../shared/base/assert.ts";
import { equalBytes, textOf } from "../../../../shared/base/bytes.ts";
import { messageOf } from "../../../../shared/base/message-of.ts";
import {
  checkMetadata,
  checkValueLength,
  keyName,
} from "../../../../worker/api/workers-kv/kv-arguments.ts";
import { KvFailure, sized } from "../../../../worker/api/workers-kv/kv-storage.ts";
import type { KvStorage, Stored } from "../../../../worker/api/workers-kv/kv-storage.ts";
import { StoreStorage } from "../../../../worker/api/workers-kv/store-storage.ts";
import type { ClusterClient } from "../../../network/client/cluster-client.ts";
import { storeOn } from "../../../network/client/store-of.ts";
import { CommandFailure, EXIT } from "../../command.ts";
import type { KeyGroup } from "./import-deno-kv.ts";
import { readWorkersRecord } from "./import-formats.ts";
import type { Imported, ImportedKey, OnSkipped } from "./import-formats.ts";
import { RecordError } from "./json-records.ts";

/** Keys that are written at once, each in a transaction of its own. */
const BATCH_KEYS_MAX = 64;
const BATCH_BYTES_MAX = 4 * 1024 * 1024;

export const KV_NOTE =
  "Note: the keys get no prefix. For a Workers KV binding with a namespace, pass --kv-namespace.\n";

/** Reads a record, and applies Workers KV's limits, or the binding couldn't read it. Throws `RecordError`. */
export function readKvRecord(text: string, onSkipped: OnSkipped): ImportedKey[] {
  const item = readWorkersRecord(text, onSkipped);
  try {
    keyName("PUT", textOf(item.key));
    checkMetadata(item.metadata);
    checkValueLength(item.value.length);
  } catch (cause) {
    throw new RecordError(messageOf(cause), { cause });
  }
  return [item];
}

export class WorkersKvImporter {
  read = 0;
  written = 0;
  expired = 0;
  readonly #storage: KvStorage;
  readonly #isDryRun: boolean;
  readonly #batch = new Map<string, ImportedKey>();
  #bytes = 0;

  private constructor(storage: KvStorage, isDryRun: boolean) {
    this.#storage = storage;
    this.#isDryRun = isDryRun;
  }

  static async open(
    client: ClusterClient,
    namespace: string,
    isDryRun: boolean,
  ): Promise<WorkersKvImporter> {
    // Only the link carries a TTL.
    const { caller } = await client.link();
    if (caller === undefined) {
      throw new CommandFailure("--kv-namespace can't use a Unix socket: pass --edge, or host:port");
    }
    const store = storeOn({ caller }).namespace(namespace);
    return new WorkersKvImporter(new StoreStorage(store), isDryRun);
  }

  async add(item: Imported | KeyGroup): Promise<void> {
    assert("key" in item, "`readKvRecord` returns only keys");
    const name = textOf(item.key);
    const isFull = this.#batch.size === BATCH_KEYS_MAX || this.#bytes > BATCH_BYTES_MAX;
    // The later of two records with one key must win.
    if (isFull || this.#batch.has(name)) await this.flush();
    this.#batch.set(name, item);
    this.#bytes += item.value.length;
    this.read += 1;
  }

  async flush(): Promise<void> {
    const batch = [...this.#batch];
    this.#batch.clear();
    this.#bytes = 0;
    const live = batch.filter(([, { expiresAt = Infinity }]) => expiresAt > Date.now() / 1000);
    this.expired += batch.length - live.length;
    try {
      const names = live.map(([name]) => name);
      const found = await this.#storage.read(names, {
        metadata: true,
        expiry: true,
        isMoved: true,
      });
      await Promise.all(live.map(([name, item], at) => this.#write(name, item, found[at] ?? {})));
    } catch (error) {
      if (!(error instanceof KvFailure)) throw error;
      throw error.cause ?? new CommandFailure(error.message, EXIT.badInput);
    }
  }

  async #write(name: string, item: ImportedKey, stored: Stored): Promise<void> {
    if (stored.isMoved === true || isSame(item, stored)) return;
    const { metadata, ttl, expiresAt: expiration } = item;
    const write = { metadata, ttl, expiration, role: "copy" } as const;
    if (this.#isDryRun || (await this.#storage.put(name, sized(item.value), write)))
      this.written += 1;
  }
}

/** A key with a TTL is always written, and so is a value in pieces. */
function isSame(item: ImportedKey, { value, metadata, expiresAt }: Stored): boolean {
  if (item.ttl !== undefined || expiresAt !== (item.expiresAt && item.expiresAt * 1000))
    return false;
  return value instanceof Uint8Array && equalBytes(value, item.value) && metadata === item.metadata;
}
