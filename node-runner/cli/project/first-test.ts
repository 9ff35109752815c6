/** Adds a first test of the store to a project, without changing how its other tests run. */
import type { Draft } from "./draft.ts";
import { dependencyOn } from "./manifest.ts";
import { testText, vitestConfigText } from "./templates.ts";

export interface FirstTest {
  readonly command: string;
  /** The packages that the test needs. */
  readonly tools: readonly string[];
}

const PLUGIN = "@cloudflare/vitest-plugin";
const SEPARATE_CONFIG = "vitest.quorate.config.mts";
const EXTENSIONS = ["ts", "mts", "cts", "js", "mjs", "cjs"];

/** Matches version ranges that end below vitest 4.1, which the plugin needs. */
const OLD_VITEST = /^([\^~=]?[0-3]\b|[~=]?4\.0\b)/;

const CONFIGS = [...named("vitest.config"), ...named("vite.config")];

/** Matches a configuration whose tests run in workerd, with the bindings of a wrangler configuration. */
const IN_WORKERD = /@cloudflare\/vitest-[^]*configPath/;

function named(stem: string): string[] {
  return EXTENSIONS.map((ending) => `${stem}.${ending}`);
}

/** Returns the names of vitest's configurations whose tests get the app's bindings. */
export function workerdTestConfigs(draft: Draft): string[] {
  return [...CONFIGS, SEPARATE_CONFIG].filter((name) => IN_WORKERD.test(draft.read(name) ?? ""));
}

/** Returns undefined if the project has the test already, or can't run it. */
export function addFirstTest(
  draft: Draft,
  { config, entries }: { config: string; entries: readonly string[] },
): FirstTest | undefined {
  const exists = (stem: string): boolean => named(stem).some((name) => draft.has(name));
  if (exists("test/quorate.test") || exists("test/quorate.workerd")) return undefined;
  const isTypeScript = entries.some((file) => /\.m?tsx?$/.test(file));
  const extension = isTypeScript ? "ts" : "js";
  const create = (stem: string): string => {
    draft.create(`${stem}.${extension}`, testText(isTypeScript), "a first test");
    return `${stem}.${extension}`;
  };

  const current = CONFIGS.map((name) => draft.read(name)).find((text) => text !== undefined);
  if (current !== undefined && IN_WORKERD.test(current)) {
    create("test/quorate.test");
    return { command: "vitest run", tools: [] };
  }
  const vitest = dependencyOn(draft, "vitest");
  if (vitest !== undefined && OLD_VITEST.test(vitest)) {
    draft.notes.push(
      `No test was added, because ${PLUGIN} needs vitest 4.1, and the project has ${vitest}. Upgrade it, and run init again.`,
    );
    return undefined;
  }
  const tools = ["vitest", PLUGIN];
  const hasRunner = ["vitest", "jest", "mocha", "ava"].some((name) => dependencyOn(draft, name));
  if (current === undefined && !hasRunner && !draft.has("test")) {
    create("test/quorate.test");
    draft.create("vitest.config.mts", vitestConfigText(config), "tests run in workerd");
    return { command: "vitest run", tools };
  }
  // The project's tests run outside workerd. This one gets a name that vitest and jest don't match.
  const text = vitestConfigText(config, create("test/quorate.workerd"));
  if (!draft.has(SEPARATE_CONFIG)) draft.create(SEPARATE_CONFIG, text, "runs it in workerd");
  return { command: `vitest run --config ${SEPARATE_CONFIG}`, tools };
}
