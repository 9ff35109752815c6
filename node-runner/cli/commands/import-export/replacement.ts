/** The steps that `import --replace` adds to an import. It deletes nothing until the whole input is checked. */
import { RpcError } from "../../../../shared/api/errors.ts";
import { textOf } from "../../../../shared/base/bytes.ts";
import type { Bytes } from "../../../../shared/base/bytes.ts";
import { CATALOG, parseCatalog } from "../../../../shared/sdk/client/collections/layout.ts";
import { key as keyIs, put } from "../../../../shared/sdk/client/data/operations.ts";
import type { ClusterClient } from "../../../network/client/cluster-client.ts";
import { storeOf } from "../../../network/client/store-of.ts";
import { CommandFailure, EXIT } from "../../command.ts";
import type { CommandOutput, ParsedArgs } from "../../command.ts";
import { deleteAppData } from "../app/reset.ts";
import type { Imported, ImportedKey } from "./import-formats.ts";

export const EMPTY_REPLACEMENT = "the input is empty, so nothing was replaced";

export class Replacement {
  readonly #client: ClusterClient;
  readonly #parsed: ParsedArgs;
  readonly #output: CommandOutput;
  readonly #catalogs: Bytes[] = [];
  #largest: ImportedKey | undefined;
  #longestKey: ImportedKey | undefined;
  #longestTtl = 0;

  constructor(client: ClusterClient, parsed: ParsedArgs, output: CommandOutput) {
    this.#client = client;
    this.#parsed = parsed;
    this.#output = output;
  }

  /** Takes each item of the input while that is checked. */
  note(item: Imported): void {
    this.#longestTtl = Math.max(this.#longestTtl, ttlOf(item));
    if (!("key" in item)) return;
    const { key, value } = item;
    if (value.length >= (this.#largest?.value.length ?? 0)) this.#largest = item;
    if (key.length >= (this.#longestKey?.key.length ?? 0)) this.#longestKey = item;
    const isCatalog = textOf(key).endsWith(CATALOG) && parseCatalog(value) !== undefined;
    if (isCatalog) this.#catalogs.push(key);
  }

  async deleteOldData(): Promise<void> {
    // An export that has failed leaves an empty file.
    if (this.#largest === undefined) throw new CommandFailure(EMPTY_REPLACEMENT, EXIT.badInput);
    if (this.#parsed.boolean("dry-run")) {
      return this.#output.out(
        "All data and jobs would be deleted first. The counts compare with them.\n",
      );
    }
    try {
      await this.#probeLimits();
    } catch (cause) {
      if (!(cause instanceof RpcError)) throw cause;
      const state =
        "Nothing was replaced, because the input's largest key, value or TTL can't be written.";
      throw new CommandFailure(`${cause.message}\n${state}`, EXIT.failed, { cause });
    }
    await deleteAppData(this.#client, this.#parsed, this.#output);
  }

  /** Servers don't publish their limits, but they also apply them to a branch that doesn't run. */
  async #probeLimits(): Promise<void> {
    for (const item of new Set([this.#largest, this.#longestKey])) {
      if (item === undefined) continue;
      const { key, value } = item;
      await this.#client.call("txn", { failure: [{ request_put: { key, value } }] });
    }
    if (this.#longestTtl === 0) return;
    const { ID } = await this.#client.call("leaseGrant", { TTL: BigInt(this.#longestTtl) });
    await this.#client.call("leaseRevoke", { ID });
  }

  /**
   * The target's code may declare other indexes than the source's. A store reviews a collection when its catalog is
   * written, but not while its records are still arriving. So each catalog is written once more at the end.
   */
  async requestIndexReviews(): Promise<void> {
    if (this.#parsed.boolean("dry-run")) return;
    const store = await storeOf(this.#client);
    for (const key of this.#catalogs) {
      const catalog = await store.get(key);
      if (catalog?.lease !== 0n) continue;
      await store.txn({
        if: [keyIs(key).modRevision.equals(catalog.modRevision)],
        do: [put(key, catalog.bytes)],
      });
    }
  }
}

function ttlOf(item: Imported): number {
  if ("ttlSeconds" in item) return Number(item.ttlSeconds);
  return item.ttl ?? Math.ceil((item.expiresAt ?? 0) - Date.now() / 1000);
}
