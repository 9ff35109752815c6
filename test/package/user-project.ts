/** A user's project outside the checkout, whose commands run without the checkout's tools. */
import { execFile, execFileSync } from "node:child_process";
import { cpSync, existsSync, mkdirSync, readFileSync, symlinkSync } from "node:fs";
import { delimiter, join } from "node:path";
import { promisify } from "node:util";
import { onTestFinished } from "vitest";
import { Child } from "../support/processes/child.ts";

/** Variables of the npm script and the test runner around this process. npm's registry settings stay. */
const INHERITED =
  /^(npm_(?!config_)|npm_config_(local_prefix|workspaces)$|INIT_CWD$|NODE(_ENV|_COMPILE_CACHE)?$|VITEST|QUORATE_)/;

/** Removes the checkout's tools from this process's environment, and so from its children's. */
export function leaveCheckout(): void {
  const { env } = process;
  for (const name of Object.keys(env)) if (INHERITED.test(name)) Reflect.deleteProperty(env, name);
  const folders = (env["PATH"] ?? "").split(delimiter);
  Object.assign(env, {
    PATH: folders
      .filter((folder) => !folder.endsWith(join("node_modules", ".bin")))
      .join(delimiter),
    npm_config_audit: "false",
    npm_config_prefer_offline: "true",
    npm_config_update_notifier: "false",
    WRANGLER_SEND_METRICS: "false",
    WRANGLER_HIDE_BANNER: "true",
    CLOUDFLARE_CF_FETCH_ENABLED: "false",
    NO_COLOR: "1",
  });
}

const ROOT = join(import.meta.dirname, "..", "..");

/** Copies the checkout's sources, so that uncommitted changes are tested too. */
export function copyWorkingTree(copy: UserProject): void {
  const listed = execFileSync("git", ["ls-files", "-coz", "--exclude-standard"], { cwd: ROOT });
  for (const path of listed.toString().split("\0")) {
    if (path !== "" && existsSync(join(ROOT, path))) cpSync(join(ROOT, path), copy.path(path));
  }
}

export function linkModules(copy: UserProject): void {
  symlinkSync(join(ROOT, "node_modules"), copy.path("node_modules"));
}

export class UserProject {
  readonly folder: string;

  constructor(folder: string) {
    mkdirSync(folder, { recursive: true });
    this.folder = folder;
  }

  path(...parts: string[]): string {
    return join(this.folder, ...parts);
  }

  read(...parts: string[]): string {
    return readFileSync(this.path(...parts), "utf8");
  }

  /** Runs a shell command and returns its standard output. Rejects with all its output if it fails. */
  async run(command: string): Promise<string> {
    const done = promisify(execFile)("sh", ["-c", command], { cwd: this.folder });
    // A command that prompts would otherwise wait until the test's timeout.
    done.child.stdin?.end();
    const { stdout } = await done.catch((error: { stdout?: string; stderr?: string }) => {
      throw new Error(`${command}: ${error.stdout}\n${error.stderr}`);
    });
    return stdout;
  }

  /** Starts a server in a process group of its own, as a terminal does. It is stopped with the test at the latest. */
  async serve(
    command: string,
    readyText: string,
  ): Promise<{ log: string; ctrlC(): Promise<void> }> {
    const child = await Child.start({
      command: "sh",
      args: ["-c", `exec ${command}`],
      cwd: this.folder,
      detached: true,
    });
    const ctrlC = async (): Promise<void> => {
      try {
        process.kill(-child.pid, "SIGINT");
      } catch {
        // The group is empty.
      }
      await child.ended();
    };
    onTestFinished(ctrlC);
    await child.logged(readyText, 120_000);
    return {
      get log() {
        return child.log;
      },
      ctrlC,
    };
  }
}
