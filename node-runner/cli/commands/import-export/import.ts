/**
 * `import`: writes keys from a file (`import-formats.ts`, `import-deno-kv.ts`, `import-workers-kv.ts`).
 * Without `--stream` it reads its input twice, so that a fault anywhere in it is found before the first write.
 * It writes only keys whose value or lease differs, so an import that was interrupted resumes when it is run again.
 */
import { RpcError } from "../../../../shared/api/errors.ts";
import type { Bytes } from "../../../../shared/base/bytes.ts";
import { savedPieces } from "../../../system/files/text-encoding.ts";
import type { ClusterClient, Link, LinkPut } from "../../../network/client/cluster-client.ts";
import type { KeyValue } from "../../../network/client/messages.ts";
import { TtlWrites } from "../../../network/client/ttl-writes.ts";
import { TxnBatcher } from "../../../network/client/txn-batcher.ts";
import { CommandFailure, EXIT } from "../../command.ts";
import type { Action, ParsedArgs } from "../../command.ts";
import type { ExportedLease } from "../../../../shared/api/export-lines.ts";
import { quote } from "../../output/go-text.ts";
import { CollectionGuard } from "../keys/collection-guard.ts";
import { denoKvItems, isSqliteFile } from "./import-deno-kv.ts";
import type { KeyGroup } from "./import-deno-kv.ts";
import { isWorkersRecord, readRecord } from "./import-formats.ts";
import type { Imported, ImportedKey } from "./import-formats.ts";
import { KV_NOTE, readKvRecord, WorkersKvImporter } from "./import-workers-kv.ts";
import { ImportedJobs } from "./imported-jobs.ts";
import { inputPieces, WAITING_NOTE } from "./input-pieces.ts";
import { jsonRecords, RecordError } from "./json-records.ts";
import { Replacement } from "./replacement.ts";
import { RereadableInput } from "./rereadable-input.ts";
import { ProgressLine } from "../../output/progress.ts";
import { leaseText } from "../../output/show.ts";
import { withClient } from "../../target/target.ts";

/** A batch fits etcd's default limits. `TxnBatcher` splits it for a server with lower ones. */
const BATCH_KEYS_MAX = 128;
const BATCH_BYTES_MAX = 1024 * 1024;
/** Each line may have other unknown fields, so the warnings stop after this many names. */
const SKIPPED_FIELDS_MAX = 20;

const RECORD_FLAGS = [
  "module",
  "id-field",
  "generate-ids",
  "column",
  "decimal",
  "encoding",
  "top-level",
];
const KEY_FLAGS = ["kv-namespace", "deno-kv-database", "raw", "stream", "without-jobs"];
/** `--replace` must check its whole input first, and would delete more than these flags' part of the store. */
const PARTIAL_FLAGS = ["stream", "kv-namespace", "deno-kv-database"];

