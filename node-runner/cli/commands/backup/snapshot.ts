/**
 * The commands `snapshot save|status|restore`, with the flags of etcdctl and etcdutl. Exit codes: 0
 * done, 1 failed, 2 wrong usage. `save` has etcdctl's: 5 failed, 128 wrong usage.
 */
import { randomUUID } from "node:crypto";
import { basename } from "node:path";
import { RpcError } from "../../../../shared/api/errors.ts";
import { bootstrapIdentity } from "../../../storage/data-dir/cluster-identity.ts";
import { parseClusterMap, peerUrl } from "../../../network/url.ts";
import { placeProblem } from "../../../member/discovery/same-host.ts";
import { openSnapshot } from "../../../storage/snapshot/open-snapshot.ts";
import type { HashCheck } from "../../../storage/snapshot/open-snapshot.ts";
import { openReadable, SnapshotFileError } from "../../../storage/snapshot/readable-file.ts";
import {
  assertDirectoriesUnused,
  restore,
  RestoreError,
} from "../../../storage/snapshot/restore.ts";
import { save, SaveError } from "../../../storage/snapshot/save.ts";
import type {
  CopiedState,
  RowSource,
  SnapshotSource,
} from "../../../storage/snapshot/snapshot-source.ts";
import { uploadSnapshot } from "../../../storage/snapshot/upload.ts";
import { GivenFileError } from "../../../network/tls/pem-file.ts";
import { SignInError } from "../../../network/client/member-client.ts";
import { ProgressLine } from "../../output/progress.ts";
import { targetFlagOf, targetOf, withClient } from "../../target/target.ts";
import { CommandFailure, EXIT } from "../../command.ts";
import type { Action, CommandOutput, ParsedArgs } from "../../command.ts";
import { boxTable, fieldLines, sizeText } from "../../output/show.ts";

/** Makes a command that takes one file. Expected errors become exit codes. */
function fileCommand(
  body: (path: string, parsed: ParsedArgs, output: CommandOutput) => Promise<void>,
): Action {
  return async (parsed, output) => {
    const [path, ...more] = parsed.positionals;
    if (path === undefined || more.length > 0) {
      throw new CommandFailure(`${parsed.command.name} needs one file`);
    }
    try {
      await body(path, parsed, output);
      return EXIT.done;
    } catch (error) {
      // etcdctl ends a save with 2 if the sign-in fails, and with 5 for any other failure.
      const isSignIn = error instanceof SaveError && error.cause instanceof SignInError;
      throw failureOf(error, isSignIn ? EXIT.noConnection : EXIT.interrupted);
    }
  };
}

/** Turns an expected error of a save or a restore into a `CommandFailure`. Others are returned as they are. */
export function failureOf(error: unknown, saveCode: number): unknown {
  const isExpected = [SnapshotFileError, RestoreError, SaveError, GivenFileError].some(
    (kind) => error instanceof kind,
  );
  const isOwn = error instanceof CommandFailure || error instanceof RpcError;
  const isSystem = error instanceof Error && "code" in error && !isOwn;
  if (!isExpected && !isSystem) return error;
  const { message, cause } = error as Error;
  return new CommandFailure(message, error instanceof SaveError ? saveCode : EXIT.failed, {
    cause,
  });
}

/** Opens a snapshot for `body`, and adds the file's name to errors about its content. */
async function withSnapshot<Result>(
  path: string,
  options: { readonly checkHash: HashCheck },
  body: (source: SnapshotSource) => Result | Promise<Result>,
): Promise<Result> {
  let close = (): void => {};
  try {
    const file = openReadable(path);
    close = () => file.close();
    return await body(openSnapshot(file, options));
  } catch (cause) {
    if (!(cause instanceof SnapshotFileError)) throw cause;
    throw new SnapshotFileError(`${path} is not a usable snapshot: ${cause.message}`, { cause });
  } finally {
    close();
  }
}

export const snapshotSave = fileCommand(async (path, parsed, output) => {
  const isOffline = parsed.isFlag("data-dir");
  if (isOffline ? !parsed.boolean("salvage") : parsed.isFlag("wal-dir")) {
    throw new CommandFailure(
      "to read a stopped member's files, pass both --salvage and --data-dir",
    );
  }
  if (!isOffline && (await targetOf(parsed)).endpoints.length > 1) {
    throw new CommandFailure("a snapshot is taken from one member: name a single endpoint");
  }
  if (parsed.boolean("salvage")) {
    const { salvageSnapshot } = await import("./snapshot-salvage.ts");
    return salvageSnapshot(path, parsed, output);
  }
  const progress = new ProgressLine(output);
  const onProgress = (bytes: number): void => progress.show(() => `${sizeText(bytes)} saved`);
  const version = await withClient(parsed, (client) =>
    save({ path, stream: client.snapshot(), onProgress }),
  ).finally(() => progress.end());
  output.out(`Snapshot saved at ${path}\n`);
  if (version !== "") output.out(`Server version ${version}\n`);
});

