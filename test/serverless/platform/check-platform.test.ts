/**
 * `quorate check platform` against local workerd: it passes, and each line fails with its fault.
 *
 * @module-tag extended
 */
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { afterAll, describe, expect, test } from "vitest";
import { S3Bucket } from "../../../node-runner/storage/backup/s3-bucket.ts";
import type { S3Location } from "../../../node-runner/storage/backup/s3-bucket.ts";
import { parseLocation } from "../../../node-runner/storage/backup/location.ts";
import { WORKER_NAME } from "../../../node-runner/cli/dev/edge.ts";
import type { StorePage } from "../../../shared/api/stores.ts";
import { localBucket, r2Variables } from "../../support/backup/commands.ts";
import { runQuorate } from "../../support/processes/command.ts";
import { makeTempDir, removeTempDir } from "../../support/processes/temp-dir.ts";
import { WITHOUT_CLOCK_RELEASE } from "../../edge/controls.ts";
import { startServerless } from "../../edge/edge.ts";
import type { StrictEdge } from "../../edge/edge.ts";

const SECRET = "the edge's own secret";
const KEY = { QUORATE_BACKUP_KEY: "5a".repeat(32) };
const headers = { authorization: `Bearer ${SECRET}` };
const MIB = 1024 * 1024;
const cleanUps: (() => Promise<void>)[] = [];

afterAll(() => Promise.all(cleanUps.map((cleanUp) => cleanUp())));

async function deploy(options: Parameters<typeof startServerless>[2]): Promise<StrictEdge> {
  const dataDir = makeTempDir("platform");
  const variables = { QUORATE_VOTERS: "1", QUORATE_SECRET: SECRET, ...KEY };
  const edge = await startServerless(dataDir, variables, options);
  cleanUps.push(() => edge.stop().then(() => removeTempDir(dataDir)));
  return edge;
}

async function check(edge: StrictEdge, line: string, variables = {}) {
  const flags = [`--edge=${edge.url}`, `--token=${SECRET}`, "--timeout=90s"];
  const args = ["check", "platform", ...flags, ...line.split(" ")];
  const env = { ...r2Variables(edge.url ?? ""), ...KEY, ...variables };
  const ended = await runQuorate(args, { env, milliseconds: 280_000 });
  const result = { ...ended, out: ended.out.toString() };
  for (const secret of [SECRET, "127.0.0.1", "backups"]) expect(result.out).not.toContain(secret);
  return result;
}

async function storeNames(edge: StrictEdge): Promise<string[]> {
  const page = (await (await edge.fetch("/stores?usage=false", { headers })).json()) as StorePage;
  return page.stores.map(({ name }) => name);
}

/** Calls `act` with the idle check's store, again and again while the command runs. */
async function whileIdle<Result>(
  edge: StrictEdge,
  command: Promise<Result>,
  act: (store: string) => Promise<unknown>,
): Promise<Result> {
  const done = command.then(
    () => true,
    () => true,
  );
  let name: string | undefined;
  while (!(await Promise.race([done, sleep(1000, false)]))) {
    name ??= (await storeNames(edge)).find((each) => each.endsWith("-eviction"));
    // The store may be busy, or deleted already.
    if (name !== undefined) await act(name).catch(() => undefined);
  }
  return command;
}

const r2Buckets = { QUORATE_BACKUP: localBucket("backups") };