export const importKeys: Action = async (parsed, output) => {
  const [path, ...rest] = parsed.positionals;
  if (rest.length > 0 || (path === undefined && process.stdin.isTTY)) {
    throw new CommandFailure("import needs one file, or data on standard input");
  }
  const isCollection = parsed.has("collection");
  const unused = (isCollection ? KEY_FLAGS : RECORD_FLAGS).find((flag) => parsed.isFlag(flag));
  if (unused !== undefined) {
    throw new CommandFailure(`--${unused} ${isCollection ? "excludes" : "needs"} --collection`);
  }
  const replaces = parsed.boolean("replace");
  const partial = PARTIAL_FLAGS.find((flag) => parsed.isFlag(flag));
  if (replaces && partial !== undefined)
    throw new CommandFailure(`--${partial} excludes --replace`);
  if (isCollection) {
    const { importCollection } = await import("./import-collection.ts");
    return importCollection(parsed, output);
  }
  if (/\.[ct]sv$/i.test(path ?? "")) output.err("A table's rows are imported with --collection.\n");
  const isDryRun = parsed.boolean("dry-run");
  return withClient(parsed, async (client) => {
    const progress = new ProgressLine(output);
    const importer = parsed.has("kv-namespace")
      ? await WorkersKvImporter.open(client, parsed.text("kv-namespace"), isDryRun)
      : new Importer(client, new TtlWrites(client, (text) => output.err(text)), isDryRun);
    const guard = new CollectionGuard(client, parsed.boolean("raw") || parsed.has("kv-namespace"));
    const input = new RereadableInput(path);
    const warn = (text: string): void => {
      progress.end();
      output.err(text);
    };
    const replacement = replaces ? new Replacement(client, parsed, output) : undefined;
    const write = parsed.boolean("stream") ? writeAsRead : checkThenWrite;
    try {
      await write({ input, parsed, importer, guard, replacement, progress, warn });
    } catch (cause) {
      if (cause instanceof RpcError && importer.written > 0 && !isDryRun) {
        const text = `${cause.message}\nRun the import again: it resumes where it stopped.`;
        throw new CommandFailure(text, EXIT.failed, { cause });
      }
      if (!(cause instanceof InputError)) throw cause;
      const isPartial = !isDryRun && importer.written > 0;
      const state = isPartial ? `${importer.written} keys were written.` : "Nothing was written.";
      const text = `${cause.message}\n${state}`;
      throw new CommandFailure(text, EXIT.badInput, { cause });
    } finally {
      progress.end();
      await input.close();
    }
    const { read, written, expired } = importer;
    const verb = isDryRun ? "would be written" : "written";
    const skipped = expired === 0 ? "" : `, ${expired} expired`;
    output.out(`${written} keys ${verb}, ${read - written - expired} as they were${skipped}\n`);
    // A replacement mixes no old keys with new ones, and the store may be building its indexes by now.
    if (!isDryRun && !replaces) await guard.checkTouched(output);
    return EXIT.done;
  });
};

/** The input can't be used from this point on. */
class InputError extends Error {}

interface ImportRun {
  readonly input: RereadableInput;
  readonly parsed: ParsedArgs;
  readonly importer: Importer | WorkersKvImporter;
  readonly guard: CollectionGuard;
  readonly replacement: Replacement | undefined;
  readonly progress: ProgressLine;
  readonly warn: (text: string) => void;
}

async function checkThenWrite(run: ImportRun): Promise<void> {
  const { input, importer, replacement, progress, warn } = run;
  const onOpenPipe = (): void => warn(`${WAITING_NOTE} --stream writes keys as they arrive.\n`);
  let checked = 0;
  for await (const item of itemsOf(input.read(onOpenPipe), run)) {
    await checkItem(item, run);
    for (const each of "group" in item ? item.group : [item]) replacement?.note(each);
    checked += "group" in item ? item.group.length : Number("key" in item);
    progress.show(() => `${checked} keys checked`);
  }
  progress.end();
  await replacement?.deleteOldData();
  for await (const item of itemsOf(input.read(), { ...run, warn: () => undefined })) {
    await importer.add(item);
    progress.show(() => `${importer.read} of ${checked} keys, ${importer.written} written`);
  }
  await importer.flush();
  await replacement?.requestIndexReviews();
}

/** Writes what has arrived before it waits for more. After a fault, exactly the keys before it are written. */
async function writeAsRead(run: ImportRun): Promise<void> {
  const { input, importer, progress } = run;
  async function* pieces(): AsyncGenerator<Bytes, void, undefined> {
    for await (const piece of inputPieces(input.path)) {
      yield piece;
      await importer.flush();
      progress.show(() => `${importer.read} keys, ${importer.written} written`);
    }
  }
  try {
    for await (const item of itemsOf(pieces(), run)) {
      await checkItem(item, run);
      await importer.add(item);
    }
  } catch (error) {
    if (error instanceof InputError) await importer.flush();
    throw error;
  }
  await importer.flush();
}

/** Throws `InputError`. */
async function checkItem(item: Imported | KeyGroup, { guard, importer }: ImportRun): Promise<void> {
  const refusal = "key" in item ? await guard.refusalOfImported(item.key, item.value) : undefined;
  if (refusal !== undefined) throw new InputError(refusal);
  if (importer instanceof Importer) await importer.check(item);
}

