/**
 * The names that programs rely on, one a line: exports of the package's entries with the methods of their classes,
 * flags, commands, routes of the edge with their parameters, and the edge's settings.
 */
import { readFileSync } from "node:fs";
import { dirname, join } from "node:path";
import { COMMANDS, flagsOf } from "../../node-runner/cli/command-table.ts";
import { FLAGS } from "../../node-runner/config/flags.ts";
import * as node from "../../node-runner/index.ts";
import * as cbor from "../../shared/sdk/client/cbor.ts";
import * as client from "../../shared/sdk/client/index.ts";
import * as testing from "../../shared/sdk/testing/index.ts";
import { COMMON_PARAMETERS } from "../../worker/http/params.ts";
import { ROUTES } from "../../worker/routes.ts";
import { VARIABLES } from "../../worker/settings/variables.ts";

const ROOT = join(import.meta.dirname, "..", "..");

export function offeredNames(): string[] {
  const names = [
    ...exportsOf("client", client),
    ...exportsOf("client/cbor", cbor),
    ...exportsOf("testing", testing),
    ...exportsOf("node", node),
    ...typesOf("client", "shared/sdk/client/index.ts"),
    ...typesOf("testing", "shared/sdk/testing/index.ts"),
    // It can be loaded in workerd alone.
    ...typesOf("edge", "worker/edge.ts"),
    ...FLAGS.flatMap(({ name, choices = [] }) => [
      `flag --${name}`,
      ...choices.map((choice) => `flag --${name}=${choice}`),
    ]),
    ...commands(),
    ...routes(),
    ...settings(),
  ];
  return [...new Set(names)].toSorted();
}

function exportsOf(entry: string, module: Readonly<Record<string, unknown>>): string[] {
  return Object.entries(module).flatMap(([name, value]) => {
    if (typeof value !== "function") return [`${entry} ${name}`];
    const statics = Object.getOwnPropertyNames(value).filter(
      (each) => !(each in Function.prototype),
    );
    const own = classesOf(value).flatMap((each) => [
      ...Object.getOwnPropertyNames(each.prototype),
      ...fieldsOf(each),
    ]);
    return [
      `${entry} ${name}`,
      ...statics.filter((each) => each !== "prototype").map((each) => `${entry} ${name}.${each}`),
      ...own.filter((each) => each !== "constructor").map((each) => `${entry} ${name}#${each}`),
    ];
  });
}

/** A class and those that it extends, whose methods it has too; none for a function that is no class. */
function classesOf(type: unknown): { readonly prototype: object }[] {
  if (typeof type !== "function" || type.prototype === undefined) return [];
  return [type, ...classesOf(Object.getPrototypeOf(type))];
}

/** The public fields of a class, which precede its constructor. */
function fieldsOf(type: unknown): string[] {
  const text = String(type);
  if (!text.startsWith("class")) return [];
  const [head = ""] = text.split("constructor(");
  return [...head.matchAll(/^\s+(\w+)\s*[;=]/gm)].map(([, name = ""]) => name);
}

/** What `export { ... }`, `export function` and `export * from` of a source name, types too. */
function typesOf(entry: string, path: string): string[] {
  const text = readFileSync(join(ROOT, path), "utf8");
  const lists = [...text.matchAll(/^export (?:type )?\{([^}]*)\}/gm)];
  const named = lists
    .flatMap(([, list = ""]) => list.replace(/\/\*[^]*?\*\//g, "").split(","))
    .map((each) => each.trim());
  named.push(...(text.match(/(?<=^export function )\w+/gm) ?? []));
  const further = [...text.matchAll(/^export \* from "([^"]+)"/gm)].map(([, from = ""]) =>
    join(dirname(path), from),
  );
  return [
    ...named.filter((name) => name !== "").map((name) => `${entry} ${name}`),
    ...(/^export default /m.test(text) ? [`${entry} default`] : []),
    ...further.flatMap((each) => typesOf(entry, each)),
  ];
}

function commands(): string[] {
  return COMMANDS.flatMap((command) => [
    `command ${command.name}`,
    ...flagsOf(command).map((flag) => `command ${command.name} --${flag.name}`),
  ]);
}

/** All that the routes accept, which is more than the OpenAPI document offers to generators. */
function routes(): string[] {
  return ROUTES.flatMap(({ id, tag, method, path, parameters, headers = [] }) => {
    const inPath = path.match(/(?<=\{)\w+/g) ?? [];
    const names = new Set([
      ...inPath,
      ...parameters,
      ...Object.keys(COMMON_PARAMETERS),
      ...headers,
    ]);
    const route = `route ${method} ${path}`;
    return [route, `${route} as ${tag}.${id}`, ...[...names].map((name) => `${route} ${name}`)];
  });
}

/** Variables and bindings of the Worker. */
function settings(): string[] {
  const template = readFileSync(join(ROOT, "wrangler.toml"), "utf8");
  const source = readFileSync(join(ROOT, "worker/upstream/bindings.ts"), "utf8");
  const variables = [
    ...Object.values(VARIABLES).map(({ name }) => name),
    ...((source + template).match(/QUORATE_[A-Z_]+/g) ?? []),
  ];
  const bindings = [...template.matchAll(/^#? ?(?:name|class_name|binding) = "(\w+)"/gm)];
  return [
    ...variables.map((name) => `setting ${name}`),
    ...bindings.map(([, name]) => `binding ${name}`),
  ];
}
