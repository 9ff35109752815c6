/** The cheapest linearizable read. Its header has the store's revision, and it fails at a compacted one. */
import { type Bytes, EMPTY } from "../base/bytes.ts";
import { wholeRange } from "../mvcc/types.ts";
import type { LinkRequestOf } from "../wire/link.ts";

/** The caller must be allowed to read `key`. Revision 0 is the newest. */
export function probeRead(key: Bytes, revision = 0): LinkRequestOf<"range"> {
  const op = { kind: "range", ...wholeRange(key, EMPTY), countOnly: true, revision } as const;
  return { method: "range", op, serializable: false };
}