export const snapshotStatus = fileCommand(async (path, parsed, output) => {
  const form = parsed.text("write-out");
  if (!["simple", "json", "table", "fields"].includes(form)) {
    throw new CommandFailure(`--write-out is "${form}": it must be simple, json, table or fields`);
  }
  const { hash, revision, totalKeys, totalBytes, version } = await withSnapshot(
    path,
    { checkHash: "whereThere" },
    (source) => source.status(),
  );
  if (form === "json") {
    const json = { hash, revision, totalKey: totalKeys, totalSize: totalBytes, version };
    return output.out(`${JSON.stringify(json)}\n`);
  }
  if (form === "fields") {
    const fields = [
      ["Hash", hash],
      ["Revision", revision],
      ["Keys", totalKeys],
      ["Size", totalBytes],
      ["Version", version],
    ] as const;
    return output.out(fieldLines(fields));
  }
  const row = [hash.toString(16), revision, totalKeys, sizeText(totalBytes), version].map(String);
  if (form === "simple") return output.out(`${row.join(", ")}\n`);
  output.out(boxTable(["hash", "revision", "total keys", "total size", "version"], [row]));
});

/** The flags that describe a Node member. */
export const MEMBER_FLAGS = [
  "data-dir",
  "wal-dir",
  "name",
  "initial-cluster",
  "initial-cluster-token",
  "initial-advertise-peer-urls",
];

export const snapshotRestore = fileCommand(async (path, parsed, output) => {
  const checkHash = parsed.boolean("skip-hash-check") ? "never" : "always";
  const restoreFrom = await prepareRestore(parsed, output);
  await withSnapshot(path, { checkHash }, (source) =>
    restoreFrom(source, `${basename(path)} (${source.kind}'s format)`),
  );
  await warnOfUnchangedStore(parsed, output);
});

/** Other commands use a project's local store if they name no target, so a user may expect that of a restore. */
async function warnOfUnchangedStore(parsed: ParsedArgs, output: CommandOutput): Promise<void> {
  if (isToEdge(parsed) || MEMBER_FLAGS.some((flag) => parsed.has(flag))) return;
  const { findLocalStore } = await import("../../project/local-store.ts");
  const local = findLocalStore(".");
  if (local === undefined) return;
  output.err(
    "Warning: that is a new data directory for a Node member. This project's local store is unchanged.\n" +
      "To copy data into it, use `quorate export` and `quorate import --replace --without-jobs`.\n" +
      `An empty store also takes this snapshot, and runs its jobs: pass --edge=${local.url ?? "URL"} and --token.\n`,
  );
}

/** Checks the flags of the target, and returns a function that restores to it and prints the result. */
export async function prepareRestore(
  parsed: ParsedArgs,
  output: CommandOutput,
): Promise<(source: RowSource, sourceName: string) => Promise<void>> {
  const bumpRevision = bumpOf(parsed);
  const restoreFrom = isToEdge(parsed) ? toEdge(parsed, output) : await toDirectory(parsed, output);
  return async (source, sourceName) => {
    const { state, destination, details } = await restoreFrom(source, bumpRevision);
    for (const note of state.notes) output.out(`Note: ${note}\n`);
    const compacted = state.compactRevision < 0 ? "" : `, compacted below ${state.compactRevision}`;
    output.out(
      `Restored ${sourceName} to ${destination}: revision ${state.revision}${compacted}${details}\n`,
    );
  };
}

/** As for other commands, a flag overrides a variable, and two targets of one kind are refused. */
function isToEdge(parsed: ParsedArgs): boolean {
  if (isEdgeChosen(parsed)) return true;
  if (!parsed.isFlag("store")) return false;
  throw new CommandFailure("--store is for an edge: pass its URL with --edge");
}

