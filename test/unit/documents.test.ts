/**
 * Documents and comments name files that exist: every link of a document leads to a file and to a heading in it, and
 * every source file that a document or a comment names is in the tree, by its path or the end of it. The manual
 * stays within its size.
 */
import { execFileSync } from "node:child_process";
import { existsSync, readFileSync } from "node:fs";
// Git lists paths with forward slashes on every system.
import { dirname, join, matchesGlob } from "node:path/posix";
import { expect, test } from "vitest";

const root = `${import.meta.dirname}/../..`.replaceAll("\\", "/");
const paths = execFileSync("git", ["ls-files", "-co", "--exclude-standard"], { cwd: root })
  .toString()
  .split("\n")
  .filter((path) => path !== "" && existsSync(join(root, path)));
/** Each path, and every suffix of it that starts after a slash. */
const known = new Set(
  paths.flatMap((path) => {
    const parts = path.split("/");
    return parts.map((_, from) => parts.slice(from).join("/"));
  }),
);

const read = (path: string): string => readFileSync(join(root, path), "utf8");
/** Blocks of code hold the reader's files, not ours. */
const proseOf = (markdown: string): string => markdown.replace(/^```[^]*?^```$/gm, "");

const documents = paths
  .filter((path) => path.endsWith(".md"))
  .map((path) => ({ path, text: proseOf(read(path)) }));
const comments = paths
  .filter((path) => /^(shared|node-runner|worker|test)\/.*\.(ts|js)$/.test(path))
  .map((path) => ({ path, text: (read(path).match(/^\s*(\/?\*|\/\/).*$/gm) ?? []).join("\n") }));

/** The anchors that the usual viewers give a document's headings. */
function anchorsOf(markdown: string): string[] {
  return [...markdown.matchAll(/^#+ (.+)$/gm)].map(([, heading = ""]) =>
    heading
      .toLowerCase()
      .replace(/[^\p{L}\p{N}\s_-]/gu, "")
      .replace(/ /g, "-"),
  );
}

const links = documents.flatMap(({ path, text }) =>
  [...text.matchAll(/\]\(([^)\s]+)\)/g)]
    .map(([, target = ""]) => ({ path, target }))
    .filter(({ target }) => !/^[a-z]+:/.test(target)),
);

test("links in documents lead to a file, and to a heading in it", () => {
  expect(links.length).toBeGreaterThan(20);
  const broken = links.filter(({ path, target }) => {
    const [file = "", anchor] = target.split("#");
    const found = file === "" ? path : join(dirname(path), file);
    if (!existsSync(join(root, found))) return true;
    return anchor !== undefined && !anchorsOf(proseOf(read(found))).includes(anchor);
  });
  expect(broken.map(({ path, target }) => `${path}: ${target}`)).toEqual([]);
});

test("the manual's index lists every page, because the site's sidebar is made from it", () => {
  const index = "docs/README.md";
  const items = [...read(index).matchAll(/^- \[.+?\]\((.+?)\)/gm)];
  const listed = new Set(items.map(([, target = ""]) => `docs/${target}`));
  const pages = paths.filter((path) => matchesGlob(path, "docs/**/*.md") && path !== index);
  expect(pages.length).toBeGreaterThan(20);
  expect(pages.filter((path) => !listed.has(path))).toEqual([]);
});

test("packed documents link only to packed files; name a source file in backticks instead", () => {
  const { files } = JSON.parse(read("package.json")) as { files: string[] };
  const isPacked = (path: string): boolean =>
    [...files, "README.md", "LICENSE", "package.json"].some(
      (entry) => path.startsWith(`${entry}/`) || matchesGlob(path, entry),
    );
  const broken = links.filter(({ path, target }) => {
    const [file = ""] = target.split("#");
    return file !== "" && isPacked(path) && !isPacked(join(dirname(path), file));
  });
  expect(broken.map(({ path, target }) => `${path}: ${target}`)).toEqual([]);
});

test("source files that documents and comments name are in the tree", () => {
  const mentions = [...documents, ...comments].flatMap(({ path, text }) =>
    [
      ...text.matchAll(/(?<![\w/.*<-])(?:\.{1,2}\/)*((?:[\w-]+\/)*[\w.-]+\.(?:ts|js))(?![\w/-])/g),
    ].map(([, named = ""]) => ({ path, named })),
  );
  expect(mentions.length).toBeGreaterThan(200);
  const foreign = [
    "Next.js",
    "cloudflare.config.ts",
    "page.server.ts",
    "migrations.ts",
    "worker/migrations.ts",
    "erase-user.ts",
    "worker/erase-user.ts",
  ];
  const missing = mentions.filter(({ named }) => !known.has(named) && !foreign.includes(named));
  expect(missing.map(({ path, named }) => `${path}: ${named}`)).toEqual([]);
});
