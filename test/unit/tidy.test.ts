/**
 * Checks the rules of the tree that no linter knows: layers, cycles, headers, determinism, and
 * texts that belong to one file. A failure names the path and what is allowed. Exceptions are
 * listed below, each with its reason.
 */
import { execFileSync } from "node:child_process";
import { existsSync, readFileSync } from "node:fs";
// Git lists paths with forward slashes on every system.
import { dirname, join, normalize } from "node:path/posix";
import { describe, expect, test } from "vitest";

const root = `${import.meta.dirname}/../..`.replaceAll("\\", "/");

/** The folders and packages that each layer may import besides itself. */
const LAYERS: Readonly<Record<string, readonly string[]>> = {
  "shared/base": [],
  "shared/raft": ["shared/base"],
  "shared/backend": ["shared/base"],
  "shared/mvcc": ["shared/base", "shared/backend"],
  "shared/lease": ["shared/base", "shared/backend"],
  "shared/wire": ["shared/base", "shared/raft"],
  "shared/auth": ["shared/base", "shared/backend", "shared/wire"],
  "shared/api": ["shared/base"],
  "shared/peer": [
    "shared/base",
    "shared/raft",
    "shared/backend",
    "shared/mvcc",
    "shared/lease",
    "shared/wire",
    "shared/auth",
    "shared/api",
  ],
  "shared/transport": ["shared/base", "shared/api", "shared/wire"],
  "shared/sdk/client": ["shared/base", "shared/api", "shared/wire", "shared/transport"],
  "shared/app-health": ["shared/base", "shared/api", "shared/sdk/client"],
  "shared/console": [
    "shared/base",
    "shared/api",
    "shared/transport",
    "shared/sdk/client",
    "shared/app-health",
  ],
  "shared/sdk/adapters": ["shared/base", "shared/api", "shared/transport", "shared/sdk/client"],
  "shared/sdk/react": ["shared/base", "shared/api", "shared/transport", "shared/sdk/client"],
  "shared/functions": [
    "shared/base",
    "shared/wire",
    "shared/auth",
    "shared/api",
    "shared/peer",
    "shared/transport",
    "shared/sdk/client",
  ],
  "shared/replica": [
    "shared/base",
    "shared/backend",
    "shared/mvcc",
    "shared/wire",
    "shared/auth",
    "shared/api",
    "shared/peer",
    "shared/transport",
  ],
  "shared/sdk/replica": [
    "shared/base",
    "shared/backend",
    "shared/mvcc",
    "shared/wire",
    "shared/auth",
    "shared/api",
    "shared/peer",
    "shared/transport",
    "shared/sdk/client",
    "shared/replica",
  ],
  "shared/sdk/testing": [
    "shared/base",
    "shared/raft",
    "shared/backend",
    "shared/wire",
    "shared/api",
    "shared/peer",
    "shared/transport",
    "shared/sdk/client",
    "shared/functions",
  ],
  // It serves `worker/proxy`, which imports nothing of workerd.
  "node-runner": ["shared/*", "worker"],
  worker: ["shared/*"],
  examples: [],
  test: ["shared/*", "node-runner", "worker", "examples"],
};

/** The one import against that table. `Functions.serve` keeps the runner out of bundles without a declaration. */
const UPWARD_IMPORT = {
  path: "shared/sdk/client/functions/functions.ts",
  target: "shared/functions/runner.ts",
};

/** The layers inside the client and the two hosts, bottom up. Entry points stand above all of them. */
const INNER_LAYERS = {
  "shared/sdk/client": [
    "data",
    "transactions",
    "store",
    "live",
    "coordination",
    "limits",
    "jobs",
    "collections",
    "functions",
  ],
  worker: ["http", "settings", "auth", "sql", "cluster", "host", "upstream", "objects", "api"],
  "node-runner": ["system", "network", "storage", "config", "member", "proxy", "cli"],
};

const NODE_ENTRY_POINTS = ["bin", "client.ts", "index.ts", "main.ts"];

/** The folders whose results must be the same on every member. */
const REPLICATED = ["base", "raft", "backend", "mvcc", "lease", "wire", "auth", "peer/state"].map(
  (each) => `shared/${each}/`,
);