/** Throws `InputError`. */
async function* itemsOf(
  pieces: AsyncIterable<Bytes>,
  { input, parsed, warn }: ImportRun,
): AsyncGenerator<Imported | KeyGroup, void, undefined> {
  const { path } = input;
  const jobs = new ImportedJobs(parsed.boolean("without-jobs"), warn);
  let line = 0;
  const skipped = new Set<string>();
  const onSkipped = (field: string): void => {
    if (skipped.has(field) || skipped.size === SKIPPED_FIELDS_MAX) return;
    skipped.add(field);
    warn(
      `Warning: the unknown field ${quote(Buffer.from(field))} is skipped, first in line ${line}.\n`,
    );
  };
  try {
    if (path !== "-" && isSqliteFile(path)) {
      if (parsed.has("kv-namespace")) throw new InputError("--kv-namespace needs a JSON file");
      const database = parsed.has("deno-kv-database") ? parsed.text("deno-kv-database") : "default";
      return yield* denoKvItems(path, { database, warn });
    }
    if (parsed.isFlag("deno-kv-database")) {
      throw new InputError("--deno-kv-database needs the path of Deno KV's SQLite file");
    }
    for await (const record of jsonRecords(savedPieces(pieces))) {
      const isFirst = line === 0;
      ({ line } = record);
      const items = (parsed.has("kv-namespace") ? readKvRecord : readRecord)(
        record.text,
        onSkipped,
      );
      yield* items.filter((item) => !("key" in item) || jobs.admits(item));
      if (isFirst && !parsed.has("kv-namespace") && isWorkersRecord(record)) warn(KV_NOTE);
    }
  } catch (cause) {
    if (cause instanceof RecordError) {
      throw new InputError(`line ${cause.line ?? line} can't be imported: ${cause.message}`, {
        cause,
      });
    }
    if (!(cause instanceof Error && "syscall" in cause)) throw cause;
    const name = path === "-" ? "standard input" : path;
    throw new InputError(`${name} can't be read: ${cause.message}`, { cause });
  }
}

type ExpiringKey = ImportedKey & { readonly ttl: number };

/** Compares and writes keys in batches. */
class Importer {
  read = 0;
  written = 0;
  /** Keys that were skipped because their time was up. */
  expired = 0;
  readonly #client: ClusterClient;
  readonly #txns: TxnBatcher;
  readonly #ttls: TtlWrites;
  #linkTxns: TxnBatcher | undefined;
  readonly #isDryRun: boolean;
  /** The leases that the input has declared, or that the cluster was found to have. */
  readonly #leases = new Set([0n]);
  readonly #batch = new Map<string, ImportedKey>();
  #bytes = 0;
  #checked = 0;

  constructor(client: ClusterClient, ttls: TtlWrites, isDryRun: boolean) {
    this.#client = client;
    this.#ttls = ttls;
    this.#txns = new TxnBatcher(client, BATCH_KEYS_MAX);
    this.#isDryRun = isDryRun;
  }

  /** Throws `InputError` for an item that can't be added. It writes nothing. */
  async check(item: Imported | KeyGroup): Promise<void> {
    if ("group" in item) return;
    if ("ttlSeconds" in item) {
      this.#leases.add(item.lease);
      return;
    }
    this.#checked += 1;
    if (item.key.length === 0) throw new InputError(`key number ${this.#checked} is empty`);
    if (!this.#leases.has(item.lease) && !(await this.#isAlive(item.lease))) {
      throw new InputError(
        `${quote(item.key)} has the lease ${leaseText(item.lease)}, whose TTL is neither in the input nor in this cluster: ` +
          "`quorate export` writes leases too, also from etcd",
      );
    }
    this.#leases.add(item.lease);
  }

