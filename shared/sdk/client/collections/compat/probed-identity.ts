/**
 * The identity of a function index without a `version` of its own, as releases up to 0.4.0 declared it.
 * Its source differs between bundles, so it is recognized by its keys for made-up records. That misses
 * any change behind a condition which those records don't pass.
 *
 * Catalogs store two digests of such keys, so a change of the made-up records rebuilds every such index:
 *
 * - The *identity*, `probed:DIGEST:VERSION`, is the same in every time zone and locale.
 * - The *signature* is what 0.4.0 stores and compares. Its numbers, such as 1834.5, parse as local dates.
 */
import { utf8 } from "../../../../base/bytes.ts";
import { crc32c } from "../../../../base/crc32c.ts";
import { logJson } from "../../../../base/log-json.ts";
import { isDeclaredIdentity } from "../identity.ts";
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
/** No time zone changes its offset, or begins another minute, in the seconds after this time. */
const INSTANT = Date.UTC(2021, 5, 15, 10, 20, 5);

const numberFor = (field: string): number => crc32c(utf8(field)) % 1000;

const signatureNumber: Probe = (field) => 1234.5 + numberFor(field);
const SIGNATURE_PROBES: readonly Probe[] = [
  (field) => ` Éa ${field}@B.c `,
  signatureNumber,
  (field) => [` Éa ${field}@B.c `],
  (outer) => madeUp((field) => ` Éa ${outer}.${field}@B.c `),
];

/** No date has a word after a number. The text has no letter I, whose case depends on the locale. */
const text: Probe = (field) => ` Éa 7 x${crc32c(utf8(field)).toString(16)}@B.c `;
const TEXT_PROBES: readonly Probe[] = [
  text,
  (field) => [text(field)],
  (outer) => madeUp((field) => text(`${outer}.${field}`)),
];
/** It is too large for a `Date`. */
const hugeNumber: Probe = (field) => 8.7e15 + numberFor(field);
const isoText = (time: number): string => new Date(time).toISOString();

const warned = new Set<string>();

export class ProbedIdentity implements Identity {
  readonly text: string;
  readonly signature: string;
  readonly firstSignature: string | undefined;
  readonly fingerprint: string;
  readonly #index: ProbedIndex;
  /** The identity without the version. */
  readonly #stem: string;
  readonly #signedKeys: readonly unknown[];
  /** Whether only the version keeps old code from adding duplicates, because probing sees nothing. */
  readonly #reliesOnVersion: boolean;

  constructor(index: ProbedIndex) {
    this.#index = index;
    const forNumber = partsFor(index, hugeNumber).map(withoutLocale);
    const forDates = shiftsFor(index, isoText);
    const forTexts = TEXT_PROBES.map((probe) => encodedKeysFor(index, probe));
    const results = [...forTexts, forNumber, forDates, shiftsFor(index, Number)];
    this.#stem = `probed:${digestOf(results)}:`;
    this.text = this.#stem + index.version;
    // A function may fill a missing field from the clock, so this probe is no part of the identity.
    const forMissing = partsFor(index, () => undefined).map(withoutTime);
    this.fingerprint = this.text + digestOf(forMissing);

    this.#signedKeys = SIGNATURE_PROBES.map((probe) => encodedKeysFor(index, probe));
    this.signature = this.#signatureAt(index.version);
    const needsDate = forNumber.length === 0 && partsFor(index, signatureNumber).length > 0;
    const parsesDates = forDates.some((shift) => typeof shift === "number" && shift !== 0);
    const mayVary = needsDate || parsesDates || /toLocale|\bIntl\b/.test(index.source);
    this.firstSignature = mayVary ? undefined : this.signature;

    const isBlind = results.every((result) => result === REJECTED || result.length === 0);
    this.#reliesOnVersion = isBlind && index.unique;
    if (isBlind) warnOnce(index.description);
  }