/** The names that they must not use: clock, randomness, concurrency and the runtime are passed in. */
const IMPURE =
  /\b(async|await|Promise|setTimeout|setInterval|setImmediate|queueMicrotask|Date\.now|new Date|Math\.random|performance|crypto|console|process)\b/;

/** The timers of hosts and clients, which the replicated logic must not import. */
const TIME = "shared/base/time/";

/** Interfaces that speak of a promise, for hosts; they hold no logic. */
const IMPURE_EXCEPTIONS: Readonly<Record<string, string>> = {
  "shared/backend/backend.ts": "an interface whose close and install are the host's to wait for",
  "shared/backend/memory-backend.ts": "implements those two",
  "shared/base/deferred.ts": "for hosts and clients",
};

/** Files that may name a skip. */
const SKIPPING_FILES: Readonly<Record<string, string>> = {
  "test/unit/tidy.test.ts": "holds the rule",
  "test/support/processes/tools.ts":
    "counts and prints the skip of a suite whose external tool is missing",
};

/** The width limit of comments; the formatter wraps code. */
const COMMENT_WIDTH_MAX = 120;

interface Source {
  readonly path: string;
  readonly text: string;
  readonly lines: readonly string[];
}

const sources = listSources();
const production = sources.filter(({ path }) => !path.startsWith("test/"));

function listSources(): readonly Source[] {
  const listed = execFileSync("git", ["ls-files", "-co", "--exclude-standard"], { cwd: root });
  return listed
    .toString()
    .split("\n")
    // Frameworks prescribe the names and imports of these apps' files.
    .filter((path) => !path.startsWith("test/package/apps/"))
    .filter((path) => /^(shared|node-runner|worker|examples|test)\/.*\.(tsx?|js)$/.test(path))
    .filter((path) => !path.startsWith("shared/api/gen/") && existsSync(join(root, path)))
    .map((path) => {
      const text = readFileSync(join(root, path), "utf8");
      return { path, text, lines: text.split("\n") };
    });
}

function layerOf(path: string): string {
  const parts = path.split("/");
  if (parts[0] !== "shared") return parts[0] as string;
  return parts.slice(0, parts[1] === "sdk" ? 3 : 2).join("/");
}

