/** Damage that only a comparison of hashes can find. */
import type { InProcessMember } from "../../../../support/peers/in-process-cluster.ts";

/** Appends a byte to the first key's value behind the member's back, in a way that no checksum shows. */
export function damage({ backend }: InProcessMember, added = 1): void {
  const rows: [Uint8Array, Uint8Array][] = [];
  backend.scan("key", {}, (row, value) => rows.push([row, value]) < 1);
  const [[row, value]] = rows as [[Uint8Array, Uint8Array]];
  const changed = Uint8Array.of(...value, added);
  backend.apply(backend.visibleIndex, (writer) => writer.put("key", row, changed));
}