  compare({ identity, signature, refused }: CatalogIndex): Agreement {
    const wasRebuilt = refused !== undefined;
    if (identity !== undefined && !isDeclaredIdentity(identity)) {
      if (!identity.startsWith(this.#stem) || this.#reliesOnVersion) return "different";
      const isRaised = this.#index.version > Number(identity.slice(this.#stem.length));
      return isRaised || !wasRebuilt ? "presumed" : "different";
    }
    if (signature === this.signature) return identity === undefined ? "same" : "presumed";
    if (wasRebuilt) return "different";
    // A signature from another time zone or locale proves nothing, so the records decide.
    if (signature === undefined || this.firstSignature === undefined) return "presumed";
    return !this.#reliesOnVersion && this.#signedEarlier(signature) ? "presumed" : "different";
  }

  #signedEarlier(signature: string): boolean {
    const { version } = this.#index;
    const earlier = Array.from({ length: EARLIER_VERSIONS_MAX }, (_, back) => version - 1 - back);
    return [0, ...earlier].some((each) => this.#signatureAt(each) === signature);
  }

  #signatureAt(version: number): string {
    return digestOf([version, this.#signedKeys]);
  }
}

function warnOnce(description: string): void {
  if (warned.has(description) || warned.size >= WARNINGS_MAX) return;
  warned.add(description);
  const remedy = "declare it as { key, version: 1 }, and raise that version when its keys change";
  const message = `the store can't notice a change of ${description}`;
  console.warn(logJson({ level: "warn", message, remedy }));
}

function digestOf(results: unknown): string {
  return crc32c(utf8(JSON.stringify(results))).toString(16);
}

/** It has no symbols, so that a transpiler's helpers treat it as the syntax that they replace does. */
function madeUp(probe: Probe): object {
  return new Proxy(
    {},
    { get: (_, field) => (typeof field === "string" ? probe(field) : undefined) },
  );
}

/** Returns the distinct keys by their encodings; undefined if the function rejects the record. */
function keysFor({ keysOf }: ProbedIndex, probe: Probe): Map<string, IndexKey> | undefined {
  try {
    const keys = keysOf(madeUp(probe) as never) ?? [];
    return new Map(keys.map((key) => [encodeKey(key, "an index key"), key]));
  } catch {
    return undefined;
  }
}

function encodedKeysFor(index: ProbedIndex, probe: Probe): string[] | typeof REJECTED {
  const keys = keysFor(index, probe);
  return keys === undefined ? REJECTED : [...keys.keys()].sort();
}

/** Returns the parts of the lowest key, because the order in which a function returns keys means nothing. */
function partsFor(index: ProbedIndex, probe: Probe): unknown[] {
  const keys = keysFor(index, probe);
  const [lowest] = [...(keys?.keys() ?? [])].sort();
  return lowest === undefined ? [] : [keys?.get(lowest)].flat();
}

/** A date or a large number may come from the clock, or depend on the time zone. */
function withoutTime(part: unknown): string {
  const mayBeTime = part instanceof Date || (typeof part === "number" && /\d{9}/.test(`${part}`));
  return mayBeTime ? "time" : String(part);
}

/** Text that lacks the plain digits of `hugeNumber` may have been formatted for a locale. */
function withoutLocale(part: unknown): string {
  const mayBeFormatted = typeof part === "string" && !/\d{15}/.test(part);
  return mayBeFormatted ? "text" : encodeKey(part as IndexKey, "an index key");
}

/**
 * Returns how a key's parts change when each field's time advances by a few seconds: numbers by how much,
 * and others whether they do. A time zone's offset is in both keys, so it cancels out.
 */
function shiftsFor(index: ProbedIndex, format: (time: number) => unknown): (number | boolean)[] {
  const before = partsFor(index, () => format(INSTANT));
  const after = partsFor(index, (field) => format(INSTANT + 1000.5 + 37 * numberFor(field)));
  return after.map((part, position) => {
    const earlier = before[position];
    const isNumeric = typeof part === "number" || typeof part === "bigint" || part instanceof Date;
    return isNumeric ? Number(part) - Number(earlier) : String(part) !== String(earlier);
  });
}
