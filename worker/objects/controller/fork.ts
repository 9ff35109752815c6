/**
 * Copies a store into a new one, which no client can reach yet. The new store's controller reads pieces
 * from a voter of the source (`fork-export.ts`) and uploads them as a restore (`restore-protocol.ts`).
 * The source keeps serving, and holds nothing for the copy.
 *
 * The platform limits the calls and the time of one invocation, so the copy runs in slices, each started by
 * an alarm. It continues from its stored progress. If it was interrupted during an upload, or a new voter has
 * restarted, it starts over, at the same revision.
 */
import { RpcError } from "../../../shared/api/errors.ts";
import { storeCluster } from "../../../shared/api/stores.ts";
import { pause } from "../../../shared/base/time/timers.ts";
import { RESTORE_FORMAT, RESTORE_PATH } from "../../../shared/peer/backup/restore-protocol.ts";
import { reportFailure } from "../../../shared/transport/endpoint-health.ts";
import { headWithin } from "../../cluster/head-within.ts";
import type { EdgeEnv } from "../../upstream/bindings.ts";
import { StoreObjects } from "../../upstream/voters/store-objects.ts";
import { VoterRing } from "../../upstream/voters/voter-ring.ts";
import { EXPORT_PATH, parseExport } from "../restore/fork-export.ts";
import type { ExportedPiece } from "../restore/fork-export.ts";
import type { StoreEntry } from "../../cluster/store-entry.ts";

export interface ForkProgress {
  /** The source's cluster. */
  readonly source: string;
  /** Undefined until the first piece has fixed it. */
  readonly revision: number | undefined;
  /** Absent while a step is being uploaded. */
  readonly upload?: Upload | undefined;
  /** The query of the restore's commit, which may have been sent. */
  readonly commit?: Query | undefined;
}

/** A restore's session, with what the voters have staged in it. */
interface Upload {
  readonly session: string;
  /** Where the next export begins. */
  readonly cursor: string;
  readonly pieces: number;
  readonly bytes: number;
}

type Query = Readonly<Record<string, string | number>>;

/** A step is one export of up to a MiB, and its upload. */
const SLICE_STEPS = 8;
const STEP_MILLISECONDS = 30_000;
/** The commit includes a restart of the voters and an election. */
const COMMIT = { attempts: 100, pauseMilliseconds: 100 };
/** The status of a commit whose upload the voters have lost. */
const INTERRUPTED = 409;

/**
 * Copies the next slice, and returns whether the copy is complete. It throws `RpcError` if the copy can never
 * succeed, and any other error if the call should be repeated. `save` throws to cancel the copy.
 */
export async function copySlice(
  env: EdgeEnv,
  entry: StoreEntry,
  progress: ForkProgress,
  save: (progress: ForkProgress) => void,
): Promise<boolean> {
  const target = new StoreObjects(env, storeCluster(entry));
  if (progress.commit !== undefined && (await commit(target, progress.commit))) return true;
  const ring = new VoterRing(new StoreObjects(env, progress.source));
  const { source } = progress;
  let { revision } = progress;
  const { session, ...staged } = progress.upload ?? (await beginUpload(target));
  let { cursor, pieces, bytes } = staged;
  for (let step = 0; step < SLICE_STEPS; step += 1) {
    const exported = await readPiece(ring, { revision: revision ?? 0, cursor });
    ({ revision } = exported);
    // A repeated step may end at another key, so the voters must never get one twice.
    save({ source, revision });
    for (const rows of exported.pieces) {
      await (await upload(target, { step: "rows", session, piece: pieces }, rows)).text();
      pieces += 1;
      bytes += rows.length;
    }
    if (exported.cursor === undefined) {
      const query = { step: "commit", session, pieces, version: exported.version };
      save({ source, revision, commit: query });
      if (await commit(target, query)) return true;
      throw new Error("the new voters restarted during the copy");
    }
    ({ cursor } = exported);
    save({ source, revision, upload: { session, cursor, pieces, bytes } });
  }
  return false;
}

async function beginUpload(target: StoreObjects): Promise<Upload> {
  const begun = await upload(target, { step: "begin", format: RESTORE_FORMAT });
  const { session } = JSON.parse(await begun.text()) as { readonly session: string };
  return { session, cursor: "", pieces: 0, bytes: 0 };
}

async function readPiece(
  source: VoterRing,
  position: { readonly revision: number; readonly cursor: string },
): Promise<ExportedPiece> {
  const init = { method: "POST", body: JSON.stringify(position) };
  for (let attempt = 0; ; attempt += 1) {
    const voter = source.current;
    try {
      const response = await headWithin(voter, EXPORT_PATH, init, STEP_MILLISECONDS);
      if (response.ok) return parseExport(new Uint8Array(await response.arrayBuffer()));
      const reason = await titleIn(response);
      if (response.status >= 500 || response.status === 429) throw new Error(reason);
      throw new RpcError("failedPrecondition", `the source can't be read: ${reason}`, {
        code: "storeChangeFailed",
      });
    } catch (error) {
      // After a round of failures the ring looks up who the voters are.
      if (error instanceof RpcError || attempt > 2 * source.count) throw error;
      reportFailure(source, voter, "lost");
    }
  }
}

async function upload(target: StoreObjects, query: Query, body?: Uint8Array): Promise<Response> {
  const response = await send(target, query, body);
  if (response.ok) return response;
  const reason = await titleIn(response);
  if (response.status !== 507) throw new Error(reason);
  throw new RpcError("failedPrecondition", "the source's keys exceed the quota: raise quotaBytes", {
    code: "storeChangeFailed",
  });
}

/** Returns false if the restore was not committed, and never will be. */
async function commit(target: StoreObjects, query: Query): Promise<boolean> {
  for (let attempt = 0; attempt < COMMIT.attempts; attempt += 1) {
    const response = await send(target, query).catch(() => undefined);
    await response?.text().catch(() => undefined);
    if (response?.status === 200) return true;
    if (response?.status === INTERRUPTED) return false;
    await pause(COMMIT.pauseMilliseconds);
  }
  throw new Error("the new voters have not restarted yet");
}

/** Voter 0 coordinates the restore. */
function send(target: StoreObjects, query: Query, body?: Uint8Array): Promise<Response> {
  const search = Object.entries(query).map(([name, value]) => `${name}=${value}`);
  const init = { method: "POST", body: new Uint8Array(body ?? []) };
  return headWithin(
    target.member(0),
    `${RESTORE_PATH}?${search.join("&")}`,
    init,
    STEP_MILLISECONDS,
  );
}

async function titleIn(response: Response): Promise<string> {
  return (JSON.parse(await response.text()) as { readonly title: string }).title;
}
