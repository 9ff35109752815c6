/** Keeps the commands that write plain keys from writing around a collection's indexes. */
import { EMPTY, textOf, utf8 } from "../../../../shared/base/bytes.ts";
import type { Bytes } from "../../../../shared/base/bytes.ts";
import { BUILD, CATALOG, parseCatalog } from "../../../../shared/sdk/client/collections/layout.ts";
import { Owners } from "../../../../shared/sdk/client/collections/owner.ts";
import type { ClusterClient } from "../../../network/client/cluster-client.ts";
import { CommandFailure, EXIT } from "../../command.ts";
import type { CommandOutput, ParsedArgs } from "../../command.ts";
import { quote } from "../../output/go-text.ts";

/** Throws if a key, or the start of a range, is within a collection, unless `--raw` is set. */
export async function refuseCollectionKeys(
  client: ClusterClient,
  parsed: ParsedArgs,
  writes: readonly { readonly key?: Bytes | undefined }[],
): Promise<void> {
  const guard = new CollectionGuard(client, parsed.boolean("raw"));
  for (const { key = EMPTY } of writes) {
    const refusal = await guard.refusalOf(key);
    if (refusal !== undefined) throw new CommandFailure(refusal, EXIT.failed);
  }
}

export class CollectionGuard {
  readonly #client: ClusterClient;
  readonly #isRaw: boolean;
  readonly #owners: Owners;
  /** The collections that the command copies whole, with their catalogs and index entries. */
  readonly #copied = new Set<string>();
  /** The collections that existed, and that it has written into. */
  readonly #touched = new Set<string>();

  constructor(client: ClusterClient, isRaw: boolean) {
    this.#client = client;
    this.#isRaw = isRaw;
    this.#owners = new Owners(async (key) => {
      const { kvs } = await client.call("range", { key: utf8(key) });
      return kvs[0]?.value;
    });
  }

  /** Returns why the key must not be written, if it must not. */
  async refusalOf(key: Bytes): Promise<string | undefined> {
    const owner = this.#isRaw ? undefined : await this.#owners.of(textOf(key));
    if (owner === undefined || this.#copied.has(owner.place)) return undefined;
    const place = quote(owner.place);
    return (
      `${quote(key)} belongs to the collection ${place}, whose queries would miss this change.\n` +
      `Use \`quorate import --collection ${place}\`, or the console's Collections view.\n` +
      `--raw writes the key anyway; then run \`quorate collection repair ${place}\``
    );
  }

  /** `refusalOf` for an import, which may be an export of whole collections. */
  async refusalOfImported(key: Bytes, value: Bytes): Promise<string | undefined> {
    const name = textOf(key);
    const owner = this.#isRaw ? undefined : await this.#owners.of(name);
    if (owner === undefined) return undefined;
    // An export is sorted, so only the position of a build precedes the catalog.
    const isCatalog = name === owner.place + CATALOG && parseCatalog(value) !== undefined;
    if (isCatalog || name === owner.place + BUILD) this.#copied.add(owner.place);
    this.#touched.add(owner.place);
    return this.refusalOf(key);
  }

  /** Notes a key that a restore writes. */
  async touch(key: Bytes): Promise<void> {
    const owner = await this.#owners.of(textOf(key));
    if (owner !== undefined) this.#touched.add(owner.place);
  }

  /** Throws if older keys, written over newer ones, have left a collection's indexes wrong. */
  async checkTouched(output: CommandOutput): Promise<void> {
    if (this.#touched.size === 0) return;
    const { damagedAmong } = await import("./collections.ts");
    const damaged = await damagedAmong(this.#client, this.#touched, output);
    if (damaged.length === 0) return;
    const commands = damaged.map((place) => `\n  quorate collection repair ${quote(place)}`);
    const text = `the keys were written, but queries are wrong until you run:${commands.join("")}`;
    throw new CommandFailure(text, EXIT.failed);
  }
}
