/** Runs a program of this folder against the sources of a release, or against today's. */
import { execFile } from "node:child_process";
import { readFileSync, readdirSync, symlinkSync, writeFileSync } from "node:fs";
import { basename, dirname, join } from "node:path";
import { promisify } from "node:util";
import { bundle } from "../../node-runner/cli/dev/edge.ts";
import { ROOT } from "../runner/plan.ts";
import { freePorts } from "../support/processes/ports.ts";
import { makeTempDir, removeTempDir } from "../support/processes/temp-dir.ts";

/** What each case of a program has printed, by its name. */
export type Results = Record<string, string>;

type ExportTarget = string | { readonly [condition: string]: ExportTarget | undefined };

/** Its offset is no whole hour, and workerd always runs in UTC. */
const TIME_ZONE = "America/St_Johns";
const PROGRAM_MILLISECONDS_MAX = 100_000;

/** Returns the source of an entry point, as the package at `root` exports it. */
function sourceOf(root: string, entry: string, runtime: "node" | "workerd"): string {
  const manifest = readFileSync(join(root, "package.json"), "utf8");
  let target = (JSON.parse(manifest) as { exports: Record<string, ExportTarget> }).exports[
    `./${entry}`
  ];
  while (typeof target === "object")
    target = target["import"] ?? target[runtime] ?? target["default"];
  if (target === undefined) throw new Error(`the package exports no quorate/${entry}`);
  return join(root, target.replace("./dist/", "").replace(/\.js$/, ".ts"));
}

/** `program` is relative to this folder. Its Worker is named after it, as `app.worker.js` is. */
export async function runProgram(program: string, root: string): Promise<Results> {
  const source = join(import.meta.dirname, dirname(program));
  const folder = makeTempDir("program");
  const name = basename(program, ".js");
  try {
    symlinkSync(join(ROOT, "node_modules"), join(folder, "node_modules"));
    writeFileSync(join(folder, "package.json"), '{ "type": "module" }');
    for (const file of readdirSync(source)) {
      if (!file.startsWith(`${name}.`) && file !== "kit.js") continue;
      const runtime = file.endsWith(".worker.js") ? "workerd" : "node";
      const text = readFileSync(join(source, file), "utf8").replaceAll(
        /"quorate\/([\w/-]+)"/g,
        (_, entry: string) => JSON.stringify(sourceOf(root, entry, runtime)),
      );
      writeFileSync(join(folder, file), text);
      if (runtime === "workerd")
        writeFileSync(join(folder, "worker.js"), await bundle(join(folder, file)));
    }
    const env = {
      ...process.env,
      TZ: TIME_ZONE,
      PROGRAM_COMMAND: join(root, "node-runner", "main.ts"),
      PROGRAM_PORTS: (await freePorts(2)).join(),
    };
    const options = { cwd: folder, env, timeout: PROGRAM_MILLISECONDS_MAX };
    const { stdout } = await promisify(execFile)(process.execPath, [`${name}.js`], options);
    const lines = [...stdout.matchAll(/^case (.*?) => (.*)$/gm)];
    return Object.fromEntries(lines.map(([, title = "", result = ""]) => [title, result]));
  } finally {
    removeTempDir(folder);
  }
}
