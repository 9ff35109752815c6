/**
 * The client's bundle for browsers and Workers: its size, and that it is tree-shaken and has no
 * side effects.
 */
import { join } from "node:path";
import { gzipSync } from "node:zlib";
import { build } from "esbuild";
import { describe, expect, test } from "vitest";
import { CORE_BYTES_MAX, PAGE_BYTES_MAX } from "../../support/bundle-budgets.ts";

const CLIENT = join(import.meta.dirname, "..", "..", "..", "shared", "sdk", "client");

async function bundle(code: string): Promise<string> {
  const { outputFiles } = await build({
    stdin: { contents: code, resolveDir: CLIENT },
    bundle: true,
    external: ["react"],
    minify: true,
    write: false,
    format: "esm",
    platform: "browser",
    target: "es2022",
    logLevel: "error",
  });
  return outputFiles[0]?.text ?? "";
}

const sizeOf = (text: string): number => gzipSync(text, { level: 9 }).length;

describe("the client's bundle", () => {
  test("the core (keys, transactions, watches, leases, both transports) stays within its budget", async () => {
    const code = `export { connect, key, put, get, remove } from "./index.ts";`;
    const core = sizeOf(await bundle(code));
    const all = sizeOf(await bundle(`export * from "./index.ts";`));
    console.log(`client bundle, gzip: core ${core} bytes, everything it exports ${all} bytes`);
    expect(core).toBeLessThanOrEqual(CORE_BYTES_MAX);
  });

  test("a page with functions, a collection and hooks stays within its budget", async () => {
    const code = `
      export { collection, functionsOf, json, schema, tokenFrom } from "./index.ts";
      export { StoreProvider, useLive, useQuery, useStore } from "../react/index.ts";`;
    const page = sizeOf(await bundle(code));
    console.log(`a page's bundle, gzip: ${page} bytes`);
    expect(page).toBeLessThanOrEqual(PAGE_BYTES_MAX);
  });

  test("an unused import leaves no code, and nothing uses eval or Node", async () => {
    const text = await bundle(`import { connect } from "./index.ts"; export const unused = 1;`);
    expect(sizeOf(text)).toBeLessThan(100);
    const whole = await bundle(`export * from "./index.ts"; export * from "./cbor.ts";`);
    expect(whole).not.toMatch(/\beval\(|new Function|require\(|from"node:/);
  });
});
