/**
 * The restore's two-phase commit: operators restore snapshots into an empty store with the command
 * line's client, also two at once, while clients read, one may write, and the voters may change.
 *
 * Each attempt has its own snapshot, which holds one transaction at revision 2. So the history must be
 * linearizable with each restore as that transaction: it is atomic, at most one happens, one that was
 * refused never does, and no acknowledged write is lost. Afterwards a restore must succeed if the store is
 * still empty, and all voters must serve with the same data.
 */
import { RestoreError } from "../../../../node-runner/storage/snapshot/restore.ts";
import type { RowSource } from "../../../../node-runner/storage/snapshot/snapshot-source.ts";
import { uploadSnapshot } from "../../../../node-runner/storage/snapshot/upload.ts";
import type { VotersReport } from "../../../../shared/api/voters.ts";
import { utf8 } from "../../../../shared/base/bytes.ts";
import { Slab } from "../../../../shared/base/slab.ts";
import { encodeValueRow, keyRow, revisionRow } from "../../../../shared/mvcc/key-layout.ts";
import type { Run, Scenario } from "../run.ts";
import { KEYS, StoreClients } from "../store-clients.ts";
import { storedRestore } from "../stored.ts";

const RESTORED_REVISION = 2;
/** A value of this size ends a piece. */
const PIECE_BYTES = 1024 * 1024;

export const RESTORE: Scenario = { faultMilliseconds: 20_000, play };

async function play(run: Run): Promise<void> {
  const { prng, faults, platform } = run;
  const clients = new StoreClients(run, undefined);
  const hasPieces = prng.chance(0.3);
  let attempts = 0;
  let isOver = false;
  const isRunning = (): boolean => faults.isActive && !isOver;
  const hasWriter = prng.chance(0.4);
  faults.isFavored = ({ label }) => label === "fetch prepare" || label === "fetch outcome";
  // One voter prepares late or never, while the others already ask for the outcome.
  const kind = prng.pick(["lost request", "late request"] as const);
  faults.aimAt = ({ label }) =>
    label === "fetch prepare" ? { kind, probability: 0.3, milliseconds: 500 } : undefined;
  checkPrepared(run);

  async function restore(): Promise<void> {
    attempts += 1;
    const value = `snapshot${attempts}`;
    const operation = clients.begin({ kind: "putAll", keys: KEYS, value });
    const post = async (path: string, body: Uint8Array): Promise<Response> => {
      // A write after the upload is one that only the commit can notice.
      if (hasWriter && path.includes("step=commit") && faults.strike("a write", 0.5)) {
        void clients.put().catch(() => undefined);
        await run.pause(prng.pick([10, 300]));
      }
      return run.edge().fetch("POST", path, body);
    };
    try {
      await uploadSnapshot({ source: snapshotOf(value, hasPieces), bumpRevision: 0, post });
      run.world.note(`${value} is restored`);
      run.count("restores");
      clients.end(operation, { revision: RESTORED_REVISION });
      isOver = true;
    } catch (error) {
      if (!(error instanceof RestoreError)) throw error;
      run.world.note(`${value} is not restored: ${error.message}`);
      run.count("failedRestores");
      if (!error.message.includes("outcome of the restore is unknown")) {
        clients.end(operation, "refused");
      }
      isOver ||= error.message.includes("the store is not empty");
    }
  }

  async function operate(): Promise<void> {
    while (isRunning()) {
      await run.pause(2000);
      await restore();
    }
  }

  /** Acts once, at about the time of a step of a restore, when it does the most harm. */
  function during(act: () => Promise<unknown>): () => Promise<void> {
    return async () => {
      const step = prng.pick(["fetch rows", "fetch commit", "fetch commit", "fetch prepare"]);
      const hasBegun = () => [...platform.inFlight].some(({ label }) => label === step);
      while (isRunning() && !hasBegun()) await run.pause(20);
      await act().catch(() => undefined);
    };
  }

  platform.deploy({ QUORATE_VOTERS: String(prng.pick([1, 2, 3, 3, 3, 5])) });
  await run.eventually("the first read", () => clients.read());
  const changeVoters = () => run.request("PUT", "/voters", { count: prng.between(1, 4) });
  await run.withFaults([
    operate,
    ...(prng.chance(0.3) ? [operate] : []),
    ...(prng.chance(0.15) ? [during(() => clients.put())] : []),
    ...(prng.chance(0.25) ? [during(changeVoters)] : []),
    ...Array.from({ length: run.options.clients ?? 2 }, () => async () => {
      while (isRunning()) {
        await clients.read().catch(() => undefined);
        await run.pause(1000);
      }
    }),
  ]);

  await run.succeed("PUT", "/voters", {});
  await run.eventually("a restore", async () => {
    if (!isOver) await restore();
    if (!isOver) throw new Error("it neither succeeds nor finds data in the store");
  });
  await run.eventually("a read", () => clients.read());
  const { revision } = await run.eventually("a write", () => clients.put());
  await run.eventually("a read", () => clients.read());
  clients.checkHistory();
  const { voters, problems } = await run.succeed<VotersReport>("GET", "/voters");
  run.check(problems.length === 0, () => problems.join("; "));
  await run.checkHashes(
    voters.map(({ name }) => name),
    revision,
  );
}

/** Checks that a coordinator commits only after each voter that it asked has durably prepared. */
function checkPrepared(run: Run): void {
  /** The voters that were asked and have not prepared, by session. */
  const missing = new Map<unknown, Set<string>>();
  run.platform.onCall = ({ label, to, args }) => {
    if (label !== "fetch prepare") return;
    const call = new URL((args[0] as { url: string }).url).searchParams.get("call") ?? "";
    const { session } = JSON.parse(call) as { session: string };
    missing.set(session, (missing.get(session) ?? new Set<string>()).add(to.name));
  };
  run.platform.onCommit = (object) => {
    missing.get(storedRestore(object, "prepared"))?.delete(object.name);
    const names = [...(missing.get(storedRestore(object, "committed")) ?? [])];
    run.check(names.length === 0, () => `${object.name} commits without ${names.join(", ")}`);
  };
}

/** A large key that the clients don't read may end a piece after the first key. */
export function snapshotOf(text: string, hasPieces: boolean): RowSource {
  const pairs = KEYS.map((key) => [key, text] as const);
  if (hasPieces) pairs.splice(1, 0, ["~filler", text.padEnd(PIECE_BYTES)]);
  const main = RESTORED_REVISION;
  const versions = { createRevision: main, modRevision: main, version: 1, lease: 0n };
  return {
    *copy() {
      for (const [sub, [name, value]] of pairs.entries()) {
        const [key, change] = [utf8(name), { main, sub, tombstone: false }];
        const row = encodeValueRow({ key, value: utf8(value), ...versions }, new Slab());
        yield (writer) => {
          writer.put("key", keyRow(key, change), row);
          writer.put("revision", revisionRow(change), key);
        };
      }
      return { revision: main, compactRevision: -1, notes: [] };
    },
  };
}
