/** Adds the store's binding, class and flag to a wrangler configuration, and to each of its environments. */
import { isTable, valueAt } from "./config-format.ts";
import type { Table } from "./config-format.ts";
import { ProjectError } from "./draft.ts";
import type { Draft } from "./draft.ts";

/** Wrangler takes the first of these that exists. */
export const CONFIG_NAMES = ["wrangler.json", "wrangler.jsonc", "wrangler.toml"];

/** Where a store beside the app lives. */
export const STORE_FOLDER = "store-worker";
export const STORE_CONFIG = `${STORE_FOLDER}/wrangler.jsonc`;

export const STORE_CLASS = "PeerObject";
export const STORE_BINDING = "PEER";
const BACKUP_BINDING = "QUORATE_BACKUP";

/** From this date on, Durable Objects have RPC, and `nodejs_compat` has its current form. */
const COMPATIBILITY_DATE_MIN = "2024-09-23";

/** From this date on, or with this flag, one request can wake another. The Worker's window of calls needs that. */
const WINDOW_NEEDS = { date: "2024-10-14", flag: "handle_cross_request_promise_resolution" };

const NEW_STORE_SETTINGS = [
  ["QUORATE_ANONYMOUS", "off", "no calls without credentials"],
  // Without a retention, a small store never compacts, and a deleted value stays readable.
  ["QUORATE_RETENTION", "7d", "seven days of history"],
] as const;

/** The top level of a configuration, or one environment. */
export class Section {
  readonly #draft: Draft;
  readonly #path: readonly string[];
  readonly file: string;
  readonly environment: string | undefined;

  constructor(draft: Draft, file: string, environment?: string) {
    this.#draft = draft;
    this.#path = environment === undefined ? [] : ["env", environment];
    this.file = file;
    this.environment = environment;
  }

