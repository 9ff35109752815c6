/**
 * Tells whether some code gives an index the keys that the store has. An index's *identity* is its list of
 * fields, or its function's version. The catalog has the identity of the deployed code, and refuses others.
 *
 * An index of an earlier release has neither (`compat/probed-identity.ts`). When it gets one, or when its
 * collection's version is raised, both declarations are *presumed* to give equal keys. Both keep working,
 * and the records decide. `CatalogIndex.comparison` says how far that is:
 *
 *   absent --presumed code writes--> "due" --a build begins--> "running" --all keys are equal--> absent
 *                                      ^--presumed code writes-----'  '--a key differs--> rebuilt
 *
 * A build by presumed code also starts a comparison. A rebuilt index refuses all code that it had accepted.
 */
import type { CatalogIndex } from "./layout.ts";

export type Agreement = "same" | "presumed" | "different";
export type UnmanagedAgreement = "uncompared" | "doubtful" | "otherFields" | "different";

export interface Identity {
  /** The identity as the catalog stores it. */
  readonly text: string;
  /** What it adds to the collection's fingerprint. */
  readonly fingerprint: string;
  /** The signature of a rebuilt index, by which clients of 0.4.0 with other keys refuse themselves. */
  readonly signature: string;
  /** The signature of a new index; undefined if clients of 0.4.0 with equal keys might compute another. */
  readonly firstSignature: string | undefined;
  /** Compares it with an index whose entry in the catalog doesn't name this identity. */
  compare(index: CatalogIndex): Agreement;
}

/** It begins the identity of a function without a version. */
export const UNVERSIONED = "version:none:";
/** It begins the identity of an index of fields, and their list in JSON follows. */
const FIELDS = "fields:";

/** Every write reads the catalog, so it lists only the latest identities. */
const LISTED_IDENTITIES_MAX = 8;

export function declaredIdentity(kind: "fields" | "version", value: unknown): Identity {
  const text = `${kind}:${JSON.stringify(value)}`;
  return {
    text,
    fingerprint: text,
    signature: text,
    firstSignature: undefined,
    compare: ({ identity = "" }) => (isDeclaredIdentity(identity) ? "different" : "presumed"),
  };
}

export function isDeclaredIdentity(text: string): boolean {
  return /^(?:fields|version):/.test(text) && !text.startsWith(UNVERSIONED);
}

export function agreementOf(own: Identity, index: CatalogIndex): Agreement {
  // Release 0.3.0 stored neither. Its indexes are left to the repair, so that no query is blocked.
  const isUnidentified = index.identity === undefined && index.signature === undefined;
  if (isUnidentified || index.identity === own.text) return "same";
  if (index.refused?.includes(own.text)) return "different";
  const areDeclared = isDeclaredIdentity(own.text) && isDeclaredIdentity(index.identity ?? "");
  if (!areDeclared && index.accepted?.includes(own.text)) return "presumed";
  return own.compare(index);
}

/**
 * `agreementOf` for an index that only `build()` keeps. Nothing ends a conflict there by itself, so code is
 * refused only on evidence, and each call checks a sample until a build (`sample.ts`). Another version may
 * give the same keys, so it is "doubtful", and passes unless the sample differs. "otherFields" are a conflict
 * unless the sample shows that they give the same keys.
 */
export function unmanagedAgreementOf(
  { text }: Identity,
  { identity = "", accepted, refused }: CatalogIndex,
): UnmanagedAgreement {
  if (identity === text || !isDeclaredIdentity(identity)) return "uncompared";
  if (refused?.includes(text)) return "different";
  if (accepted?.includes(text)) return "uncompared";
  return isOfFields(text) && isOfFields(identity) ? "otherFields" : "doubtful";
}

export function isOfFields(identity = ""): boolean {
  return identity.startsWith(FIELDS);
}

/** Returns the names in the identity of an index of fields. */
export function fieldsIn(identity = ""): [string, ...string[]] {
  return JSON.parse(identity.slice(FIELDS.length)) as [string, ...string[]];
}

/**
 * Returns an index under other fields, which give all present records the keys that they have. Later records
 * may have other keys, so the code that has used the index is not accepted, and must check its own samples.
 */
export function takenOver(own: Identity, index: CatalogIndex): CatalogIndex {
  return { ...index, identity: own.text, signature: undefined, accepted: undefined };
}

/** Returns the index after a write of presumed code; undefined if the catalog needs no change. */
export function afterPresumedWrite(own: Identity, index: CatalogIndex): CatalogIndex | undefined {
  const { accepted = [], comparison } = index;
  if (comparison === "due" && accepted.includes(own.text)) return undefined;
  return { ...index, accepted: latest([...accepted, own.text]), comparison: "due" };
}

/** Returns the index as a build takes it over. Its signature stays, so that pages of 0.4.0 keep working. */
export function adopted(own: Identity, index: CatalogIndex): CatalogIndex {
  const { identity, accepted = [] } = index;
  const signature = index.signature ?? (identity === undefined ? own.firstSignature : undefined);
  const entered = { ...index, identity: own.text, signature };
  if (agreementOf(own, index) === "same") {
    return index.comparison === undefined ? entered : { ...entered, comparison: "running" };
  }
  return { ...entered, accepted: latest([...accepted, identity], own), comparison: "running" };
}

/** Returns the fields with which a rebuilt index refuses the code that has used it before. */
export function refusalsAfter(
  own: Identity,
  { identity, accepted = [], refused = [] }: CatalogIndex,
): Pick<CatalogIndex, "signature" | "refused"> {
  return { signature: own.signature, refused: latest([...refused, ...accepted, identity], own) };
}

function latest(identities: readonly (string | undefined)[], except?: Identity): string[] {
  const known = identities.filter((each) => each !== undefined);
  const others = new Set(known.filter((each) => each !== except?.text));
  return [...others].slice(-LISTED_IDENTITIES_MAX);
}