  async add(item: Imported | KeyGroup): Promise<void> {
    if ("ttlSeconds" in item) return this.#declare(item);
    if ("group" in item) return this.#addGroup(item.group);
    const name = Buffer.from(item.key).toString("latin1");
    // A transaction may write a key only once.
    if (!this.#fits([item]) || this.#batch.has(name)) await this.flush();
    this.#batch.set(name, item);
    this.#bytes += sizeOf(item);
    this.read += 1;
  }

  async #addGroup(items: readonly ImportedKey[]): Promise<void> {
    if (!this.#fits(items)) await this.flush();
    for (const item of items) await this.add(item);
  }

  #fits(items: readonly ImportedKey[]): boolean {
    const bytes = items.reduce((sum, item) => sum + sizeOf(item), this.#bytes);
    return this.#batch.size + items.length <= BATCH_KEYS_MAX && bytes <= BATCH_BYTES_MAX;
  }

  async flush(): Promise<void> {
    const batch = [...this.#batch.values()];
    this.#batch.clear();
    this.#bytes = 0;
    const now = Date.now() / 1000;
    const live = batch
      .filter(({ expiresAt = Infinity }) => expiresAt > now)
      .map((item) => withTtl(item, Math.floor(now)));
    this.expired += batch.length - live.length;
    const responses = await this.#txns.run(live.map(({ key }) => ({ request_range: { key } })));
    const changed = live.filter((item, at) => !isSame(item, responses[at]?.response_range?.kvs[0]));
    if (this.#isDryRun) this.written += changed.length;
    else await this.#write(changed);
  }

  async #write(items: readonly ImportedKey[]): Promise<void> {
    const expiring = items.filter(hasTtl);
    await this.#put(items.filter((item) => !hasTtl(item)));
    if (expiring.length === 0) return;
    await this.#ttls.write(
      (link) => this.#putWithTtls(link, expiring),
      async () => this.#put(await this.#withLeases(expiring)),
    );
  }

  async #putWithTtls(link: Link, items: readonly ExpiringKey[]): Promise<void> {
    const puts = items.map(({ key, value, ttl }): LinkPut => ({ key, value, ttl }));
    this.#linkTxns ??= new TxnBatcher(link, BATCH_KEYS_MAX);
    await this.#linkTxns.run(puts.map((put) => ({ request_put: put })));
    this.written += items.length;
  }

  /** A lease that already exists is left as it is. */
  async #declare({ lease: ID, ttlSeconds: TTL }: ExportedLease): Promise<void> {
    if (this.#isDryRun || (await this.#isAlive(ID))) return;
    await this.#client.call("leaseGrant", { ID, TTL });
  }

  async #isAlive(ID: bigint): Promise<boolean> {
    return ID === 0n || (await this.#client.call("leaseTimeToLive", { ID })).TTL >= 0n;
  }

  /** Grants leases to the keys. Those of one batch with the same TTL share one. */
  #withLeases(items: readonly ExpiringKey[]): Promise<ImportedKey[]> {
    const grants = new Map<number, Promise<{ readonly ID: bigint }>>();
    const leased = items.map(async (item) => {
      const { ttl } = item;
      const grant = grants.get(ttl) ?? this.#client.call("leaseGrant", { TTL: BigInt(ttl) });
      grants.set(ttl, grant);
      return { ...item, lease: (await grant).ID };
    });
    return Promise.all(leased);
  }

  /** A lease with little time left may expire during the import; its keys are then skipped. */
  async #put(items: readonly ImportedKey[]): Promise<void> {
    try {
      await this.#txns.run(
        items.map(({ key, value, lease }) => ({ request_put: { key, value, lease } })),
      );
      this.written += items.length;
    } catch (error) {
      if (!(error instanceof RpcError) || error.code !== "leaseNotFound") throw error;
      const isAlive = await Promise.all(items.map(({ lease }) => this.#isAlive(lease)));
      const rest = items.filter((_, at) => isAlive[at]);
      if (rest.length === items.length) throw error;
      this.expired += items.length - rest.length;
      await this.#put(rest);
    }
  }
}

/** Converts a time of expiry to a TTL that starts `now`. */
function withTtl(item: ImportedKey, now: number): ImportedKey {
  return item.expiresAt === undefined ? item : { ...item, ttl: Math.max(1, item.expiresAt - now) };
}

function sizeOf({ key, value }: ImportedKey): number {
  return key.length + value.length;
}

function hasTtl(item: ImportedKey): item is ExpiringKey {
  return item.ttl !== undefined;
}

/** A key with a TTL is always written, because the stored one may expire at another time. */
function isSame(item: ImportedKey, stored: KeyValue | undefined): boolean {
  if (stored === undefined || hasTtl(item)) return false;
  return stored.lease === item.lease && Buffer.from(item.value).equals(stored.value);
}