describe.concurrent("check platform", { timeout: 300_000 }, () => {
  test("passes in under 20 000 rows, and leaves no store and no backup", async () => {
    const edge = await deploy({ r2Buckets, rules: { heldBytesMax: 128 * MIB, depthMax: 16 } });
    const { code, out } = await check(
      edge,
      "--backup=s3://backups clock viewers voters listing backup",
    );
    // A slow machine may miss the lock's renewals, and a fast one ends the scans before the lock's TTL.
    expect(out).toMatch(
      /^Platform check .*\nok +clock .*\n(ok|unknown) +lock .*\nskipped +viewers +the Worker declares no functions.*\nok +voters .*\nok +listing +40 of 40 .*\nok +backup .*\n$/,
    );
    expect(out).toContain("SQLite's clock is held");
    expect(code).toBe(0);
    const { bill } = await edge.platform.report();
    // The idle check, which is missing here, writes a few hundred rows.
    expect(bill.rowsWritten).toBeLessThan(19_500);
    expect(await storeNames(edge)).toEqual([]);
    const location = parseLocation("s3://backups/stores", r2Variables(edge.url ?? ""));
    expect((await new S3Bucket(location as S3Location).list({ folder: "" })).objects).toEqual([]);

    const wrongKey = { QUORATE_BACKUP_KEY: "6b".repeat(32) };
    expect((await check(edge, "--backup=s3://backups backup", wrongKey)).out).toMatch(
      /FAILED +backup .*key/,
    );
  });

  test("a crowd of viewers passes, and fails if it holds the clock back", async () => {
    const entry = join(import.meta.dirname, "..", "..", "worker", "apps", "tasks-new-app.ts");
    const [edge, held] = await Promise.all([
      deploy({ entry }),
      deploy({
        entry,
        // However fast the machine is, the runs then take longer than the clock may lag.
        rules: { timerMilliseconds: 20 },
        without: WITHOUT_CLOCK_RELEASE,
        exempt: { clock: "the command must find that the clock is held back" },
      }),
    ]);
    // On a slow machine, some runs may time out.
    expect((await check(edge, "viewers")).out).toMatch(
      /\n(ok +viewers .* 200 live viewers started |unknown +viewers .* timed out)/,
    );
    // With the clock check's 19 500, all checks stay below the documented 20 000.
    expect((await edge.platform.report()).bill.rowsWritten).toBeLessThan(500);
    expect((await check(held, "viewers")).out).toMatch(/\nFAILED +viewers +the worst of /);
  });

  test("an evicted store passes, and one that stays in memory or misses its alarm fails", async () => {
    const [edge, late] = await Promise.all([
      deploy({}),
      deploy({ rules: { alarmDelayMilliseconds: 600_000 } }),
    ]);
    const evict = (store: string) =>
      edge.runtime.unsafeEvictDurableObject(WORKER_NAME, "PeerObject", {
        name: `~${store}~1/0`,
        webSockets: "hibernate",
      });
    const keepAwake = (store: string) => late.fetch(`/stores/${store}/version`, { headers });
    const [evicted, missed] = await Promise.all([
      whileIdle(edge, check(edge, "--idle=5s eviction backup"), evict),
      whileIdle(late, check(late, "--idle=2s alarm"), keepAwake),
    ]);
    expect(evicted.out).toMatch(/\nok +eviction .* 0 times\nok +alarm .*\nskipped +backup /);
    expect(missed.out).toMatch(
      /\nFAILED +eviction +the store stayed .*\nFAILED +alarm .* had not seen/,
    );
    expect([evicted.code, missed.code]).toEqual([0, 1]);
  });

  test("a clock that stands still, too little memory and too few nested calls fail their lines", async () => {
    const edge = await deploy({
      // However fast the machine is, the scans then outlast the lock's TTL.
      rules: { timerMilliseconds: 20 },
      without: WITHOUT_CLOCK_RELEASE,
      exempt: {
        clock: "the command must find that the clock is held back",
        memory: "the command must find that objects are reset",
      },
    });
    let { out } = await check(edge, "clock");
    // A slow machine may miss the lock's renewals, and such a run says nothing about the lock.
    for (let left = 3; left > 0 && /unknown +lock/.test(out); left -= 1) {
      ({ out } = await check(edge, "clock"));
    }
    expect(out).toMatch(/FAILED +clock +the worst of .*\nFAILED +lock +its holder lost/);
    await edge.platform.set({ timerMilliseconds: 0 });
    expect((await check(edge, "clock")).out).toMatch(/\n(FAILED|unknown) +lock /);
    await edge.platform.set({ isClockClamped: false, heldBytesMax: 2 * MIB });
    expect((await check(edge, "listing --command-timeout=5s")).out).toMatch(/FAILED +listing /);
    await edge.platform.set({ heldBytesMax: null, depthMax: 3 });
    expect((await check(edge, "voters --timeout=10s")).out).toMatch(/FAILED +voters /);
    expect((await edge.platform.report()).enforced).toMatchObject({
      heldBytesMax: expect.any(Number) as number,
      depthMax: expect.any(Number) as number,
    });
  });
});
