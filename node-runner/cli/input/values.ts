/** Parses the values that several commands take: key ranges, IDs and the consistency level. */
import { prefixEnd } from "../../../shared/base/bytes.ts";
import { parsePastedId } from "../../../shared/base/pasted-id.ts";
import { CommandFailure, EXIT } from "../command.ts";
import type { ParsedArgs } from "../command.ts";
import { bytesOfArgument } from "./raw-text.ts";

/** In etcd's API, a single zero byte as the end of a range means no upper bound. */
export const OPEN_END = Uint8Array.of(0);

/**
 * Returns the range of KEY [RANGE_END], of all keys with the prefix KEY, or of all keys from KEY
 * on. With a flag, an empty key selects all keys.
 */
export function rangeOf(
  [start = "", end]: readonly string[],
  { isPrefix = false, isFromKey = false },
) {
  if (isPrefix && isFromKey) throw new CommandFailure("pass --prefix or --from-key, not both");
  const key = bytesOfArgument(start);
  if (!isPrefix && !isFromKey) return { key, range_end: bytesOfArgument(end ?? "") };
  if (end !== undefined) {
    const flag = isPrefix ? "--prefix" : "--from-key";
    throw new CommandFailure(`${flag} takes one key: leave out "${end}"`);
  }
  if (key.length === 0) return { key: OPEN_END, range_end: OPEN_END };
  return { key, range_end: isPrefix ? (prefixEnd(key) ?? OPEN_END) : OPEN_END };
}

/** Converts a revision for the TypeScript client. One above 2^53 stays a future revision. */
export function revisionOf(revision: bigint): number {
  const { MIN_SAFE_INTEGER, MAX_SAFE_INTEGER } = Number;
  return Math.max(MIN_SAFE_INTEGER, Math.min(MAX_SAFE_INTEGER, Number(revision)));
}

/** Parses a lease ID, as etcdctl or the HTTP API prints it. */
export function parseLease(text: string): bigint {
  const id = parsePastedId(text);
  if (id !== undefined) return BigInt.asIntN(64, id);
  throw new CommandFailure(`"${text}" is not a lease ID, which has up to 16 hexadecimal digits`);
}

/** Parses a member ID, as `member list` prints it. */
export function parseMember(text: string): bigint {
  const id = parsePastedId(text);
  if (id !== undefined) return id;
  throw new CommandFailure(
    `"${text}" is not a member ID: \`quorate member list\` shows them, in hexadecimal`,
  );
}

/** Reads `--consistency`, which is "l" or "s". */
export function isSerializable(parsed: ParsedArgs): boolean {
  const text = parsed.text("consistency");
  if (text === "l" || text === "s") return text === "s";
  throw new CommandFailure(
    `--consistency is "${text}": it must be l (linearizable) or s (serializable)`,
    EXIT.badFeature,
  );
}
