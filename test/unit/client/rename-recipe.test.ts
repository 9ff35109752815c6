/** The recipe of docs/client/value-shapes.md for renaming a field, with the code of two neighbouring steps writing. */
import { readFileSync } from "node:fs";
import { stripTypeScriptTypes } from "node:module";
import { runInThisContext } from "node:vm";
import { expect, test } from "vitest";
import { z } from "zod";
import type { Bytes } from "../../../shared/base/bytes.ts";
import { json, schema } from "../../../shared/sdk/client/index.ts";
import type { Codec } from "../../../shared/sdk/client/index.ts";

type Renamed = Codec<{ owners: string[]; title?: string }>;

const PAGE = readFileSync(new URL("../../../docs/client/value-shapes.md", import.meta.url), "utf8");
const [, block = ""] = /## Rename[^]*?```ts\n([^]*?)```/.exec(PAGE) ?? [];
const code = stripTypeScriptTypes(block.replaceAll(/^ *import .*/gm, ""));
const recipe = runInThisContext(
  `({ z, json, schema }) => { ${code}; return [codec, schema(Task)]; }`,
) as (imports: object) => [Renamed, Renamed];
const [writesBoth, writesNew] = recipe({ z, json, schema });

/** One deployed version of the app. Its writes read the stored task first, as `update` does. */
interface Version {
  ownerOf(stored: Bytes): string | undefined;
  assign(stored: Bytes, owner: string): Bytes;
  retitle(stored: Bytes): Bytes;
}

function original(codec: Codec<{ owner: string; title: string }>): Version {
  return {
    ownerOf: (stored) => codec.decode(stored).owner,
    assign: (stored, owner) => codec.encode({ ...codec.decode(stored), owner }),
    retitle: (stored) => codec.encode({ ...codec.decode(stored), title: "old" }),
  };
}

function renamed(codec: Renamed): Version {
  return {
    ownerOf: (stored) => codec.decode(stored).owners[0] ?? "",
    assign: (stored, owner) =>
      codec.encode({ ...codec.decode(stored), owners: owner ? [owner] : [] }),
    retitle: (stored) => codec.encode({ ...codec.decode(stored), title: "new" }),
  };
}

const FIELDS = { title: z.string(), owner: z.string() };
const FIRST = json().encode({ title: "first", owner: "Ada" });
const loose = original(schema(z.looseObject(FIELDS)));
const last = renamed(schema(z.looseObject({ owners: z.array(z.string()) })));

test.for([
  ["old code and step 1", [loose, renamed(writesBoth)]],
  [
    "old code that strips fields and step 1",
    [original(schema(z.object(FIELDS))), renamed(writesBoth)],
  ],
  ["steps 1 and 2", [renamed(writesBoth), renamed(writesNew)]],
] as const)(
  "%s read each other's writes in any order, and the migration keeps them",
  ([, versions]) => {
    const explore = (stored: Bytes, owner: string, writes: number): void => {
      for (const version of versions) expect(version.ownerOf(stored)).toBe(owner);
      expect(last.ownerOf(writesNew.encode(writesNew.decode(stored)))).toBe(owner);
      if (writes === 0) return;
      for (const version of versions) {
        explore(version.retitle(stored), owner, writes - 1);
        for (const next of ["Ada", "Grace", ""])
          explore(version.assign(stored, next), next, writes - 1);
      }
    };
    explore(FIRST, "Ada", 3);
  },
);

test("old code keeps the owners that it can't see, and the migration removes the old field", () => {
  const shared = writesBoth.encode({ title: "first", owners: ["Ada", "Edsger"] });
  const migrated = writesNew.encode(writesNew.decode(loose.assign(shared, "Grace")));
  expect(json().decode(migrated)).toEqual({ title: "first", owners: ["Grace", "Edsger"] });
});