  get(...path: string[]): unknown {
    return valueAt(this.#draft.data(this.file), [...this.#path, ...path]);
  }

  list(...path: string[]): unknown[] {
    const value = this.get(...path);
    return Array.isArray(value) ? value : [];
  }

  /** Whether an environment takes these inheritable keys from the top level. */
  inherits(...keys: string[]): boolean {
    return this.environment !== undefined && keys.every((key) => this.get(key) === undefined);
  }

  /** Returns the section whose value of an inheritable key applies to this one. */
  sourceOf(key: string): Section {
    return this.inherits(key) ? new Section(this.#draft, this.file) : this;
  }

  append(path: readonly string[], value: unknown, what: string): void {
    this.#draft.insert(this.file, { path: [...this.#path, ...path], value, isItem: true }, what);
  }

  set(path: readonly string[], value: unknown, what: string): void {
    this.#draft.insert(this.file, { path: [...this.#path, ...path], value, isItem: false }, what);
  }

  /** Names the section in a message. */
  get title(): string {
    return this.file + (this.environment === undefined ? "" : ` (environment ${this.environment})`);
  }

  note(advice: string): void {
    this.#draft.notes.push(`${this.title} ${advice}`);
  }

  refusal(problem: string): ProjectError {
    return new ProjectError(`${this.title} ${problem}`);
  }
}

export function sectionsIn(draft: Draft, file: string): Section[] {
  const { env } = draft.data(file);
  const environments = isTable(env) ? Object.keys(env) : [];
  return [undefined, ...environments].map((name) => new Section(draft, file, name));
}

export function environmentsIn(draft: Draft, file: string): string[] {
  return sectionsIn(draft, file).flatMap(({ environment }) => environment ?? []);
}

/** Returns every `main` of the configuration. */
export function entryPoints(draft: Draft, file: string): string[] {
  const mains = sectionsIn(draft, file).map((section) => section.get("main"));
  return [...new Set(mains.filter((main) => typeof main === "string"))];
}

export function isStoreBound(draft: Draft, file: string): boolean {
  return sectionsIn(draft, file).some(hasBinding);
}

/** Throws `ProjectError` if the configuration conflicts with the store's. */
export function bindStore(draft: Draft, file: string, backupBucket: string | undefined): void {
  for (const section of sectionsIn(draft, file)) {
    if (section.get("pages_build_output_dir") !== undefined) {
      throw section.refusal(
        "is for Pages, which can't define Durable Objects: make a Worker for the store with `npx quorate init FOLDER`",
      );
    }
    prepareRuntime(section);
    addBinding(section);
    if (!section.inherits("migrations", "exports")) declareClass(section);
    if (backupBucket !== undefined) addBackup(section, backupBucket);
  }
}

/** Lets the Worker load `quorate/edge`. */
export function prepareRuntime(section: Section): void {
  checkDate(section);
  warnOfMissingWindow(section);
  if (!section.inherits("compatibility_flags")) addNodeCompatibility(section);
}

function checkDate(section: Section): void {
  const date = section.get("compatibility_date");
  if (typeof date !== "string" || date >= COMPATIBILITY_DATE_MIN) return;
  throw section.refusal(
    `has the compatibility_date ${date}, and the store needs ${COMPATIBILITY_DATE_MIN} or later: raise it first`,
  );
}

function warnOfMissingWindow(section: Section): void {
  // The top level has had its own warning.
  if (section.inherits("compatibility_date", "compatibility_flags")) return;
  const date = section.sourceOf("compatibility_date").get("compatibility_date");
  const flags = section.sourceOf("compatibility_flags").list("compatibility_flags");
  const { flag } = WINDOW_NEEDS;
  const problem = "so the Worker can't hold calls back from an overloaded store";
  if (flags.includes(`no_${flag}`)) section.note(`has the flag no_${flag}, ${problem}. Remove it.`);
  if (typeof date === "string" && date < WINDOW_NEEDS.date && !flags.includes(flag)) {
    section.note(
      `has the compatibility_date ${date}, ${problem}. Raise it to ${WINDOW_NEEDS.date} or later, or add the flag ${flag}.`,
    );
  }
}

function addNodeCompatibility(section: Section): void {
  const flags = section.list("compatibility_flags");
  if (flags.includes("no_nodejs_compat")) {
    throw section.refusal("has no_nodejs_compat, and the store needs node:crypto: remove it first");
  }
  if (flags.includes("nodejs_compat") || flags.includes("nodejs_compat_v2")) return;
  section.append(["compatibility_flags"], "nodejs_compat", "the flag nodejs_compat");
}

function hasBinding(section: Section): boolean {
  return section
    .list("durable_objects", "bindings")
    .filter(isTable)
    .filter(({ script_name: otherWorker }) => otherWorker === undefined)
    .some(({ name, class_name }) => name === STORE_BINDING && class_name === STORE_CLASS);
}

function addBinding(section: Section): void {
  if (hasBinding(section)) return;
  checkNameIsFree(section, STORE_BINDING);
  const binding = { name: STORE_BINDING, class_name: STORE_CLASS };
  section.append(["durable_objects", "bindings"], binding, `the binding ${STORE_BINDING}`);
  setNewStoreDefaults(section, []);
}

/** Only a new store gets these settings, because the users of an existing one may rely on the defaults. */
export function setNewStoreDefaults(section: Section, path: readonly string[]): void {
  for (const [name, value, what] of NEW_STORE_SETTINGS) {
    const place = [...path, "vars", name];
    if (section.get(...place) === undefined) section.set(place, value, what);
  }
}

export function checkNameIsFree(section: Section, name: string): void {
  const binds = (value: unknown): boolean =>
    Array.isArray(value)
      ? value.some(binds)
      : isTable(value) &&
        (value["binding"] === name || value["name"] === name || Object.values(value).some(binds));
  const { env: _environments, previews: _previews, ...own } = section.get() as Table;
  if (section.get("vars", name) === undefined && !Object.values(own).some(binds)) return;
  throw section.refusal(`uses the name ${name}, which the store needs: rename that binding first`);
}

/** A configuration declares its classes either in `exports` or by `migrations`. */
function declareClass(section: Section): void {
  const exported = section.get("exports");
  const declaresObjects =
    isTable(exported) &&
    Object.values(exported).some((each) => valueAt(each, ["type"]) === "durable-object");
  if (declaresObjects) {
    if (exported[STORE_CLASS] !== undefined) return;
    const declaration = { type: "durable-object", storage: "sqlite" };
    return section.set(["exports", STORE_CLASS], declaration, `the export ${STORE_CLASS}`);
  }
  if (section.inherits("migrations")) return;
  const migrations = section.list("migrations").filter(isTable);
  const names = (list: unknown): boolean =>
    Array.isArray(list) && list.some((each) => (valueAt(each, ["to"]) ?? each) === STORE_CLASS);
  const latest = migrations.findLast((migration) => Object.values(migration).some(names));
  if (names(latest?.["new_classes"])) {
    throw section.refusal(`creates ${STORE_CLASS} without SQLite: use new_sqlite_classes for it`);
  }
  if (latest !== undefined && !names(latest["deleted_classes"])) return;
  const numbers = migrations.map(({ tag }) => Number(/^v(\d+)$/.exec(String(tag))?.[1] ?? 0));
  const tag = `v${Math.max(migrations.length, ...numbers) + 1}`;
  const migration = { tag, new_sqlite_classes: [STORE_CLASS] };
  section.append(["migrations"], migration, `a migration for ${STORE_CLASS}`);
}

/** Each environment is a store of its own, so it gets a bucket of its own. */
function addBackup(section: Section, bucket: string): void {
  const { environment } = section;
  const suffix = environment?.toLowerCase().replaceAll(/[^a-z0-9]+/g, "-");
  const name = suffix === undefined ? bucket : `${bucket}-${suffix}`;
  const bound = section
    .list("r2_buckets")
    .filter(isTable)
    .find(({ binding }) => binding === BACKUP_BINDING);
  if (bound?.["bucket_name"] === name) return;
  if (bound !== undefined) {
    throw section.refusal(`binds ${BACKUP_BINDING} to another bucket already: change it there`);
  }
  checkNameIsFree(section, BACKUP_BINDING);
  // The backup must stay in the store's jurisdiction.
  const jurisdiction = section.get("vars", "QUORATE_JURISDICTION");
  const isRestricted = typeof jurisdiction === "string" && jurisdiction !== "";
  const binding = {
    binding: BACKUP_BINDING,
    bucket_name: name,
    ...(isRestricted && { jurisdiction }),
  };
  const where = isRestricted ? ` (create it with --jurisdiction=${jurisdiction})` : "";
  section.append(["r2_buckets"], binding, `backups to the R2 bucket ${name}${where}`);
}
