/** `init` adds the store to a Worker project, or makes a new one, and says what to do next. */
import { existsSync } from "node:fs";
import { dirname, join, resolve } from "node:path";
import { messageOf } from "../../../../shared/base/message-of.ts";
import { ProjectError } from "../../project/draft.ts";
import { planInit } from "../../project/init-plan.ts";
import { MANIFEST } from "../../project/manifest.ts";
import { nextSteps } from "../../project/next-steps.ts";
import { CONFIG_NAMES } from "../../project/wrangler-config.ts";
import { CommandFailure, EXIT } from "../../command.ts";
import type { Action } from "../../command.ts";

/** R2's rule for the name of a bucket. */
const BUCKET_NAME = /^[a-z0-9][a-z0-9-]{1,61}[a-z0-9]$/;

export const init: Action = async (parsed, output) => {
  const [given, ...extra] = parsed.positionals;
  if (extra.length > 0) throw new CommandFailure("init takes one folder at most");
  const option = (name: string): string | undefined =>
    parsed.isFlag(name) ? parsed.text(name) : undefined;
  const backupBucket = option("backup-bucket");
  if (backupBucket !== undefined && !BUCKET_NAME.test(backupBucket)) {
    throw new CommandFailure(
      "--backup-bucket must be 3 to 63 lowercase letters, digits and dashes",
    );
  }
  const isBeside = parsed.boolean("beside");
  if (isBeside && parsed.isFlag("entry")) {
    throw new CommandFailure(
      "--entry puts the store into the app, and --beside doesn't: keep only one",
    );
  }
  const folder = resolve(given ?? ".");
  if (given === undefined) checkIsProjectRoot(folder);

  const userAgent = process.env["npm_config_user_agent"];
  const plan = explained("nothing was changed", () =>
    planInit(folder, { entry: option("entry"), isBeside, backupBucket, userAgent }),
  );
  const { draft } = plan;
  const isDryRun = parsed.boolean("dry-run");
  if (!isDryRun) explained("correct that, and run init again", () => draft.write());
  const [created, changed] = isDryRun ? ["would create", "would change"] : ["created", "changed"];
  const lines = draft.changes.map(
    ({ name, isNew, additions }) => `${isNew ? created : changed} ${name}: ${additions.join(", ")}`,
  );
  if (lines.length === 0) lines.push("The project has the store already; nothing was changed.");
  else if (!isDryRun) lines.push("", ...nextSteps(plan, given, backupBucket !== undefined));
  output.out([...lines, ...draft.notes.map((note) => `\nNote: ${note}`), ""].join("\n"));
  return EXIT.done;
};

/** Turns a refusal or an error of the file system into a message. */
function explained<Result>(outcome: string, step: () => Result): Result {
  try {
    return step();
  } catch (cause) {
    if (!(cause instanceof ProjectError) && !Object.hasOwn(Object(cause), "syscall")) throw cause;
    throw new CommandFailure(`${messageOf(cause)} (${outcome})`, EXIT.failed, { cause });
  }
}

/** In a subfolder of a Worker, such as `src`, init would otherwise make a second project. */
function checkIsProjectRoot(folder: string): void {
  for (let each = folder; each !== dirname(each); each = dirname(each)) {
    const has = (name: string): boolean => existsSync(join(each, name));
    const isWorker = CONFIG_NAMES.some(has);
    if (isWorker && each !== folder) {
      const text = `this folder is inside the Worker project ${each}: run init there, or \`npx quorate init .\` for a new project here`;
      throw new CommandFailure(text, EXIT.failed);
    }
    if (isWorker || has(MANIFEST)) return;
  }
}
