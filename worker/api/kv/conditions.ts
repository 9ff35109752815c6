/**
 * Conditional requests with ETags (RFC 9110, 8.8.3 and 13.1). A key's ETag is its modRevision in
 * quotes. In a named store it is "<cluster id in hex>-<modRevision>", which matches in no other store.
 * The headers hold `*` or a list of tags. If-Match compares strongly, so a weak tag never matches.
 * If-None-Match compares weakly, because compressing proxies turn strong tags into weak ones.
 */
import type { Bytes } from "../../../shared/base/bytes.ts";
import { compare, get } from "../../../shared/sdk/client/data/operations.ts";
import type {
  Condition,
  Operation,
  OperationResult,
} from "../../../shared/sdk/client/data/operations.ts";
import type { Store } from "../../../shared/sdk/client/store/store.ts";
import type { Entry } from "../../../shared/sdk/client/data/values.ts";
import type { StoreAccess } from "../../upstream/named-stores/store-access.ts";
import { HttpError } from "../../http/problem.ts";

interface Tag {
  readonly weak: boolean;
  /** Undefined for a tag that the edge never issues, which matches no key. */
  readonly revision: number | undefined;
  /** The named store that issued the tag. */
  readonly storeId: string | undefined;
}

type Tags = "*" | readonly Tag[];

/** A write may have at most one of the two. */
export interface Conditions {
  readonly match: Tags | undefined;
  readonly noneMatch: Tags | undefined;
}

/** One list element and its separator. A revision without quotes is accepted too. */
const ELEMENT = /^[ \t]*(?:(W\/)?"([\x21\x23-\x7e\x80-\xff]*)"|(\d{1,16}))?[ \t]*(?:,|$)/;

const OPAQUE = /^(?:([\da-f]{1,16})-)?([1-9]\d{0,14})$/;

/** `storeId` is undefined for the default store. */
export function formatEtag(revision: number, storeId: string | undefined): string {
  return storeId === undefined ? `"${revision}"` : `"${storeId}-${revision}"`;
}

/** Parses a header's tags. Returns undefined if it is malformed or empty. */
function tagsOf(text: string): Tags | undefined {
  if (text.trim() === "*") return "*";
  const tags: Tag[] = [];
  for (let rest = text; rest !== "";) {
    const element = ELEMENT.exec(rest);
    if (element === null) return undefined;
    const [whole, weak, quoted, bare] = element;
    const opaque = quoted ?? bare;
    if (opaque !== undefined) {
      const [, storeId, digits] = OPAQUE.exec(opaque) ?? [];
      const revision = digits === undefined ? undefined : Number(digits);
      tags.push({ weak: weak !== undefined, revision, storeId });
    }
    rest = rest.slice(whole.length);
  }
  return tags.length === 0 ? undefined : tags;
}

/** The conditions of a read. A malformed header is ignored, so the full response is sent. */
export function readConditionsOf({ headers }: Request): Conditions {
  return {
    match: tagsOf(headers.get("if-match") ?? ""),
    noneMatch: tagsOf(headers.get("if-none-match") ?? ""),
  };
}

/**
 * The conditions of a write. A malformed header is rejected, because ignoring it would make the
 * write unconditional.
 */
export function changeConditionsOf(request: Request): Conditions {
  const conditions = readConditionsOf(request);
  const has = (name: string): boolean => request.headers.has(name);
  if (has("if-match") && has("if-none-match")) {
    throw new HttpError(400, "send If-Match or If-None-Match, not both");
  }
  const { match, noneMatch } = conditions;
  if ((has("if-match") || has("if-none-match")) && match === undefined && noneMatch === undefined) {
    const text = 'If-Match and If-None-Match must be * or comma-separated ETags: "<modRevision>"';
    throw new HttpError(400, text);
  }
  return conditions;
}

export function isConditional({ match, noneMatch }: Conditions): boolean {
  return match !== undefined || noneMatch !== undefined;
}