/** Types and what is loaded only when it is needed count too. */
function importsOf(source: Source): string[] {
  const pattern = /^(?:import|export)\b[^"';]*?from\s+"(\.[^"]+)"|\bimport\s*\(?\s*"(\.[^"]+)"/gm;
  return [...source.text.matchAll(pattern)].map((match) =>
    normalize(join(dirname(source.path), (match[1] ?? match[2]) as string)),
  );
}

function cyclesOf(graph: ReadonlyMap<string, readonly string[]>): string[] {
  const done = new Set<string>();
  const cycles: string[] = [];
  const visit = (path: string, trail: readonly string[]): void => {
    if (trail.includes(path)) {
      cycles.push([...trail.slice(trail.indexOf(path)), path].join(" -> "));
      return;
    }
    if (done.has(path)) return;
    for (const next of graph.get(path) ?? []) visit(next, [...trail, path]);
    done.add(path);
  };
  for (const path of graph.keys()) visit(path, []);
  return cycles;
}

/** Those of `places` that break a rule, as `path: what`; the assertion shows them all. */
function expectNone(places: readonly string[]): void {
  expect(places).toEqual([]);
}

describe("layers", () => {
  test("imports go only where the table allows", () => {
    const wrong: string[] = [];
    for (const source of sources) {
      const from = layerOf(source.path);
      const allowed = LAYERS[from] ?? [];
      for (const target of importsOf(source)) {
        const to = layerOf(target);
        const seen = to.startsWith("shared/") ? [to, "shared/*"] : [to];
        if (source.path === UPWARD_IMPORT.path && target === UPWARD_IMPORT.target) continue;
        if (to === from || seen.some((each) => allowed.includes(each))) continue;
        wrong.push(`${source.path} imports ${target}; allowed: ${allowed.join(", ") || "nothing"}`);
      }
    }
    expectNone(wrong);
  });

  test.each(Object.entries(INNER_LAYERS))(
    "a layer of %s imports only those below it",
    (top, layers) => {
      const rankOf = (path: string): number => {
        const rank = layers.indexOf(path.slice(top.length).split("/")[1] ?? "");
        return rank === -1 ? layers.length : rank;
      };
      const wrong = production
        .filter(({ path }) => layerOf(path) === top)
        .flatMap((source) =>
          importsOf(source)
            .filter((target) => layerOf(target) === top && rankOf(target) > rankOf(source.path))
            .map((target) => `${source.path} imports ${target}; bottom up: ${layers.join(", ")}`),
        );
      expectNone(wrong);
    },
  );

  test("everything in node-runner is in a layer, or is an entry point", () => {
    const known = [...INNER_LAYERS["node-runner"], ...NODE_ENTRY_POINTS];
    const paths = production
      .map(({ path }) => path)
      .filter((path) => layerOf(path) === "node-runner");
    expectNone(paths.filter((path) => !known.includes(path.split("/")[1] ?? "")));
  });

  test("no modules import each other in a cycle", () => {
    expectNone(cyclesOf(new Map(production.map((each) => [each.path, importsOf(each)]))));
  });

  test.each(["worker", "node-runner"])("no folders of %s import each other in a cycle", (top) => {
    const graph = new Map<string, string[]>();
    for (const source of production.filter(({ path }) => layerOf(path) === top)) {
      const from = dirname(source.path);
      // A folder and its subfolders are parts of one thing.
      const isApart = (to: string): boolean =>
        !`${to}/`.startsWith(`${from}/`) && !`${from}/`.startsWith(`${to}/`);
      const targets = importsOf(source).map(dirname).filter(isApart);
      graph.set(from, [...new Set([...(graph.get(from) ?? []), ...targets])]);
    }
    expectNone(cyclesOf(graph));
  });

  test("shared imports neither Node nor Cloudflare", () => {
    const wrong = production
      .filter(({ path }) => path.startsWith("shared/"))
      .filter(({ text }) => /from "(node|cloudflare):/.test(text))
      .map(({ path }) => path);
    expectNone(wrong);
  });
});

test("the replicated logic names no clock, chance, concurrency or runtime", () => {
  const wrong: string[] = [];
  for (const source of sources) {
    const { path, lines } = source;
    if (!REPLICATED.some((folder) => path.startsWith(folder))) continue;
    if (path in IMPURE_EXCEPTIONS || path.startsWith(TIME)) continue;
    if (importsOf(source).some((target) => target.startsWith(TIME))) wrong.push(`${path}: ${TIME}`);
    for (const [position, line] of lines.entries()) {
      const code = line.replace(/\/\/.*|^\s*\*.*|\/\*.*?\*\//g, "").replace(/"[^"]*"|`[^`]*`/g, "");
      if (IMPURE.test(code)) wrong.push(`${path}:${position + 1}: ${line.trim()}`);
    }
  }
  expectNone(wrong);
});

test("the code that runs functions takes its clock and timers from its host", () => {
  const runtimeTime =
    /\b(setTimeout|setInterval|setImmediate|Date\.now|new Date|performance|AbortSignal\.timeout)\b|\/(platform|real-time|signals)\.ts|\bruntimeTimer\b/;
  const wrong = production
    .filter(({ path }) => layerOf(path) === "shared/functions")
    .filter(({ path, text }) => path !== "shared/functions/timers.ts" && runtimeTime.test(text))
    .map(({ path }) => `${path}: use HostTimers (shared/functions/timers.ts)`);
  const inObjects = production
    .filter(({ path }) => /^worker\/(objects|host)\//.test(path))
    .filter(({ text }) => /\bRUNTIME_TIMERS\b/.test(text))
    .map(({ path }) => `${path}: pass the object's ObjectTimers`);
  const unscheduled = production
    .filter(({ path }) => layerOf(path) === "shared/functions")
    .flatMap(({ text }) => text.match(/\b(pause|within|settledWithin|limit)\([^;]*/g) ?? [])
    .filter((call) => !call.includes("scheduleOf("));
  expectNone([...wrong, ...inObjects, ...unscheduled]);
});

describe("files", () => {
  test("are named in kebab case", () => {
    expectNone(sources.map(({ path }) => path).filter((path) => !/^[a-z0-9./-]+$/.test(path)));
  });

  test("open with a header that says what they are for", () => {
    const wrong = sources.filter(({ text }) => !/^(#!.*\n)?\/\*\*/.test(text));
    expectNone(wrong.map(({ path }) => path));
  });

  test(`have comments of at most ${COMMENT_WIDTH_MAX} columns`, () => {
    const wrong: string[] = [];
    for (const { path, lines } of sources) {
      for (const [position, line] of lines.entries()) {
        if (line.length > COMMENT_WIDTH_MAX && /^\s*(\/?\*|\/\/)/.test(line))
          wrong.push(`${path}:${position + 1}: ${line.length} wide`);
      }
    }
    expectNone(wrong);
  });

  test("exceptions still exist and are still needed", () => {
    const byPath = new Map(sources.map((each) => [each.path, each]));
    const stale = Object.keys(IMPURE_EXCEPTIONS).filter(
      (path) => !IMPURE.test(byPath.get(path)?.text ?? ""),
    );
    expectNone(stale);
  });

  test("no two classes share a name", () => {
    const paths = new Map<string, string[]>();
    for (const { path, text } of production.filter((each) => layerOf(each.path) !== "examples")) {
      for (const [, name = ""] of text.matchAll(/^(?:export )?(?:abstract )?class (\w+)/gm)) {
        paths.set(name, [...(paths.get(name) ?? []), path]);
      }
    }
    const shared = [...paths].filter(([, each]) => each.length > 1);
    expectNone(shared.map(([name, each]) => `${name}: ${each.join(", ")}`));
  });

  test("etcd's error texts appear only in the error table", () => {
    const wrong = production
      .filter(({ path }) => path !== "shared/api/errors.ts")
      .filter(({ text }) => /["'`]etcdserver: /.test(text))
      .map(({ path }) => path);
    expectNone(wrong);
  });

  test("the Worker and shared code log only lines that log-json.ts has escaped and bounded", () => {
    const raw =
      /^(?! *(\*|\/\/)).*\bconsole\.\w+\((?!\s*(logJson|errorJson|logLine|logStack)\().*/gm;
    expectNone(
      production
        .filter(({ path }) => /^(worker|shared)\//.test(path))
        .flatMap(({ path, text }) => (text.match(raw) ?? []).map((line) => `${path}: ${line}`)),
    );
  });

  test("commands write only to their escaped output", () => {
    expectNone(
      production
        .filter(({ path }) => path.startsWith("node-runner/cli/commands/"))
        .filter(({ text }) => /\bconsole\.\w+\(|\bstd(out|err)\.write\(/.test(text))
        .map(({ path }) => path),
    );
  });

  test("tests are neither switched off nor left as the only ones", () => {
    const wrong: string[] = [];
    for (const { path, lines } of sources) {
      if (path in SKIPPING_FILES) continue;
      for (const [position, line] of lines.entries()) {
        if (/\b(test|it|describe)\.(only|skip|todo|fails)\(/.test(line))
          wrong.push(`${path}:${position + 1}`);
      }
    }
    expectNone(wrong);
  });
});

test("the lock file names each optional package of every platform, and no download address", () => {
  const lock = JSON.parse(readFileSync(join(root, "package-lock.json"), "utf8")) as {
    packages: Record<string, { optionalDependencies?: Record<string, string>; resolved?: string }>;
  };
  const missing: string[] = [];
  for (const [path, entry] of Object.entries(lock.packages)) {
    if (entry.resolved?.startsWith("http") === true) missing.push(`${path}: resolved`);
    for (const name of Object.keys(path === "" ? {} : (entry.optionalDependencies ?? {}))) {
      const places = [`${path}/node_modules/${name}`, `node_modules/${name}`];
      if (!places.some((place) => place in lock.packages)) missing.push(`${path}: ${name}`);
    }
  }
  expectNone(missing);
});
