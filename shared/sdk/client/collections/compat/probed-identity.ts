/**
 * The identity of a function index without a `version` of its own, as releases up to 0.4.0 declared it.
 * Its source differs between bundles, so it is recognized by its keys for made-up records. That misses
 * any change behind a condition which those records don't pass.
 *
 * The made-up records are exactly those of 0.4.0. Don't add one: an app's function may loop over a field,
 * and is only known to survive these values. Catalogs store two digests of the keys:
 *
 * - The *signature* is what 0.4.0 stores and compares. Its numbers, such as 1834.5, parse as local dates.
 * - The *identity*, `version:none:DIGEST:TYPES:VERSION`, is the same in every time zone and locale. Where
 *   keys may depend on those, it covers only the fields that were read, and the types of the keys' parts.
 *   Release 0.5.0 takes it for a declared version, and so checks its own function by the signature.
 *
 * Release 0.5.0 stored `probed:DIGEST:VERSION`, from records that are no longer made up. Such an index is
 * presumed to have this function's keys, unless its signature or its version shows otherwise.
 */
import { kindOf } from "../../../../api/arguments.ts";
import { utf8 } from "../../../../base/bytes.ts";
import { crc32c } from "../../../../base/crc32c.ts";
import { logJson } from "../../../../base/log-json.ts";
import { UNVERSIONED, isDeclaredIdentity } from "../identity.ts";
import type { Agreement, Identity } from "../identity.ts";
import { encodeKey } from "../index-key.ts";
import type { IndexKey } from "../index-key.ts";
import type { CatalogIndex } from "../layout.ts";

/** It gives the fields of one made-up record. */
type Probe = (field: string) => unknown;

interface ProbedIndex {
  /** It names the index and its collection in a warning. */
  readonly description: string;
  readonly unique: boolean;
  readonly source: string;
  /** The collection's version. */
  readonly version: number;
  readonly keysOf: (record: never) => readonly IndexKey[] | undefined;
}

const REJECTED = "rejected";
/** A signature hides its version, so this many versions before the current one are tried. */
const EARLIER_VERSIONS_MAX = 100;
/** An app may declare collections without end, so the warnings stop after this many indexes. */
const WARNINGS_MAX = 100;
/** A number of this size is more likely a time than the result of arithmetic on a made-up number. */
const TIME_MIN = 1e6;

const numberFor = (field: string): number => crc32c(utf8(field)) % 1000;

const numberProbe: Probe = (field) => 1234.5 + numberFor(field);
const PROBES: readonly Probe[] = [
  (field) => ` Éa ${field}@B.c `,
  numberProbe,
  (field) => [` Éa ${field}@B.c `],
  (outer) => madeUp((field) => ` Éa ${outer}.${field}@B.c `),
];

/** What a function has done with one made-up record. */
interface ProbeResult {
  readonly probe: Probe;
  /** The fields that it has read. */
  readonly fields: readonly string[];
  /** Its distinct keys, encoded and sorted. */
  readonly keys: readonly string[] | typeof REJECTED;
  readonly parts: readonly unknown[];
}

const warned = new Set<string>();

export class ProbedIdentity implements Identity {
  readonly text: string;
  readonly signature: string;
  readonly firstSignature: string | undefined;
  readonly fingerprint: string;
  readonly #version: number;
  /** The identity without the types and the version. */
  readonly #stem: string;
  /** It is empty in a JavaScript engine that parses no made-up number as a date. */
  readonly #types: string;
  readonly #signedKeys: readonly unknown[];
  /** Whether only the version keeps old code from adding duplicates, because probing sees nothing. */
  readonly #reliesOnVersion: boolean;

  constructor(index: ProbedIndex) {
    this.#version = index.version;
    const outcomes = PROBES.map((probe) => outcomeOf(index, probe));
    this.#signedKeys = outcomes.map(({ keys }) => keys);
    this.signature = this.#signatureAt(index.version);

    const local = outcomes.filter((outcome) => mayBeLocal(outcome, index.source));
    this.firstSignature = local.length > 0 ? undefined : this.signature;
    const rejectsAll = outcomes.every(({ keys }) => keys === REJECTED);
    const portable = outcomes.map((each) => {
      const mayNeedDate = rejectsAll && each.probe === numberProbe;
      return mayNeedDate || local.includes(each) ? each.fields : each.keys;
    });
    this.#stem = `${UNVERSIONED}${digestOf(withoutTurkishI(JSON.stringify(portable)))}:`;
    const types = new Set(local.flatMap(({ parts }) => parts.map(typeOf)));
    this.#types = [...types].sort().join();
    this.text = `${this.#stem}${this.#types}:${index.version}`;
    // A function may fill a missing field from the clock, so this probe is no part of the identity.
    const forMissing = outcomeOf(index, () => undefined).parts.filter((part) => !mayBeTime(part));
    this.fingerprint = this.text + digestOf(forMissing.join());

    const isBlind = outcomes.every(({ parts }) => parts.length === 0);
    this.#reliesOnVersion = isBlind && index.unique;
    if (isBlind) warnOnce(index.description);
  }

