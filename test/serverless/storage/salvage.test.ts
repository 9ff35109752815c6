/** The only voter of a store in local workerd is damaged, and is salvaged through its edge. */
import { readFileSync } from "node:fs";
import { join } from "node:path";
import { expect, onTestFinished, test } from "vitest";
import { runCommand } from "../../../node-runner/cli/commands.ts";
import { openSnapshot } from "../../../node-runner/storage/snapshot/open-snapshot.ts";
import { MemoryBackend } from "../../../shared/backend/memory-backend.ts";
import { textOf, utf8 } from "../../../shared/base/bytes.ts";
import { findKeyValue } from "../../../shared/mvcc/key-layout.ts";
import { answered, edgeAt, FAST, jsonOf, PATIENT } from "../../edge/edge.ts";
import { startStrict } from "../../edge/strict-platform.ts";
import { fileOfBytes } from "../../support/disks/file-of-bytes.ts";
import { freePorts } from "../../support/processes/ports.ts";
import { makeTempDir, removeTempDir } from "../../support/processes/temp-dir.ts";

const ENTRY = join(import.meta.dirname, "..", "..", "worker", "faults", "faulty-voters.ts");
/** These fill the journal, so that their rows move to pages. */
const KEYS = Array.from({ length: 180 }, (_, each) => `k${100 + each}`);
const valueOf = (key: string): string => `new-${key}`.padEnd(key === "k150" ? 50_000 : 1900, ".");

test("a salvage skips a damaged page and a damaged large value, and names their keys", async () => {
  const dataDir = makeTempDir("salvage");
  const [port = 0] = await freePorts(1);
  const variables = { ...FAST, ...PATIENT, QUORATE_VOTERS: "1", QUORATE_CHECKSUMS: "off" };
  const running = await startStrict({ port, peers: "durable", dataDir, entry: ENTRY, variables });
  onTestFinished(async () => {
    await running.stop();
    removeTempDir(dataDir);
  });
  const edge = edgeAt(port);
  const put = async (key: string, body: string): Promise<unknown> =>
    jsonOf(await answered(() => edge.fetch(`/kv/${key}`, { method: "PUT", body })));
  const run = async (...words: string[]): Promise<string> => {
    let text = "";
    const take = (piece: string): void => void (text += piece);
    await runCommand([...words, `--edge=http://127.0.0.1:${port}`], { out: take, err: take });
    return text;
  };
  const file = join(dataDir, "salvaged.db");
  await put("k150", "old");
  expect(await run("snapshot", "save", file, "--salvage")).toContain("lacks checksums");
  expect(await run("doctor")).toContain("a rollback is possible");
  expect(await run("upgrade", "finalize")).toContain("Upgrade finalized");
  for (const key of KEYS) await put(key, valueOf(key));
  expect(await run("snapshot", "save", file, "--salvage")).toContain("Nothing was skipped");

  for (const text of ["new-k120", "new-k150"]) await edge.fetch(`/fault/zero/${text}`);
  await answered(() => edge.fetch("/kv/k100"));
  expect(await run("snapshot", "save", file)).toContain("damaged");
  const list = await run("snapshot", "save", file, "--salvage");
  expect(list).toMatch(/Skipped key "k150".*Skipped key "k120"/s);
  const skipped = KEYS.filter((key) => list.includes(`Skipped key "${key}"`));
  expect(skipped.length).toBeLessThan(7);
  const restored = new MemoryBackend();
  const source = openSnapshot(fileOfBytes(readFileSync(file)), { checkHash: "always" });
  for (const fill of source.copy()) restored.apply(1, fill);
  for (const key of KEYS) {
    const kv = findKeyValue(restored, utf8(key));
    expect(kv && textOf(kv.value)).toBe(skipped.includes(key) ? undefined : valueOf(key));
  }
});
