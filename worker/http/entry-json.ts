/** The JSON form of an entry in listings, transactions and watches. */
import type { Bytes } from "../../shared/base/bytes.ts";
import type { Entry } from "../../shared/sdk/client/data/values.ts";
import { jsonBytes } from "./encoding.ts";
import type { Encoding } from "./encoding.ts";

export function entryJson(entry: Entry<Bytes>, encoding: Encoding, keysOnly = false): object {
  const { createRevision, modRevision, version, lease } = entry;
  return {
    ...jsonBytes("key", entry.keyBytes, encoding),
    ...(keysOnly ? {} : jsonBytes("value", entry.bytes, encoding)),
    createRevision,
    modRevision,
    version,
    ...(lease === 0n ? {} : { lease: `${lease}` }),
  };
}