/** Removes the tags that other stores have issued. A bare revision counts in every store. */
function inStore({ match, noneMatch }: Conditions, id: string | undefined): Conditions {
  const own = (tags: Tags | undefined): Tags | undefined =>
    typeof tags === "object" ? tags.filter(({ storeId = id }) => storeId === id) : tags;
  return { match: own(match), noneMatch: own(noneMatch) };
}

function matches(tags: Tags, revision: number, how: "strong" | "weak"): boolean {
  if (tags === "*") return true;
  return tags.some((tag) => tag.revision === revision && (how === "weak" || !tag.weak));
}

/** The status for a read of an existing key. */
export function readStatus(
  conditions: Conditions,
  modRevision: number,
  storeId: string | undefined,
): 200 | 304 | 412 {
  if (!isConditional(conditions)) return 200;
  const { match, noneMatch } = inStore(conditions, storeId);
  if (match !== undefined && !matches(match, modRevision, "strong")) return 412;
  return noneMatch !== undefined && matches(noneMatch, modRevision, "weak") ? 304 : 200;
}

/** The result of a conditional write. */
export type ConditionalResult =
  | { readonly done: true; readonly result: OperationResult<Bytes>; readonly revision: number }
  /** `current` is the key's actual state, or undefined if it does not exist. */
  | { readonly done: false; readonly current: Entry<Bytes> | undefined; readonly revision: number };

interface Change {
  readonly key: Bytes;
  readonly operation: Operation<Bytes>;
  readonly timeoutMilliseconds: number | undefined;
}

/** Runs `operation` on `key` if the conditions hold, atomically. `named` is undefined for the default store. */
export function changeIf(
  store: Store<Bytes>,
  conditions: Conditions,
  change: Change,
  named: StoreAccess | undefined,
): Promise<ConditionalResult> {
  const run = (id?: string): Promise<ConditionalResult> =>
    transact(store, inStore(conditions, id), change);
  return named === undefined ? run() : named.withId(run);
}

async function transact(
  store: Store<Bytes>,
  { match, noneMatch }: Conditions,
  { key, operation, timeoutMilliseconds }: Change,
): Promise<ConditionalResult> {
  const attempt = async (conditions: readonly Condition[]): Promise<ConditionalResult> => {
    const transaction = { if: conditions, do: [operation], else: [get(key)] } as const;
    const { succeeded, results, revision } = await store.txn(transaction, { timeoutMilliseconds });
    const [result] = results as readonly OperationResult<Bytes>[];
    if (succeeded && result !== undefined) return { done: true, result, revision };
    const current = result?.kind === "get" ? result.entries[0] : undefined;
    return { done: false, current, revision };
  };
  if (noneMatch !== undefined) return attempt(noneOf(key, noneMatch));
  if (match === undefined || match === "*") return attempt([compare(key, "version", ">", 0)]);
  // A transaction can't test for one of several revisions. So try the newest; if the key has
  // another listed revision, try that one next. Revisions only increase, so each is tried at most
  // once.
  const strong = match.flatMap(({ weak, revision }) => (weak ? [] : [revision ?? 0]));
  let expected = Math.max(0, ...strong);
  for (;;) {
    // A missing key compares as revision 0, and matches no tag.
    const wanted = [compare(key, "mod", "=", expected), compare(key, "version", ">", 0)];
    const outcome = await attempt(wanted);
    const found = outcome.done ? undefined : outcome.current?.modRevision;
    if (found === undefined || found === expected || !strong.includes(found)) return outcome;
    expected = found;
  }
}

function noneOf(key: Bytes, tags: Tags): readonly Condition[] {
  if (tags === "*") return [compare(key, "version", "=", 0)];
  return tags.flatMap(({ revision = 0 }) =>
    revision === 0 ? [] : [compare(key, "mod", "!=", revision)],
  );
}
