/** Finds a project's package manager, spells commands in its way, and approves pnpm's build scripts. */
import { dirname, join, relative } from "node:path";
import { valueAt } from "./config-format.ts";
import type { Draft } from "./draft.ts";
import { isOlder } from "./edge-runtime.ts";
import { MANIFEST } from "./manifest.ts";

const PNPM_SETTINGS = "pnpm-workspace.yaml";

const MANAGERS = {
  pnpm: { files: ["pnpm-lock.yaml", PNPM_SETTINGS], exec: "pnpm exec", add: "pnpm add" },
  yarn: { files: ["yarn.lock"], exec: "yarn", add: "yarn add" },
  bun: { files: ["bun.lock", "bun.lockb"], exec: "bunx", add: "bun add" },
  npm: { files: ["package-lock.json", "npm-shrinkwrap.json"], exec: "npx", add: "npm install" },
} as const;

type Name = keyof typeof MANAGERS;

export interface PackageManager {
  readonly name: Name;
  readonly version: string | undefined;
  /** The command that runs an installed program, such as `npx`. */
  readonly exec: string;
  /** The command that adds a dependency. */
  readonly add: string;
  /** The folder of the lock file, relative to the project. In a monorepo it is a parent. */
  readonly root: string;
}

/**
 * The nearest `packageManager` field or lock file decides, up to the repository's root. Without
 * either, the manager that started this process does, which `userAgent` names.
 */
export function findPackageManager(draft: Draft, userAgent: string): PackageManager {
  const running = parseManager(userAgent);
  for (let folder = draft.folder; ; folder = dirname(folder)) {
    const root = relative(draft.folder, folder);
    const has = (file: string): boolean => draft.has(join(root, file));
    const namedIn = (file: string): ReturnType<typeof parseManager> =>
      parseManager(/\bpackageManager"?\s*:\s*"?(.*)/.exec(draft.read(join(root, file)) ?? "")?.[1]);
    const declared = namedIn(MANIFEST);
    const locked = (Object.keys(MANAGERS) as Name[]).filter((n) => MANAGERS[n].files.some(has));
    const name = declared?.name ?? locked.find((each) => each === running?.name) ?? locked[0];
    if (name !== undefined) {
      const known = [declared, running, namedIn("node_modules/.modules.yaml")];
      const version = known.find((each) => each?.name === name)?.version;
      return { ...MANAGERS[name], name, version, root };
    }
    if (has(".git") || folder === dirname(folder)) break;
  }
  const name = running?.name ?? "npm";
  return { ...MANAGERS[name], name, version: running?.version, root: "" };
}

/** Parses `pnpm@10.1.0` and `pnpm/10.1.0 npm/? node/v26`. */
function parseManager(text = ""): { name: Name; version: string } | undefined {
  const [, name, version = ""] = /^(npm|pnpm|yarn|bun)[@/]([\d.]+)/.exec(text) ?? [];
  return name === undefined ? undefined : { name: name as Name, version };
}

/** The release of pnpm that introduced `allowBuilds`. */
const PNPM_ALLOW_BUILDS = "10.26";

/** Whether each package's build script may run. Those that may not come with prebuilt binaries. */
const BUILDS = {
  "cbor-extract": false,
  esbuild: true,
  koffi: false,
  lmdb: false,
  "msgpackr-extract": false,
  sharp: false,
  workerd: true,
};

/** pnpm fails an install until every build script is allowed or denied. Existing decisions stay. */
export function decideBuilds(draft: Draft, { name, version, root }: PackageManager): void {
  if (name !== "pnpm" || (version !== undefined && isOlder(version, PNPM_ALLOW_BUILDS))) return;
  const file = join(root, PNPM_SETTINGS);
  const undecided = [];
  for (const [dependency, value] of Object.entries(BUILDS)) {
    const path = ["allowBuilds", dependency];
    const decision = valueAt(draft.data(file), path);
    if (decision === undefined) draft.insert(file, { path, value, isItem: false }, "allowBuilds");
    else if (typeof decision !== "boolean") undecided.push(`${dependency} to ${value}`);
  }
  if (undecided.length > 0) {
    draft.notes.push(`Before you install, set ${undecided.join(", ")} in allowBuilds of ${file}.`);
  }
}
