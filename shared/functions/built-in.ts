/** Implements the functions that every declaration has for the console and the command line (`Admin`). */
import { RpcError } from "../api/errors.ts";
import { equalBytes, textOf } from "../base/bytes.ts";
import type { Bytes } from "../base/bytes.ts";
import { messageOf } from "../base/message-of.ts";
import { kindOf, textFrom } from "../api/arguments.ts";
import { StmRun } from "../sdk/client/transactions/stm.ts";
import type { CollectionDefinition } from "../sdk/client/collections/collection.ts";
import { applyEdits } from "../sdk/client/collections/edits.ts";
import { RECORDS, checkId, declaredName } from "../sdk/client/collections/layout.ts";
import { TxQuery, planOf } from "../sdk/client/collections/query.ts";
import { bytes, encodeValue } from "../sdk/client/data/values.ts";
import type { Codec, Entry } from "../sdk/client/data/values.ts";
import type { Admin, CollectionInfo, RecordText, Row } from "../sdk/client/functions/admin.ts";
import type { FunctionDefinition, FunctionTx } from "../sdk/client/functions/definitions.ts";
import type { ErrorLog } from "./error-log.ts";
import type { RunCounts } from "./run-counts.ts";
import type { IndexUpkeep } from "../sdk/client/functions/index-upkeep.ts";

/** A page of rows must fit a function's result, however large its records are. */
const CELLS_MAX = 24;
const CELL_CHARACTERS_MAX = 100;
/** A batch of an import may take many trips from an edge to its members. */
const RUN_MILLISECONDS = 30_000;

export function builtInFunctions(
  functions: ReadonlyMap<string, FunctionDefinition<never, unknown>>,
  upkeep: IndexUpkeep,
  { errors, counts }: { readonly errors: ErrorLog; readonly counts: RunCounts },
): Admin["definitions"] {
  return {
    "quorate.functions": forAdmins("reads", () =>
      [...functions].map(([name, { readOnly = false, args }]) => {
        const [last] = errors.of(name);
        const lastError = last && { ...last, stack: undefined };
        const validatesArguments = args !== undefined;
        return { name, readOnly, validatesArguments, lastError, count: counts.of(name) };
      }),
    ),
    "quorate.errors": forAdmins("reads", (_tx, name) =>
      functions.has(name) ? errors.of(name) : [],
    ),
    "quorate.collections": forAdmins("reads", () => [...upkeep.collections].map(infoOf)),
    "quorate.rows": forAdmins("reads", async (tx, place, { index, options, cursor }) => {
      const { declared } = collectionAt(upkeep, place);
      const name = index === undefined ? undefined : declared.index(index).name;
      const query = new TxQuery(
        StmRun.untracked(tx.as(bytes, place)),
        planOf(declared, name, options),
      );
      const page = await query.list({ cursor });
      return { rows: page.entries.map(rowOf), cursor: page.cursor };
    }),
    "quorate.record": forAdmins("reads", async (tx, place, id) => {
      const { declared } = collectionAt(upkeep, place);
      const entry = await tx.as(bytes, place).entry(RECORDS + checkId(id));
      return recordTextOf(declared.codec, entry);
    }),
    "quorate.edit": forAdmins("writes", (tx, place, edits) => {
      const { declared } = collectionAt(upkeep, place);
      return applyEdits(declared, tx.as(bytes, place), edits);
    }),
    "quorate.repair": forAdmins("writes", (tx, place) => {
      const { name } = collectionAt(upkeep, place);
      return upkeep.requestRepair(tx, name, place);
    }),
  };
}

function forAdmins<Args extends unknown[], Result>(
  access: "reads" | "writes",
  run: (tx: FunctionTx, ...args: Args) => Result | Promise<Result>,
): FunctionDefinition<Args, Result> {
  return {
    kind: "function",
    readOnly: access === "reads",
    timeoutMilliseconds: RUN_MILLISECONDS,
    isBuiltIn: true,
    run(tx, ...args: unknown[]) {
      if (tx.caller === undefined || tx.caller.isAdmin) return run(tx, ...(args as Args));
      throw new RpcError("permissionDenied", "this needs the edge's secret, or an admin's token", {
        code: "forbidden",
      });
    },
  };
}

function collectionAt(
  upkeep: IndexUpkeep,
  place: string,
): CollectionDefinition & { readonly name: string } {
  textFrom(place, "a collection's prefix");
  for (const [name, collection] of upkeep.collections) {
    if (collection.places.includes(place)) return { ...collection, name };
  }
  const text = `no collection is declared at ${JSON.stringify(place)}: add it to defineFunctions`;
  throw new RpcError("notFound", text, { code: "notDeclared" });
}

function infoOf([name, { declared, places }]: [string, CollectionDefinition]): CollectionInfo {
  const { prefix, codec } = declared;
  return {
    name,
    namespaces: places.pattern.slice(0, -prefix.length),
    prefix,
    hasSchema: codec.schema !== undefined,
    indexes: declared.indexes.map((index) => ({
      name: declaredName(index.name),
      unique: index.unique,
    })),
  };
}

function rowOf(entry: Entry<unknown>): Row {
  try {
    const { value } = entry;
    const record = kindOf(value) === "Object" ? (value as object) : { value };
    const fields = Object.entries(record).slice(0, CELLS_MAX);
    return { id: entry.key, cells: fields.map(([field, cell]) => [cellOf(field), cellOf(cell)]) };
  } catch (error) {
    return { id: entry.key, cells: [], invalid: cellOf(messageOf(error)) };
  }
}

function cellOf(value: unknown): string {
  const text = typeof value === "string" ? value : jsonOf(value);
  return text.length > CELL_CHARACTERS_MAX ? `${text.slice(0, CELL_CHARACTERS_MAX)}…` : text;
}

/** Shows what CBOR has beyond JSON, too. */
function jsonOf(value: unknown): string {
  const replacer = (_field: string, part: unknown): unknown => {
    if (typeof part === "bigint") return String(part);
    const isList = part instanceof Map || part instanceof Set || part instanceof Uint8Array;
    return isList ? [...part] : part;
  };
  return JSON.stringify(value ?? null, replacer);
}

function recordTextOf(codec: Codec<unknown>, entry: Entry<Bytes> | undefined): RecordText {
  if (entry === undefined) return { revision: 0, isLossy: false };
  const revision = entry.modRevision;
  let record: unknown;
  try {
    record = codec.decode(entry.bytes);
  } catch {
    return { text: textOf(entry.bytes), revision, isLossy: false };
  }
  const text = jsonOf(record);
  return { text, revision, isLossy: !encodesAlike(codec, record, JSON.parse(text)) };
}

function encodesAlike(codec: Codec<unknown>, record: unknown, copy: unknown): boolean {
  try {
    return equalBytes(encodeValue(codec, record), encodeValue(codec, copy));
  } catch {
    return false;
  }
}
