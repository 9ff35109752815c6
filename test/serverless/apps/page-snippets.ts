/** Turns the recipes that docs/client prints into modules of the Worker of `kept-objects.test.ts`. */
import { readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { expect } from "vitest";

export const REFUSED: unknown = expect.stringMatching(
  /lives only in the request that creates it: create one in each/,
);
/** workerd's own advice for I/O while a module loads. */
const NEEDS_HANDLER: unknown = expect.stringMatching(/perform this operation within a handler/);
const NO_COPY: unknown = expect.stringMatching(/name the prefix in QUORATE_REPLICAS/);
const NO_INDEXED_DB: unknown = expect.stringMatching(/IndexedDB/);

interface Snippet {
  /** Its page, and its position among that page's blocks. */
  readonly block: readonly [string, number];
  /** What a request does with the snippet's objects. */
  readonly use: string;
  /** The result or the error if the snippet runs while the module loads. */
  readonly atLoad: unknown;
  /** The same in the request that runs it. */
  readonly fresh: unknown;
  /** The same in a later request, if it differs. */
  readonly kept?: unknown;
}

const ENDS_WITH_REQUEST = { atLoad: REFUSED, fresh: true, kept: REFUSED };

export const SNIPPETS: Record<string, Snippet> = {
  locks: {
    block: ["locks", 0],
    use: "await lock?.release(); await permit.release(); return true;",
    atLoad: NEEDS_HANDLER,
    fresh: true,
  },
  services: {
    block: ["locks", 3],
    use: `const { address } = services.pick(); return address === "10.0.0.7:8080";`,
    ...ENDS_WITH_REQUEST,
  },
  watch: { block: ["watches", 0], use: "", atLoad: REFUSED, fresh: "config/color" },
  liveValue: { block: ["watches", 2], use: "return color.current !== '';", ...ENDS_WITH_REQUEST },
  liveRange: {
    block: ["watches", 3],
    use: "await newest.ready; return newest.current.size === 0;",
    ...ENDS_WITH_REQUEST,
  },
  jobs: {
    block: ["jobs", 0],
    use: "await worker.stop(); return true;",
    ...ENDS_WITH_REQUEST,
    atLoad: NEEDS_HANDLER,
  },
  schedule: { block: ["jobs", 2], use: "await nightly.stop(); return true;", ...ENDS_WITH_REQUEST },
  replica: { block: ["replicas", 0], use: "", atLoad: NO_COPY, fresh: NO_COPY },
  outbox: { block: ["offline", 0], use: "", atLoad: NO_INDEXED_DB, fresh: NO_INDEXED_DB },
};

/** The whole Workers of recipes.md, in its order. */
export const RECIPES = ["flag", "limit", "quota", "session", "lock", "once", "names", "spread"];

export function blocksOf(page: string): string[] {
  const text = readFileSync(
    join(import.meta.dirname, "..", "..", "..", "docs", "client", `${page}.md`),
    "utf8",
  );
  return [...text.matchAll(/```ts\n([^]*?)```/g)].map(([, code = ""]) => code);
}

/** The snippet's objects outlive it, so nothing is disposed of, and it doesn't wait for ever. */
function moduleOf({ block: [page, position], use }: Snippet): string {
  const lines = (blocksOf(page)[position] ?? expect.fail(`${page} has lost a block`)).split("\n");
  const body = lines
    .filter((line) => !/^(import |await \w+\.done;)/.test(line))
    .join("\n")
    .replaceAll("await using ", "const ")
    .replace("console.log(type, key);", "return () => key;");
  return `${lines.filter((line) => line.startsWith("import ")).join("\n")}
    const [writeReport, lead, paint, send, cleanUp, fetch] = Array(6).fill(() => undefined);
    const user = { id: "ada" };
    export default async (store) => { ${body}\n return async () => { ${use} }; };`;
}

/** Unless `SET_UP` is "in each request", the Workers of recipes.md keep their clients. */
const KEPT_STORES = `import { env } from "cloudflare:workers";
  import { openStore as open } from "quorate/edge";
  export { withFunctions } from "quorate/edge";
  const stores = {};
  export const openStore = (given, options) =>
    env.SET_UP === "in each request" ? open(given, options) : (stores[options?.store] ??= open(given, options));
  if (env.SET_UP === "at load") openStore(env);`;

/** Writes a module for each block, and one that exports them as `runSnippet` and `workers`. */
export function writeSnippets(folder: string): void {
  const write = (name: string, code: string): void => writeFileSync(join(folder, name), code);
  const recipes = blocksOf("recipes");
  expect(recipes).toHaveLength(RECIPES.length);
  for (const [position, name] of RECIPES.entries()) {
    write(`${name}.ts`, recipes[position]?.replace('"quorate/edge"', '"./stores.js"') ?? "");
  }
  for (const [name, snippet] of Object.entries(SNIPPETS)) write(`${name}.ts`, moduleOf(snippet));
  write("stores.js", KEPT_STORES);
  const names = Object.keys(SNIPPETS);
  write(
    "snippets.js",
    `import { env } from "cloudflare:workers";
     import { openStore } from "quorate/edge";
     ${[...RECIPES, ...names].map((name) => `import ${name} from "./${name}.ts";`).join("\n")}
     export const workers = { ${RECIPES.join()} };
     const snippets = { ${names.join()} };
     const setUp = (name) => snippets[name](openStore(env)).catch((error) => () => error.message);
     const kept = {};
     if (env.SET_UP === "at load") for (const name in snippets) kept[name] = await setUp(name);
     export async function runSnippet(name) {
       const use = env.SET_UP === "in each request" ? await setUp(name) : (kept[name] ??= await setUp(name));
       return Promise.resolve().then(use).catch((error) => error.message);
     }`,
  );
}
