/** The order of a listing. Each takes both `reverse` and `sort`, and this file says what they mean together. */
import { nameFrom } from "../../../api/arguments.ts";
import type { RangeOp } from "../../../wire/command.ts";

/** The options that order a listing. `By` names the fields by which it can sort. */
export interface OrderOptions<By = RangeOp["sortTarget"]> {
  /** Lists in descending order, or in the opposite order of `sort`. */
  readonly reverse?: boolean | undefined;
  /** The order of the entries; ascending by key by default. In a query, the key is the index's. */
  readonly sort?: { readonly by: By; readonly order: "ascend" | "descend" } | undefined;
}

/** Returns the order as one `sort`; undefined for the default order. */
export function sortOf({ sort, reverse }: OrderOptions): OrderOptions["sort"] {
  if (!sort) return reverse ? { by: "key", order: "descend" } : undefined;
  const order = nameFrom(sort.order, ["ascend", "descend"], "sort.order");
  if (!reverse) return sort;
  return { by: sort.by, order: order === "ascend" ? "descend" : "ascend" };
}

/** Returns the direction of a listing that continues from its last key, and so can sort only by key. */
export function isDescending(options: OrderOptions<"key">): boolean {
  const sort = sortOf(options);
  if (sort) nameFrom(sort.by, ["key"], "sort.by of a page, a query or tx.list");
  return sort?.order === "descend";
}
