/**
 * Counts the items of an encoded request without decoding it. An item is a protobuf field, a JSON
 * value or a CBOR item. One takes as little as a byte on the wire, but hundreds of bytes once it is
 * decoded, so a limit of bytes alone doesn't bound a request's memory or CPU time.
 */
import { LIMITS } from "../base/limits.ts";
import { RpcError } from "./errors.ts";
import { LimitError } from "./limit-error.ts";

/** The items of a transaction by default: 16 000 nested puts, which decode into about 20 MB. */
const TXN_ITEMS_MIN = 100_000;
/** An operation has at most 16 items, and a transaction has three lists. */
const ITEMS_PER_TXN_OP = 50;
/** The items of any other message. The largest real ones, which list peer URLs, have under 100. */
export const MESSAGE_ITEMS_MAX = 4096;

/** How many items a transaction, or a call on a link, may have. */
export interface ItemLimit {
  readonly itemsMax: number;
  /** The name of the setting for operations per transaction, which raises `itemsMax` too. */
  readonly setting: string | undefined;
}

/** Returns the limit that admits every flat transaction with `txnOpsMax` operations per list. */
export function itemLimit(txnOpsMax: number = LIMITS.txnOpsMax, setting?: string): ItemLimit {
  return { itemsMax: Math.max(TXN_ITEMS_MIN, ITEMS_PER_TXN_OP * txnOpsMax), setting };
}

/** The error is etcd's for a long list of operations, which is the usual cause. */
export function tooManyTxnItems({ itemsMax, setting }: ItemLimit): LimitError {
  const raise = `, or raise ${setting} above ${itemsMax / ITEMS_PER_TXN_OP}`;
  const advice = `split the transaction${setting === undefined ? "" : raise}`;
  return new LimitError("tooManyOps", `${tooManyItemsText(itemsMax)}: ${advice}`);
}

export function tooManyItems(itemsMax: number): RpcError {
  return new RpcError("invalidArgument", `${tooManyItemsText(itemsMax)}: send less per request`, {
    code: "limitExceeded",
  });
}

function tooManyItemsText(itemsMax: number): string {
  return `the request exceeds the limit of ${itemsMax} items (fields and list elements)`;
}

/** Whether the text has more than `itemsMax` JSON values. Its syntax is left to the parser. */
export function jsonExceeds(text: string, itemsMax: number): boolean {
  if (text.length <= itemsMax) return false;
  // Every value but the outermost follows a comma or an opening bracket.
  let items = 1;
  for (let at = 0; at < text.length; at += 1) {
    const character = text[at];
    if (character === '"') at = closingQuote(text, at);
    else if (character === "," || character === "[" || character === "{") items += 1;
    if (items > itemsMax) return true;
  }
  return false;
}

/** Returns the position of the quote that ends the string at `start`, or the end of the text. */
function closingQuote(text: string, start: number): number {
  for (let at = text.indexOf('"', start + 1); at >= 0; at = text.indexOf('"', at + 1)) {
    let backslashes = 0;
    while (text[at - 1 - backslashes] === "\\") backslashes += 1;
    if (backslashes % 2 === 0) return at;
  }
  return text.length;
}
