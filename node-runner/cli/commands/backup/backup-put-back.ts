/** `backup restore --prefix`: shows what would change in the running store, asks, and then changes it. */
import { createInterface } from "node:readline";
import { RpcError } from "../../../../shared/api/errors.ts";
import { utf8 } from "../../../../shared/base/bytes.ts";
import type { StateMachine } from "../../../../shared/peer/state/state-machine.ts";
import { PutBack } from "../../../storage/backup/put-back.ts";
import type { ClusterClient } from "../../../network/client/cluster-client.ts";
import { CommandFailure, EXIT } from "../../command.ts";
import type { CommandOutput, ParsedArgs } from "../../command.ts";
import { quote } from "../../output/go-text.ts";
import { ProgressLine } from "../../output/progress.ts";
import { CollectionGuard } from "../keys/collection-guard.ts";

/** More keys are only counted, except with `--dry-run`. */
const SHOWN_KEYS_MAX = 50;

export async function putBackPrefix(
  { client, state }: { readonly client: ClusterClient; readonly state: StateMachine },
  parsed: ParsedArgs,
  output: CommandOutput,
): Promise<void> {
  const isSet = (flag: string): boolean => parsed.isFlag(flag) && parsed.boolean(flag);
  const isDryRun = isSet("dry-run");
  const deletesNewer = isSet("delete-newer");
  const putBack = new PutBack(client, state, utf8(parsed.text("prefix")));
  const guard = new CollectionGuard(client, false);
  const changes = await showChanges(putBack, guard, { isDryRun, deletesNewer }, output);
  if (changes === 0 || isDryRun) return;
  if (!isSet("yes") && !(await confirm(`Change ${keys(changes)}? [y/N] `))) {
    throw new CommandFailure("nothing was changed: pass --yes to make these changes", EXIT.failed);
  }
  const progress = new ProgressLine(output);
  const counts = { written: 0, skipped: 0 };
  const onKey = (): void => progress.show(() => `${counts.written} of ${changes} keys changed`);
  try {
    await putBack.apply({ deletesNewer, onKey }, counts);
  } catch (cause) {
    if (!(cause instanceof RpcError)) throw cause;
    const isFull = cause.code === "quotaExceeded";
    const remedy = isFull
      ? `Raise the quota${deletesNewer ? "" : " or pass --delete-newer"}, and run`
      : "Run";
    const text = `${cause.message}\n${counts.written} of ${changes} keys were changed. ${remedy} the command again for the rest.`;
    throw new CommandFailure(text, EXIT.failed, { cause });
  } finally {
    progress.end();
  }
  output.out(`Changed ${keys(counts.written)}\n`);
  if (counts.skipped === 0) return guard.checkTouched(output);
  throw new CommandFailure(
    `${counts.skipped} keys were left alone, because they were written or expired after the comparison: run the command again to see them`,
    EXIT.failed,
  );
}

/** Returns the number of keys that would change. */
async function showChanges(
  putBack: PutBack,
  guard: CollectionGuard,
  { isDryRun, deletesNewer }: { readonly isDryRun: boolean; readonly deletesNewer: boolean },
  output: CommandOutput,
): Promise<number> {
  const labels = { missing: "create ", changed: "revert ", newer: "delete ", expired: "expired" };
  const counts = { missing: 0, changed: 0, newer: 0, expired: 0 };
  const progress = new ProgressLine(output);
  let compared = 0;
  let listed = 0;
  const onKey = (): void => {
    compared += 1;
    progress.show(() => `${compared} keys compared`);
  };
  try {
    for await (const { kind, key } of putBack.differences(onKey)) {
      counts[kind] += 1;
      if (kind === "newer" && !deletesNewer) continue;
      await guard.touch(key);
      listed += 1;
      if (listed > SHOWN_KEYS_MAX && !isDryRun) continue;
      progress.end();
      output.out(`${labels[kind]} ${quote(key)}\n`);
      await output.drained?.();
    }
  } finally {
    progress.end();
  }
  const { missing, changed, newer, expired } = counts;
  const deleted = deletesNewer ? newer : 0;
  const lines = [
    listed > SHOWN_KEYS_MAX &&
      !isDryRun &&
      `and ${listed - SHOWN_KEYS_MAX} more: --dry-run lists all`,
    `${missing} to create, ${changed} to revert, ${deleted} to delete, of ${compared} keys`,
    newer > deleted && `${newer} keys that are not in the backup stay: --delete-newer deletes them`,
    expired > 0 && `${expired} keys are not put back, because their leases or TTLs have ended`,
  ];
  for (const line of lines) if (line !== false) output.out(`${line}\n`);
  return missing + changed + deleted;
}

function keys(count: number): string {
  return count === 1 ? "1 key" : `${count} keys`;
}

/** Without a terminal there is nobody to ask. */
async function confirm(question: string): Promise<boolean> {
  if (!process.stdin.isTTY) return false;
  const terminal = createInterface({ input: process.stdin, output: process.stderr });
  const reply = await new Promise<string>((resolve) => {
    terminal.once("close", () => resolve("")).question(question, resolve);
  });
  terminal.close();
  return /^y(es)?$/i.test(reply.trim());
}
