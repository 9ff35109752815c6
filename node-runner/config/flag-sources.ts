/**
 * Collects each flag's raw value from the command line and the environment, or from a config file.
 * Names are validated here, values by their readers.
 */
import { readFileSync } from "node:fs";
import { createRequire } from "node:module";
import type * as Yaml from "yaml";
import { didYouMean } from "../system/did-you-mean.ts";
import { decodeSavedText } from "../system/files/text-encoding.ts";
import { DISCOVERY_SECTION, discoverySettings } from "./discovery-config.ts";
import { environmentName, FLAGS_BY_NAME, flagName } from "./flags.ts";
import { addText, presentFlag, REMOVED_FLAGS } from "./experimental-flags.ts";
import { isMap } from "./is-map.ts";
import { sectionFlag, TLS_SECTIONS } from "./tls-flags.ts";
import { ConfigError } from "./values.ts";
import { DEPRECATIONS, EFFECTLESS_FLAGS, IGNORED_FLAGS, LEFTOVER_NAMES } from "./ignored-flags.ts";

/** Returns the values by the flags' current names. Throws `ConfigError`. */
export function givenTexts(
  args: readonly string[],
  environment: Readonly<Record<string, string | undefined>>,
  warnings: string[],
  commands: readonly { readonly name: string }[],
): ReadonlyMap<string, string> {
  const fromFlags = readFlags(
    args,
    warnings,
    commands.map(({ name }) => name.split(" ")[0] ?? ""),
  );
  const fromEnvironment = readEnvironment(environment, warnings);
  const file = fromFlags.get("config-file") ?? fromEnvironment.get("config-file") ?? "";
  if (file !== "") return readConfigFile(file, warnings);
  for (const name of fromFlags.keys()) {
    if (!fromEnvironment.has(name)) continue;
    throw new ConfigError(
      `--${name} and ${environmentName(name)} are both set: drop one of the two`,
    );
  }
  return new Map([...fromEnvironment, ...fromFlags]);
}

function readFlags(
  args: readonly string[],
  warnings: string[],
  commands: readonly string[],
): Map<string, string> {
  const texts = new Map<string, string>();
  for (let position = 0; position < args.length; position += 1) {
    const argument = args[position] as string;
    const match = /^--?([a-zA-Z][\w-]*)(?:=([\s\S]*))?$/.exec(argument);
    if (match === null) {
      if (commands.includes(argument)) {
        throw new ConfigError(`"${argument}" is a command: put it first, before its flags`);
      }
      const meant = didYouMean(argument, commands);
      const text = `"${argument}" is neither a flag nor a command`;
      throw new ConfigError(`${text}${meant || "; quorate --help lists both"}`);
    }
    const flag = presentFlag(match[1] as string, warnings);
    const { name } = flag;
    const known = FLAGS_BY_NAME.get(name);
    let text = match[2];
    if (text === undefined) {
      const next = args[position + 1];
      if (known?.kind === "boolean" || flag.gate !== undefined) text = "true";
      else if (next !== undefined && !(known === undefined && next.startsWith("-"))) {
        text = next;
        position += 1;
      } else if (known !== undefined) throw new ConfigError(`--${name} needs a value`);
    }
    if (isTakenWithoutEffect(name, text ?? "true", warnings)) continue;
    if (known === undefined) throw new ConfigError(unknownFlag(name, match[1]));
    addText(texts, flag, text ?? "");
  }
  return texts;
}

function isTakenWithoutEffect(name: string, text: string, warnings: string[]): boolean {
  const asItIs = EFFECTLESS_FLAGS.get(name);
  if (asItIs !== undefined) {
    const warning = DEPRECATIONS.get(name) ?? `--${name} has no effect in quorate`;
    if (!asItIs.includes(text)) warnings.push(warning);
    return true;
  }
  return IGNORED_FLAGS.has(name);
}

/** `given` is the name as the user wrote it, if that differs. */
function unknownFlag(name: string, given = name): string {
  if (REMOVED_FLAGS.has(name)) {
    return `unknown flag --${given}: newer versions of etcd don't have it either; leave it out`;
  }
  const meant = didYouMean(name, FLAGS_BY_NAME.keys(), "--");
  return `unknown flag --${given}${meant || "; `quorate help flags` lists them"}`;
}

function readEnvironment(
  environment: Readonly<Record<string, string | undefined>>,
  warnings: string[],
): Map<string, string> {
  const texts = new Map<string, string>();
  for (const [variable, text] of Object.entries(environment)) {
    if (!variable.startsWith("ETCD_") || text === undefined) continue;
    const flag = presentFlag(flagName(variable), warnings);
    if (FLAGS_BY_NAME.has(flag.name)) {
      if (text !== "") addText(texts, flag, text);
    } else if (EFFECTLESS_FLAGS.has(flag.name)) {
      isTakenWithoutEffect(flag.name, text, warnings);
    } else if (!variable.startsWith("ETCD_UNSUPPORTED")) {
      const meant = didYouMean(variable, Array.from(FLAGS_BY_NAME.keys(), environmentName));
      warnings.push(`unrecognized environment variable ${variable}${meant}`);
    }
  }
  return texts;
}