function isEdgeChosen(parsed: ParsedArgs): boolean {
  const memberFlag = MEMBER_FLAGS.find((flag) => parsed.isFlag(flag));
  if (memberFlag !== undefined && !parsed.isFlag("edge")) return false;
  if (targetFlagOf(parsed) === undefined) {
    if (!parsed.isFlag("token")) return false;
    throw new CommandFailure("--token is for an edge: pass its URL with --edge");
  }
  const rival = parsed.isFlag("edge") ? memberFlag : MEMBER_FLAGS.find((flag) => parsed.has(flag));
  if (rival === undefined) return true;
  throw new CommandFailure(
    `--edge restores into a serverless store, --${rival} to a member's directory: keep only one`,
  );
}

type Restorer = (
  source: RowSource,
  bumpRevision: number,
) => Promise<{ state: CopiedState; destination: string; details: string }>;

async function toDirectory(parsed: ParsedArgs, output: CommandOutput): Promise<Restorer> {
  const identity = await identityOf(parsed);
  const dataDir = parsed.text("data-dir") || `${parsed.text("name")}.etcd`;
  const walDir = parsed.text("wal-dir") || undefined;
  const { memberId, clusterId, members } = identity;
  const names = members.map(({ name }) => name).join(", ");
  assertDirectoriesUnused({ dataDir, walDir });
  const line = new ProgressLine(output);
  const progress = (rows: number): void => line.show(() => `${rows} rows written`);
  const options = { identity, dataDir, walDir, progress };
  return async (source, bumpRevision) => ({
    state: await restore({ ...options, source, bumpRevision }).finally(() => line.end()),
    destination: dataDir,
    details: `, member ${memberId.toString(16)} of cluster ${clusterId.toString(16)} (${names})`,
  });
}

function toEdge(parsed: ParsedArgs, output: CommandOutput): Restorer {
  return (source, bumpRevision) =>
    withClient(parsed, async (client) => {
      // A wrong URL or secret fails here, with the same advice as in other commands.
      await client.request({ method: "GET", path: "/metrics" });
      const progress = new ProgressLine(output);
      const stop = new AbortController();
      const interrupt = (): void => stop.abort();
      for (const signal of ["SIGINT", "SIGTERM"] as const) process.once(signal, interrupt);
      try {
        const state = await uploadSnapshot({
          source,
          bumpRevision,
          signal: stop.signal,
          progress: (bytes) => progress.show(() => `${sizeText(bytes)} uploaded`),
          post: async (path, body) => {
            const result = await client.request({
              method: "POST",
              path,
              body,
              acceptsAnyStatus: true,
            });
            return new Response(result.body.toString() || null, { status: result.status });
          },
        });
        const details = state.isAuthEnabled ? `\n${AUTH_NOTE}` : "";
        return { state, destination: (await targetOf(parsed)).name, details };
      } finally {
        progress.end();
        for (const signal of ["SIGINT", "SIGTERM"] as const) process.off(signal, interrupt);
      }
    });
}

const AUTH_NOTE =
  "Note: the snapshot has authentication enabled. The edge needs one of its users: set QUORATE_USER and QUORATE_PASSWORD.";

async function identityOf(parsed: ParsedArgs) {
  const name = parsed.text("name");
  const peerUrls = parsed
    .text("initial-advertise-peer-urls")
    .split(",")
    .map((url) => peerUrl(url.trim()));
  const text = parsed.text("initial-cluster") || peerUrls.map((url) => `${name}=${url}`).join(",");
  const initialCluster = parseClusterMap(text);
  if ("problem" in initialCluster) {
    throw new CommandFailure(`--initial-cluster: ${initialCluster.problem}`);
  }
  const own = initialCluster.get(name);
  if (own === undefined) {
    throw new CommandFailure(
      `--initial-cluster doesn't name this member: add ${name}=URL, or correct --name`,
    );
  }
  const problem = await placeProblem(name, { own, advertised: peerUrls });
  if (problem !== undefined) throw new CommandFailure(problem);
  // A lone member has nobody to agree with, and ids of its own tell it from every other restore.
  const isUnique = initialCluster.size === 1 && !parsed.has("initial-cluster-token");
  const token = isUnique ? randomUUID() : parsed.text("initial-cluster-token");
  return bootstrapIdentity({ name, token, initialCluster });
}

function bumpOf(parsed: ParsedArgs): number {
  const bump = Number(parsed.integer("bump-revision"));
  if (bump < 0 || bump >= 1e15) {
    throw new CommandFailure(
      `--bump-revision is ${bump}: it must be an integer from 0 to below 10^15`,
    );
  }
  const marks = parsed.boolean("mark-compacted");
  if (bump > 0 && !marks) throw new CommandFailure("--bump-revision needs --mark-compacted too");
  if (marks && bump === 0) {
    throw new CommandFailure("--mark-compacted needs --bump-revision too");
  }
  return bump;
}
