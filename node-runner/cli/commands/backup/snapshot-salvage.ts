/** `snapshot save --salvage`: saves what is intact of a damaged member, and prints a line for each loss. */
import { dirname } from "node:path";
import { RpcError } from "../../../../shared/api/errors.ts";
import { messageOf } from "../../../../shared/base/message-of.ts";
import { decodeSalvage } from "../../../../shared/peer/backup/salvage-stream.ts";
import type { ClusterClient } from "../../../network/client/cluster-client.ts";
import { isUnknownCall } from "../../../network/client/unknown-call.ts";
import { etcdFile } from "../../../storage/backup/replayed-state.ts";
import { withScratchBackend } from "../../../storage/backup/scratch.ts";
import type { Loss } from "../../../storage/salvage/loss.ts";
import { salvage, type SalvageSource } from "../../../storage/salvage/salvage.ts";
import { salvageOfDirectory } from "../../../storage/salvage/stopped-member.ts";
import { save, SaveError } from "../../../storage/snapshot/save.ts";
import type { CommandOutput, ParsedArgs } from "../../command.ts";
import { quote } from "../../output/go-text.ts";
import { withClient } from "../../target/target.ts";

const OFFLINE_ADVICE = "If a Node member can't send its data, stop it, and pass its --data-dir";

/** Throws `SaveError`. */
export async function salvageSnapshot(
  path: string,
  parsed: ParsedArgs,
  output: CommandOutput,
): Promise<void> {
  const printed = new Set<string>();
  const report = (loss: Loss): void => {
    const line = lineOf(loss);
    if (!printed.has(line)) output.out(`${line}\n`);
    printed.add(line);
  };
  const saveFrom = (source: SalvageSource): Promise<void> =>
    withScratchBackend(dirname(path), async (backend) => {
      const view = await salvage(source, backend, report);
      await save({ path, stream: etcdFile({ pin: () => view }) }).finally(() => view.release());
    }).catch((cause: unknown) => {
      throw new SaveError(messageOf(cause) + adviceFor(cause), { cause });
    });
  if (parsed.isFlag("data-dir")) {
    const walDir = parsed.text("wal-dir") || undefined;
    await saveFrom(salvageOfDirectory({ dataDir: parsed.text("data-dir"), walDir }));
  } else await withClient(parsed, (client) => saveFrom(received(client)));
  if (printed.size === 0) output.out("Nothing was skipped\n");
  output.out(`Snapshot saved at ${path}\n`);
}

/** Returns the sentences to append to an error. Wrong credentials are no reason to stop a member. */
function adviceFor(error: unknown): string {
  if (isUnknownCall(error)) return `. The server needs Quorate 0.6.0 or later. ${OFFLINE_ADVICE}`;
  if (!(error instanceof RpcError)) return "";
  const isRefused = ["invalidArgument", "unauthenticated", "permissionDenied"].includes(
    error.status,
  );
  return isRefused ? "" : `. ${OFFLINE_ADVICE}`;
}

async function* received(client: ClusterClient): SalvageSource {
  for await (const { blob } of client.salvage()) yield decodeSalvage(blob);
}

function lineOf(loss: Loss): string {
  switch (loss.kind) {
    case "key":
      return `Skipped key ${quote(loss.key)}: its newest version, of revision ${loss.revision} or later, can't be verified`;
    case "version":
      return `Skipped an old version of ${quote(loss.key)}, of revision ${loss.revision}`;
    case "range": {
      const first = loss.first === undefined ? "the first" : quote(loss.first);
      const last = loss.last === undefined ? "the last" : quote(loss.last);
      return `Skipped unknown keys: some from ${first} to ${last} may be missing`;
    }
    case "unconfirmed":
      return `Check ${quote(loss.key)}: a later change or deletion may be lost`;
    case "lease":
      return `Check ${quote(loss.key)}: its lease was damaged, and now has a TTL of ${loss.ttlSeconds} seconds`;
    case "write": {
      const end = loss.rangeEnd.length === 0 ? "" : ` up to ${quote(loss.rangeEnd)}`;
      return `Check ${quote(loss.key)}${end}: the outcome of a last write may depend on what was damaged`;
    }
    case "warning":
      return `Warning: ${loss.text}`;
  }
}
