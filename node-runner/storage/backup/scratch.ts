/** The temporary database for a backup's replay or a salvage. It is on disk, so memory doesn't grow with the data. */
import { createHash } from "node:crypto";
import * as fs from "node:fs";
import { join } from "node:path";
import { setImmediate as nextTurn, setTimeout as sleep } from "node:timers/promises";
import type { Backend } from "../../../shared/backend/backend.ts";
import { Archive } from "../../../shared/peer/backup/archive.ts";
import type { Bucket } from "../../../shared/peer/backup/bucket.ts";
import type { Cipher } from "../../../shared/peer/backup/cipher.ts";
import type { ReplayParts } from "../../../shared/peer/backup/replay.ts";
import { openEngine } from "../data-dir/engine.ts";
import { NodeFiles } from "../../system/files/node-files.ts";
import { readingAhead } from "./read-ahead.ts";

export interface ScratchOptions extends Pick<ReplayParts, "progress"> {
  readonly bucket: Bucket;
  readonly cipher: Cipher | undefined;
  /** The database gets a folder of its own in this directory. */
  readonly directory: string;
}

const CONGESTION_MILLISECONDS = 5;
const SIGNALS = ["SIGINT", "SIGTERM"] as const;

/** Runs `body` with what a replay needs. */
export function withScratch<Result>(
  { bucket, cipher, directory, progress }: ScratchOptions,
  body: (parts: ReplayParts) => Promise<Result>,
): Promise<Result> {
  const sha256 = () => createHash("sha256");
  const archive = new Archive({ bucket: readingAhead(bucket), cipher, sha256 });
  return withScratchBackend(directory, (backend) => body({ archive, backend, pace, progress }));
}

/** Runs `body`, and removes the database afterwards. It holds decrypted data, so a signal removes it too. */
export async function withScratchBackend<Result>(
  directory: string,
  body: (backend: Backend) => Promise<Result>,
): Promise<Result> {
  const folder = fs.mkdtempSync(join(directory, "quorate-backup-"));
  const remove = (): void => fs.rmSync(folder, { recursive: true, force: true });
  const interrupt = (signal: NodeJS.Signals): void => {
    // Another listener ends the work in its own way.
    if (process.listenerCount(signal) > 1) return;
    remove();
    process.off(signal, interrupt).kill(process.pid, signal);
  };
  for (const signal of SIGNALS) process.on(signal, interrupt);
  try {
    const backend = openEngine({ files: new NodeFiles(), directory: join(folder, "db") });
    try {
      return await body(backend);
    } finally {
      await backend.close();
    }
  } finally {
    for (const signal of SIGNALS) process.off(signal, interrupt);
    remove();
  }
}

/** Lets other work run, and waits while the store is congested. */
export async function pace(store: { readonly congested: boolean }): Promise<void> {
  await nextTurn();
  while (store.congested) await sleep(CONGESTION_MILLISECONDS);
}
