/**
 * Three voters with the production tick, whose storage is slow or hangs. Local workerd can't slow its disk
 * down, so the strict platform holds back each object's outputs, as the output gate does.
 *
 * @module-tag extended
 */
import { setTimeout as sleep } from "node:timers/promises";
import { expect, onTestFinished, test } from "vitest";
import { connect } from "../../../shared/sdk/client/index.ts";
import { answered, jsonOf, startServerless } from "../../edge/edge.ts";
import { makeTempDir, removeTempDir } from "../../support/processes/temp-dir.ts";

const VOTERS = ["quorate/0", "quorate/1", "quorate/2"];
const CALL_MILLISECONDS = 45_000;
const HANG_MILLISECONDS = 20_000;
const LONG = { timeout: 180_000 };
/** A voter learns that storage is slow only from its own write, so one election may come first, and may split. */
const ELECTIONS_MAX = 2;

interface Status {
  readonly header: { readonly member_id: string };
  readonly leader: string;
  readonly raftTerm: string;
}

async function start(timeoutMilliseconds = CALL_MILLISECONDS) {
  const dataDir = makeTempDir("slow-storage");
  const variables = { QUORATE_VOTERS: "3", QUORATE_TIMEOUT_MS: String(timeoutMilliseconds) };
  const edge = await startServerless(dataDir, variables);
  onTestFinished(async () => {
    await edge.stop();
    removeTempDir(dataDir);
  });
  const put = (body: string) => edge.fetch("/kv/key", { method: "PUT", body });
  const get = async (): Promise<string> => (await edge.fetch("/kv/key")).text();
  const statusOf = async (voter: string): Promise<Status> => {
    const init = { method: "POST", body: "{}", headers: { "x-quorate-member": voter } };
    return jsonOf<Status>(await edge.fetch("/v3/maintenance/status", init));
  };
  const leadership = async () => {
    const all = await Promise.all(VOTERS.map(statusOf));
    const leader = VOTERS[all.findIndex((each) => each.leader === each.header.member_id)];
    return { leader, term: Math.max(...all.map(({ raftTerm }) => Number(raftTerm))) };
  };
  await jsonOf(await answered(() => put("first")));
  return { edge, put, get, leadership };
}

test.for([
  { atLeader: 2500, elsewhere: 1200, timeout: CALL_MILLISECONDS },
  // A commit outlasts a voter's usual request timeout. The manual advises a timeout of twenty flushes.
  { atLeader: 3000, elsewhere: 3000, timeout: 20 * 3000 },
])(
  "calls succeed with few elections while flushes take $atLeader ms at the leader and $elsewhere ms elsewhere",
  LONG,
  async ({ atLeader, elsewhere, timeout }) => {
    const { edge, put, get, leadership } = await start(timeout);
    const { leader, term } = await leadership();
    expect(leader).toBeDefined();
    await edge.platform.set({
      outputGateMilliseconds: elsewhere,
      outputGateMillisecondsOf: { [String(leader)]: atLeader },
    });
    // The puts overlap, so that each message waits for the flush in progress and for the next.
    const puts = Array.from({ length: 12 }, async (_, number) => {
      await sleep(2000 * number);
      const began = Date.now();
      await jsonOf(await put("later"));
      return Date.now() - began;
    });
    expect(Math.min(...(await Promise.all(puts)))).toBeGreaterThan(elsewhere);
    expect(await get()).toBe("later");
    expect((await leadership()).term - term).toBeLessThanOrEqual(ELECTIONS_MAX);
  },
);

test(
  "while all storage hangs, reads are served until a write, and then calls and watches wait",
  LONG,
  async () => {
    const { edge, put, get, leadership } = await start();
    await using store = connect({ edge: edge.url, timeoutMilliseconds: CALL_MILLISECONDS });
    const changes = store.watch("key", { fromRevision: 1 })[Symbol.asyncIterator]();
    expect(JSON.stringify((await changes.next()).value)).toContain("first");
    const { term } = await leadership();
    const rowsOfPause = async (): Promise<number> => {
      await edge.platform.clear();
      await sleep(1500);
      return (await edge.platform.report()).bill.rowsWritten;
    };
    await expect.poll(rowsOfPause, { timeout: 30_000 }).toBe(0);

    const storageHangsUntil = Date.now() + HANG_MILLISECONDS;
    await edge.platform.set({ storageHangsUntil });
    expect(await get()).toBe("first");
    expect(Date.now()).toBeLessThan(storageHangsUntil);

    const written = put("second")
      .then(jsonOf)
      .then(() => Date.now());
    const [writtenAt, read] = await Promise.all([written, sleep(2000).then(get)]);
    expect(writtenAt).toBeGreaterThanOrEqual(storageHangsUntil);
    expect(read).toBeOneOf(["first", "second"]);
    expect(JSON.stringify((await changes.next()).value)).toContain("second");
    expect(await get()).toBe("second");
    expect((await leadership()).term - term).toBeLessThanOrEqual(ELECTIONS_MAX);
  },
);
