/**
 * The types of the package's entries still fit the programs that were written for each release.
 *
 * @module-tag slow
 */
import { globSync, readFileSync, writeFileSync } from "node:fs";
import { dirname, join } from "node:path";
import { beforeAll, describe, expect, test } from "vitest";
import { typeBreaks } from "../released/type-breaks.ts";
import { readTypes } from "../released/type-graph.ts";
import type { TypeGraph } from "../released/type-graph.ts";
import { TYPES_FILE, offeredTypes, recordedTypes } from "../released/types.ts";
import { PACKAGE_SOURCES } from "../support/package-sources.ts";
import { makeTempDir, removeTempDir } from "../support/processes/temp-dir.ts";

const RELEASED = join(import.meta.dirname, "..", "released");

/**
 * These have got an optional type argument. The comparison knows a generic mapped type only by its text, so
 * `client/json-form.test.ts` has the programs that must still compile.
 */
const FUNCTION_CLIENT = ["quorate/client functionsOf()", "quorate/client FunctionClient"];

/** It has become `any`, so that a binding with the DOM's types fits. Every program that compiled still does. */
const FETCHER_BODY = "Fetcher.fetch(init).body";

/** It has gained the optional `origin`. The comparison knows a generic intersection only by its text. */
const CALL_REQUEST = "Caller.call(request)";

/**
 * Types that were changed on purpose after a release. A query's bounds have got their index's types, and
 * `client/collections/bounds.test.ts` has the programs that must still compile.
 */
const RETYPED: Readonly<Record<string, readonly string[]>> = {
  f892446: [
    "CollectionOptions.indexes",
    "Records.query(index)",
    "Records.query(options)",
    "TxRecords.query(index)",
    "TxRecords.query(options)",
    ...FUNCTION_CLIENT,
    FETCHER_BODY,
    CALL_REQUEST,
  ],
  // The type of its queries is compared as text, and has gained the record's type for indexes of fields.
  c00d536: [...FUNCTION_CLIENT, "quorate/client collection()", FETCHER_BODY, CALL_REQUEST],
  "3d876e5": ["quorate/client collection()", FETCHER_BODY, CALL_REQUEST],
};

const NEWEST_RELEASE = "0.5.0";

/** The members that the newest release's types have gained for apps. An internal one is tagged instead. */
const ADDED = new Set<string>(["clusterId", "label", "share", "stack"]);

/** Returns the members of the graph's named types, as `[type, member]`. */
function membersOf({ shapes }: TypeGraph): (readonly [string, string])[] {
  return shapes.flatMap((shape) => {
    if (shape.kind !== "object" || shape.name === "") return [];
    return shape.properties.map(({ name }) => [shape.name, name] as const);
  });
}

describe("the package", () => {
  const releases = globSync(`*/${TYPES_FILE}`, { cwd: RELEASED }).map(dirname);
  let offered: TypeGraph;
  beforeAll(() => {
    offered = offeredTypes();
  });

  test("is compared in every entry", () => {
    const entries = Object.keys(offered.values).map((name) => name.split(" ")[0]);
    expect(new Set(entries)).toEqual(new Set(PACKAGE_SOURCES.keys()));
    expect(releases).not.toEqual([]);
  });

  test("publishes no new internals in a released type", () => {
    const released = membersOf(recordedTypes(join(RELEASED, NEWEST_RELEASE)));
    const types = new Set(released.map(([type]) => type));
    const known = new Set(released.map((member) => member.join(".")));
    const unlisted = membersOf(offered).filter(
      ([type, name]) => types.has(type) && !ADDED.has(name),
    );
    expect(unlisted.map((member) => member.join(".")).filter((name) => !known.has(name))).toEqual(
      [],
    );
  });

  test.each(["tsconfig.build.json", "worker/tsconfig.build.json"])(
    "%s strips internals, as the comparison assumes",
    (path) => {
      const config: unknown = JSON.parse(readFileSync(join(RELEASED, "..", "..", path), "utf8"));
      expect(config).toMatchObject({ compilerOptions: { stripInternal: true } });
    },
  );

  test.each(releases)("breaks no type of %s", (release) => {
    const before = recordedTypes(join(RELEASED, release));
    expect(typeBreaks({ before, after: offered }, RETYPED[release])).toEqual([]);
  });
});