function readConfigFile(path: string, warnings: string[]): Map<string, string> {
  let document: Yaml.Document;
  let parsed: unknown;
  let isLossy: boolean;
  try {
    const saved = decodeSavedText(readFileSync(path));
    ({ isLossy } = saved);
    // The parser is loaded lazily: its 72 modules take 5% of startup, and few members need them.
    const yaml = createRequire(import.meta.url)("yaml") as typeof Yaml;
    // By default the parser prints warnings itself, bypassing the logger.
    document = yaml.parseDocument(saved.text, { logLevel: "error" });
    for (const warning of document.warnings) warnings.push(`${path}: ${firstLine(warning)}`);
    const [error] = document.errors;
    if (error !== undefined) throw error;
    parsed = document.toJS();
  } catch (cause) {
    const reason = cause instanceof Error ? firstLine(cause) : String(cause);
    throw new ConfigError(`--config-file ${path} can't be read: ${reason}`, { cause });
  }
  if (!isMap(parsed)) {
    throw new ConfigError(`--config-file ${path} holds no map of names and values`);
  }
  const texts = new Map<string, string>();
  const read = (place: readonly string[], name: string | undefined, value: unknown): void => {
    if (name === undefined) return;
    const source = (document.getIn(place, true) as Partial<Yaml.Scalar> | undefined)?.source;
    readFileValue({ path, name, value, source }, texts, warnings);
  };
  // etcd matches names case-insensitively.
  for (const [written, value] of Object.entries(parsed)) {
    const name = written.toLowerCase();
    const prefix = TLS_SECTIONS.get(name);
    if (name === DISCOVERY_SECTION && isMap(value)) {
      for (const [place, flag, text] of discoverySettings(value))
        read([written, ...place], flag, text);
    } else if (prefix === undefined) read([written], name, value);
    else if (isMap(value)) {
      for (const [inner, text] of Object.entries(value)) {
        read([written, inner], sectionFlag(prefix, inner.toLowerCase()), text);
      }
    } else if (value !== null) {
      throw new ConfigError(`${path}: ${name} must hold names and values of its own`);
    }
  }
  // Undecodable characters are harmless in comments, so only values are checked.
  if (isLossy && [...texts.values()].some((text) => text.includes("\uFFFD"))) {
    throw new ConfigError(
      `--config-file ${path} is neither UTF-8 nor UTF-16: save it in one of these encodings`,
    );
  }
  if (texts.has("listen-client-urls") && !texts.has("advertise-client-urls")) {
    const fallback = FLAGS_BY_NAME.get("advertise-client-urls")?.default ?? "";
    texts.set("advertise-client-urls", fallback);
    warnings.push(`${path}: advertise-client-urls is missing: advertising ${fallback}`);
  }
  return texts;
}

/** Returns the first line of a parser's error, which says what and where; the rest is an excerpt. */
function firstLine({ message }: Error): string {
  return (message.split("\n")[0] ?? "").replace(/:$/, "");
}

interface FileValue {
  readonly path: string;
  readonly name: string;
  readonly value: unknown;
  /** A scalar's source text in the file. */
  readonly source: string | undefined;
}

function readFileValue(
  { path, name: given, value, source }: FileValue,
  texts: Map<string, string>,
  warnings: string[],
): void {
  const flag = presentFlag(given, warnings);
  const { name } = flag;
  if (value === null || value === undefined || LEFTOVER_NAMES.has(name)) return;
  const text = fileText(value);
  if (isTakenWithoutEffect(name, text ?? "", warnings)) return;
  const known = FLAGS_BY_NAME.get(name);
  if (known === undefined) throw new ConfigError(`${path}: ${unknownFlag(name)}`);
  if (text === undefined) {
    throw new ConfigError(`${path}: ${name} must be a plain value, or a list of them`);
  }
  if (known.kind === "text" && typeof value === "number" && source !== text) {
    warnings.push(
      `${path}: ${name} is ${source}, which YAML reads as the number ${text}: put what you mean in quotes`,
    );
  }
  // A number in a config file is a duration in nanoseconds, as in etcd.
  const isNanoseconds = known.kind === "duration" && typeof value === "number";
  addText(texts, flag, isNanoseconds ? `${value}ns` : text);
}

/** Formats a scalar or a list of scalars as a flag's value. */
function fileText(value: unknown): string | undefined {
  if (typeof value === "string") return value;
  if (typeof value === "number" || typeof value === "boolean") return String(value);
  if (!Array.isArray(value)) return undefined;
  return value.some((item) => typeof item === "object" && item !== null)
    ? undefined
    : value.join(",");
}