  compare({ identity, signature, refused }: CatalogIndex): Agreement {
    const wasRebuilt = refused !== undefined;
    if (identity !== undefined && !isDeclaredIdentity(identity)) {
      const version = Number(identity.split(":").at(-1));
      const isOutdated = this.#version < version && wasRebuilt;
      if (isOutdated || (this.#version !== version && this.#reliesOnVersion)) return "different";
      if (this.#isDescribedBy(identity)) return this.#version === version ? "same" : "presumed";
      const mayBeEqual = identity.startsWith(UNVERSIONED)
        ? signature === this.signature
        : this.#isInconclusive(signature) || this.#signedUpTo(version, signature);
      return mayBeEqual ? "presumed" : "different";
    }
    if (signature === this.signature) return identity === undefined ? "same" : "presumed";
    if (wasRebuilt) return "different";
    if (this.#isInconclusive(signature)) return "presumed";
    const isRaised = !this.#reliesOnVersion && this.#signedUpTo(this.#version, signature);
    return isRaised ? "presumed" : "different";
  }

  /** Whether an identity of this form describes this function, whatever its version is. */
  #isDescribedBy(identity: string): boolean {
    const types = identity.split(":").at(-2);
    const typesFit = types === this.#types || types === "" || this.#types === "";
    return identity.startsWith(this.#stem) && typesFit;
  }

  /** A signature from another time zone or locale proves nothing, so the records decide. */
  #isInconclusive(signature: string | undefined): boolean {
    return signature === undefined || this.firstSignature === undefined;
  }

  /** Whether this function has that signature at this version, or at an earlier one. */
  #signedUpTo(version: number, signature: string | undefined): boolean {
    if (signature === this.signature) return true;
    const versions = Array.from({ length: EARLIER_VERSIONS_MAX + 1 }, (_, back) => version - back);
    return [0, ...versions].some((each) => this.#signatureAt(each) === signature);
  }

  #signatureAt(version: number): string {
    return digestOf(JSON.stringify([version, this.#signedKeys]));
  }
}

function warnOnce(description: string): void {
  if (warned.has(description) || warned.size >= WARNINGS_MAX) return;
  warned.add(description);
  const remedy = "declare it as { key, version: 1 }, and raise that version when its keys change";
  const message = `the store can't notice a change of ${description}`;
  console.warn(logJson({ level: "warn", message, remedy }));
}

function digestOf(text: string): string {
  return crc32c(utf8(text)).toString(16);
}

/** It has no symbols, so that a transpiler's helpers treat it as the syntax that they replace does. */
function madeUp(probe: Probe): object {
  return new Proxy(
    {},
    { get: (_, field) => (typeof field === "string" ? probe(field) : undefined) },
  );
}

function outcomeOf({ keysOf }: ProbedIndex, probe: Probe): ProbeResult {
  const read = new Set<string>();
  const record = madeUp((field) => {
    read.add(field);
    return probe(field);
  });
  try {
    const keys = keysOf(record as never) ?? [];
    const encoded = new Set(keys.map((key) => encodeKey(key, "an index key")));
    return { probe, fields: [...read].sort(), keys: [...encoded].sort(), parts: keys.flat() };
  } catch {
    return { probe, fields: [...read].sort(), keys: REJECTED, parts: [] };
  }
}

/** Whether the function may give this record other keys in another time zone or locale. */
function mayBeLocal({ probe, parts }: ProbeResult, source: string): boolean {
  if (parts.some(mayBeTime)) return true;
  if (probe !== numberProbe) return false;
  if (/\bDate\b|toLocale|\bIntl\b/.test(source)) return true;
  // Other digits than the made-up ones may be a date's, unless the function's own arithmetic explains them.
  const calculates = /[-+*/%]|\bMath\b/.test(source);
  return parts.some((part) => {
    const hasOtherDigits = /\p{Nd}/u.test(String(part).replaceAll(/\d{4}\.5/g, ""));
    return hasOtherDigits && (typeof part === "string" || !calculates);
  });
}

/** A time's sign is part of its type, because a negated time sorts in reverse. */
function typeOf(part: unknown): string {
  if (part instanceof Date || !mayBeTime(part)) return kindOf(part);
  return Number(part) < 0 ? "-Time" : "Time";
}

function mayBeTime(part: unknown): boolean {
  const isNumeric = typeof part === "number" || typeof part === "bigint";
  return part instanceof Date || (isNumeric && Math.abs(Number(part)) >= TIME_MIN);
}

/** The made-up texts contain the fields' names, and the other case of an I depends on the locale. */
function withoutTurkishI(text: string): string {
  return text.replaceAll("İ", "I").replaceAll("ı", "i");
}