const SAMPLE = `
  interface Options { ttl?: number; order?: "up" | "down"; onError?: (error: Error) => void }
  export interface Entry<Value> { value: Value; state: "new" | "old"; note?: string }
  export declare class Store<Value> {
    private secret: number;
    constructor(url: string);
    get(key: string | Uint8Array, options?: Options): Promise<Entry<Value>>;
    add(by: number): number;
    add(by: bigint): bigint;
    as<Other>(sample: Other): Store<Other>;
  }
  export declare function lock(store: Store<string>, ...names: string[]): void;
  export type Unused = { size: number };
`;

/** Each change replaces a text of the sample. It is compatible unless it names a break. */
const CHANGES: readonly (readonly [find: string, replace: string, broken?: string])[] = [
  ["ttl?: number", "ttl?: number; signal?: Date"],
  ["ttl?: number", "ttl?: number | string"],
  ['"up" | "down"', "string"],
  ["error: Error", "error: Error, attempt: number"],
  ["value: Value", "value: Value; revision: number"],
  ['"new" | "old"', '"new" | "old" | "gone"'],
  ["note?:", "note:"],
  ["private secret: number", "close(): void"],
  ["url: string", "address?: string, token?: string"],
  ["Options", "Settings"],
  ["export type", "export const more = 1; export type"],
  ["function lock", "function hold", "sample lock is gone"],
  ["export type", "type", "sample Unused is gone"],
  ["export declare class", "export type { Store }; declare class", "sample Store is gone"],
  ["size:", "\n/** @internal */\nsize:", "Unused.size is gone"],
  ["size:", "bytes:", "Unused.size is gone"],
  ["ttl?: number;", "", "Options.ttl is gone"],
  ["ttl?:", "ttl:", "Options.ttl is now required"],
  ['"up" | "down"', '"up"', 'Options.order can no longer be "down"'],
  ["error: Error", "error: Error | null", "Options.onError(error) can now be null"],
  ["value:", "value?:", "Entry.value can now be missing"],
  ["string | Uint8Array", "string", "Store.get(key) can no longer be Uint8Array"],
  [", options?: Options", "", "Store.get(options) is gone"],
  ["<Entry<Value>>", "<Entry<Value> | undefined>", "Store.get() can now be undefined"],
  ["add(by: bigint): bigint;", "", "Store.add has lost a signature"],
  ["as<Other>", "as<Other extends object>", "Store.as(Other) was unknown, and is object"],
  ["url: string", "url: string, token: string", "new Store(token) is now required"],
  ["constructor", "private constructor", "new Store has lost a signature"],
  ["string[]", "number[]", "sample lock(...names) was string, and is number"],
];

describe("the comparison", () => {
  let graph: TypeGraph;
  beforeAll(() => {
    const folder = makeTempDir("types");
    const project = join(folder, "tsconfig.json");
    writeFileSync(project, JSON.stringify({ compilerOptions: { strict: true, lib: ["ES2023"] } }));
    const sources = [...CHANGES.map(([find, replace]) => SAMPLE.replaceAll(find, replace)), SAMPLE];
    expect(new Set(sources).size).toBe(sources.length);
    const modules = sources.map((source, position) => {
      const file = join(folder, `${position}.ts`);
      writeFileSync(file, source);
      return { name: String(position), file, project };
    });
    graph = readTypes(modules);
    return () => removeTempDir(folder);
  });

  /** The module at a position, under the name `sample`. */
  function moduleAt(position: number): TypeGraph {
    const select = (exports: TypeGraph["values"]): TypeGraph["values"] => {
      const own = Object.entries(exports).filter(([name]) => name.startsWith(`${position} `));
      return Object.fromEntries(own.map(([name, id]) => [name.replace(/^\d+/, "sample"), id]));
    };
    return { ...graph, values: select(graph.values), types: select(graph.types) };
  }

  for (const [position, [find, replace, broken]] of CHANGES.entries()) {
    test(`${broken === undefined ? "accepts" : "rejects"} '${replace}' for '${find}'`, () => {
      const breaks = typeBreaks({ before: moduleAt(CHANGES.length), after: moduleAt(position) });
      expect(breaks).toEqual(broken === undefined ? [] : [broken]);
    });
  }
});
