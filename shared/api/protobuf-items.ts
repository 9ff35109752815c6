/**
 * Counts the items of a protobuf message, binary or JSON, before it is decoded. It is apart from
 * `request-items.ts`, so that the testing cluster needs neither protobuf's code nor its types.
 */
import { ScalarType, type DescField, type DescMessage } from "@bufbuild/protobuf";
import { BinaryReader } from "@bufbuild/protobuf/wire";
import type { Bytes } from "../base/bytes.ts";
import { LIMITS } from "../base/limits.ts";
import {
  type ItemLimit,
  MESSAGE_ITEMS_MAX,
  jsonExceeds,
  tooManyItems,
  tooManyTxnItems,
} from "./request-items.ts";
import { LENGTH_DELIMITED, VARINT } from "../base/wire-format.ts";

/** Throws an `RpcError` if a request of this type has too many items. A string is JSON. */
export function checkItems(schema: DescMessage, request: Bytes | string, limit: ItemLimit): void {
  const isTxn = schema.typeName === "etcdserverpb.TxnRequest";
  const itemsMax = isTxn ? limit.itemsMax : MESSAGE_ITEMS_MAX;
  const exceeds =
    typeof request === "string"
      ? jsonExceeds(request, itemsMax)
      : protobufExceeds(schema, request, itemsMax);
  if (exceeds) throw isTxn ? tooManyTxnItems(limit) : tooManyItems(itemsMax);
}

/** Whether the message has more than `itemsMax` fields, at any depth. Throws if it is malformed. */
export function protobufExceeds(schema: DescMessage, bytes: Bytes, itemsMax: number): boolean {
  if (bytes.length <= itemsMax) return false;
  const reader = new BinaryReader(bytes);
  let items = 0;
  const count = (fields: FieldTable, end: number, depth: number): void => {
    if (depth > LIMITS.messageDepthMax) throw new Error("the message is nested too deeply");
    // The reader's `tag` and `skip` allocate, which would take most of the time.
    while (reader.pos < end && items <= itemsMax) {
      const start = reader.pos;
      const tag = reader.uint32();
      const wireType = tag & 7;
      const field = fields[tag >>> 3];
      items += 1;
      if (field !== undefined && wireType !== field.wireType) {
        if (!field.isList || wireType !== LENGTH_DELIMITED) {
          // protobuf-es would read the field by its declared type, and so see other items than these.
          throw new Error(`the field ${field.name} has the wrong wire type`);
        }
        // The numbers of a packed list take a byte or more each.
        items += reader.bytes().length;
      } else if (wireType === LENGTH_DELIMITED) {
        const fieldEnd = reader.uint32() + reader.pos;
        if (field?.fields === undefined) reader.pos = fieldEnd;
        else count(field.fields, fieldEnd, depth + 1);
      } else if (wireType === VARINT) {
        reader.uint32();
      } else {
        reader.pos = start;
        const [number, unusual] = reader.tag();
        reader.skip(unusual, number);
      }
    }
  };
  count(fieldTable(schema), bytes.length, 0);
  return items > itemsMax;
}

/** A message's fields by their numbers. */
type FieldTable = readonly (CountedField | undefined)[];

interface CountedField {
  readonly name: string;
  readonly wireType: number;
  readonly isList: boolean;
  /** Set if the field is a message. */
  readonly fields: FieldTable | undefined;
}

const fieldTables = new WeakMap<DescMessage, FieldTable>();

/** Only a complete table is cached, because the code that builds one may be stopped at any line. */
function fieldTable(schema: DescMessage): FieldTable {
  const known = fieldTables.get(schema);
  if (known !== undefined) return known;
  const table = buildTable(schema, new Map());
  fieldTables.set(schema, table);
  return table;
}

function buildTable(schema: DescMessage, begun: Map<DescMessage, FieldTable>): FieldTable {
  const known = begun.get(schema);
  if (known !== undefined) return known;
  const table: CountedField[] = [];
  // A transaction contains transactions, so its table is known before it is complete.
  begun.set(schema, table);
  for (const field of schema.fields) {
    table[field.number] = {
      name: field.name,
      wireType: wireTypeOf(field),
      isList: field.fieldKind === "list",
      fields: field.message && buildTable(field.message, begun),
    };
  }
  return table;
}

/** The requests that are served have no numbers of fixed width. */
function wireTypeOf({ message, scalar }: DescField): number {
  const hasLength =
    message !== undefined || scalar === ScalarType.BYTES || scalar === ScalarType.STRING;
  return hasLength ? LENGTH_DELIMITED : VARINT;
}
