/** Every error that can reach an app has a code, and the reference says what to do about each code. */
import { globSync, readFileSync } from "node:fs";
import { join } from "node:path";
import { expect, test } from "vitest";
import { ERROR_CODES } from "../../../shared/api/errors.ts";
import { CAUSE_CODES } from "../../../shared/base/cause-codes.ts";
import { encodeFailure, failureOf } from "../../../shared/wire/link-values.ts";
import { REMEDIES } from "../../support/error-remedies.ts";

const ROOT = join(import.meta.dirname, "..", "..", "..");

/** The console shows its errors to people, and etcd's protocols have no field for a code. */
const EXEMPT = /^shared.(console|peer.gateway|peer.proto)|cause-codes/;

const sources = globSync("{shared,worker}/**/*.ts", { cwd: ROOT })
  .filter((path) => !EXEMPT.test(path))
  .map((path) => ({ path, text: readFileSync(join(ROOT, path), "utf8") }));
const allText = sources.map(({ text }) => text).join("\n");

/** These subclasses have `RpcError`'s own constructor. */
const plainClasses = allText.match(/(?<=class )\w+(?= extends RpcError \{\})/g) ?? [];
const CONSTRUCTION = new RegExp(
  `new (?:${["RpcError", ...plainClasses].join("|")})\\(|extends RpcError \\{\\n(?:(?!\\n\\})[^])*?super\\(`,
  "g",
);

/** Returns the arguments of each call of `RpcError`'s constructor that passes no code. */
function withoutCode(text: string): string[] {
  const calls = [...text.matchAll(CONSTRUCTION)].map((match) => {
    const start = match.index + match[0].length;
    let end = start;
    for (let depth = 1; depth > 0 && end < text.length; end += 1) {
      if (text[end] === "(") depth += 1;
      if (text[end] === ")") depth -= 1;
    }
    return text.slice(start, end - 1);
  });
  return calls.filter((call) => !/[{,]\s+code(: (?!undefined)|,| \})/.test(call));
}

test("an error without a code is noticed, also in a subclass", () => {
  expect(withoutCode("new RpcError(a, f(b), { cause }); g({ code })")).toEqual([
    "a, f(b), { cause }",
  ]);
  expect(withoutCode("class A extends RpcError {\n  constructor() { super(a, b); }\n}")).toEqual([
    "a, b",
  ]);
  expect(withoutCode('new RpcError(a, f(b), { code: "closed" })')).toEqual([]);
});

test("every error has a code: choose one in cause-codes.ts, or add one there", () => {
  expect(sources.length).toBeGreaterThan(500);
  const found = sources.flatMap(({ path, text }) =>
    withoutCode(text).map((call) => `${path}: ${call}`),
  );
  expect(found).toEqual([]);
});

test("every cause code is in use", () => {
  expect(CAUSE_CODES.filter((code) => !allText.includes(`"${code}"`))).toEqual([]);
});

test("a cause code crosses the link, and the five fields that 0.4.0 reads are as without it", () => {
  const failure = { status: "unavailable", message: "", outcome: "none", retryable: true } as const;
  for (const code of CAUSE_CODES) {
    const fields = encodeFailure({ ...failure, code });
    expect(failureOf(fields).code).toBe(code);
    expect(fields.slice(0, 5)).toEqual(["unavailable", "", null, false, true]);
  }
});

test("every code has exactly one remedy", () => {
  const explained = Object.values(REMEDIES).flatMap((rows) => rows.flatMap(([codes]) => codes));
  expect(explained.toSorted()).toEqual([...new Set(ERROR_CODES)].toSorted());
  expect(explained).toHaveLength(ERROR_CODES.length);
});

const INTRODUCTION = `# Error codes

<!-- This page is generated from test/support/error-remedies.ts. -->

These are the values of an \`RpcError\`'s \`code\`. [Errors](../client/errors.md) shows how to handle them, and when a retry is safe.
Over HTTP, the code is in the [problem's](../http-api.md#errors) \`errorCode\`.
`;

test("the reference is current", async () => {
  const sections = Object.entries(REMEDIES).map(([topic, remedies]) => {
    const rows = remedies.map(([codes, text]) => `| \`${codes.join("`, `")}\` | ${text} |\n`);
    return `## ${topic}\n\n| Code | What happened, and what to do |\n|---|---|\n${rows.join("")}`;
  });
  const page = [INTRODUCTION, ...sections].join("\n");
  await expect(page).toMatchFileSnapshot(join(ROOT, "docs", "reference", "errors.md"));
});
