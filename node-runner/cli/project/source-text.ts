/** Finds places in JavaScript and TypeScript configuration files, and inserts there. It is no parser. */
import { spliced } from "./config-format.ts";
import { newlineIn } from "./text-file.ts";

const STRING_OR_COMMENT =
  /("(?:\\.|[^"\\\n])*"|'(?:\\.|[^'\\\n])*'|`(?:\\.|[^`\\])*`)|\/\/.*|\/\*[^]*?\*\//g;

/** Returns the text with spaces in place of its comments, so that offsets stay the same. */
export function withoutComments(text: string): string {
  return text.replace(STRING_OR_COMMENT, (all, quoted?: string) => quoted ?? blank(all));
}

function blank(text: string): string {
  return " ".repeat(text.length);
}

/** Quotes a string as the file's imports do. */
export function quotedAsIn(text: string, value: string): string {
  const quote = /\bfrom\s*(["'])/.exec(withoutComments(text))?.[1] ?? '"';
  return quote + value + quote;
}

/** The beginning of the exported object, which `defineConfig` or an arrow function may wrap. */
const EXPORTED_OBJECT =
  /\bexport\s+default\s*(?:\w+\s*\(\s*)?(?:(?:async\s*)?\([^()]*\)\s*=>\s*\(\s*)?\{/;

/**
 * Returns the offset behind the bracket that opens the object or array literal at `path` in the
 * default export, or in the object whose beginning `root` matches. Returns undefined if there is no literal there.
 */
export function literalAt(
  text: string,
  path: readonly string[],
  root = EXPORTED_OBJECT,
): number | undefined {
  const code = text.replace(STRING_OR_COMMENT, blank);
  const start = root.exec(code);
  let offset = start === null ? undefined : start.index + start[0].length;
  for (const key of path) if (offset !== undefined) offset = propertyIn(code, offset, key);
  return offset;
}

function propertyIn(code: string, from: number, key: string): number | undefined {
  let depth = 0;
  const tokens = code.slice(from).matchAll(/(?:(\w+)\s*:\s*)?[[{(]|[\]})]/g);
  for (const { index, 0: token, 1: name } of tokens) {
    if (depth === 0 && name === key && !token.endsWith("(")) return from + index + token.length;
    depth += /[\]})]/.test(token) ? -1 : 1;
    if (depth < 0) break;
  }
  return undefined;
}

/** Inserts a first item or property at an offset from `literalAt`, on a line of its own if the next one has one. */
export function withFirstItem(text: string, offset: number, item: string): string {
  const rest = text.slice(offset);
  if (/^\s*[\]}]/.test(rest)) return spliced(text, offset, item);
  const lineBreak = /^\r?\n[ \t]*/.exec(rest)?.[0];
  return spliced(text, offset, lineBreak === undefined ? `${item}, ` : `${lineBreak}${item},`);
}

/** Inserts an import before the first one, in its style. */
export function withImport(text: string, names: string, module: string): string {
  const code = withoutComments(text);
  const semicolon = /\bfrom\s*["'].*["'];/.test(code) ? ";" : "";
  const line = `import { ${names} } from ${quotedAsIn(text, module)}${semicolon}`;
  return spliced(text, Math.max(0, code.search(/^(import|export)\b/m)), line + newlineIn(text));
}
