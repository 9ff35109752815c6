/**
 * The executable as one file.
 *
 * @module-tag slow
 */
import { expect, test } from "vitest";
import { bundle, licensesOf } from "../../../node-runner/bin/bundle.js";

// With one such character, V8 keeps the whole source with two bytes for each, which costs a member 4.7 MiB.
test("it has only ASCII, also in regular expressions, which esbuild doesn't escape", () => {
  expect(bundle().text.match(/.{0,40}\P{ASCII}/u)).toBeNull();
});

test("a package without a file for its license keeps its sources' notices, and its author", () => {
  const protobuf = ["wire/varint.js", "create.js", "clone.js"];
  const licenses = licensesOf([
    ...protobuf.map((file) => `node_modules/@bufbuild/protobuf/dist/esm/${file}`),
    "node_modules/@headless-tree/core/dist/index.mjs",
  ]);
  expect(licenses).toMatch(/Copyright 2008 Google Inc\.[^]*POSSIBILITY OF SUCH DAMAGE/);
  expect(licenses.match(/Buf Technologies/g)).toHaveLength(1);
  expect(licenses).toMatch(/^@headless-tree\/core [\d.]+ \(MIT\)\n\nBy Lukas Bach/m);
});
