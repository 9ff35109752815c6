/** Tests the console's export against the parser of `quorate import`. */
import { expect, test } from "vitest";
import { readRecord } from "../../../node-runner/cli/commands/import-export/import-formats.ts";
import { exportKeys } from "../../../shared/console/page/keys/key-export.ts";
import { parseSearch } from "../../../shared/console/page/keys/key-pattern.ts";
import { bytes } from "../../../shared/sdk/client/index.ts";
import { startTestCluster } from "../../../shared/sdk/testing/index.ts";
import { useVirtualTime } from "../../support/virtual-time.ts";

useVirtualTime();

const OPTIONS = { signal: new AbortController().signal, onProgress: () => undefined };

test("the matches are exported with their TTLs and any bytes, as import reads them", async () => {
  await using cluster = await startTestCluster();
  const store = cluster.connect().as(bytes);
  const [key, value] = [Buffer.from("a/\xff.x", "latin1"), Buffer.from([0xfe, 0])];
  await store.put(key, value, { ttl: 600 });
  await store.putMany(["a/1.x", "a/2.y", "b/3.x"].map((name) => [name, Buffer.from("<b>\n")]));
  const { file, count } = await exportKeys(store, parseSearch("a/*.x"), OPTIONS);
  const { lease } = (await store.get(key)) ?? {};
  expect(
    (await file.text())
      .trimEnd()
      .split("\n")
      .flatMap((line) => readRecord(line, (field) => expect.fail(field))),
  ).toEqual([
    { key: Buffer.from("a/1.x"), value: Buffer.from("<b>\n"), lease: 0n },
    { lease, ttlSeconds: expect.toSatisfy((ttl: bigint) => ttl > 540n && ttl <= 601n) },
    { key, value, lease },
  ]);
  expect(count).toBe(2);
  await store.putMany(Array.from({ length: 1500 }, (_, n) => [`many/${n}`, value]));
  const totals = new Set<number>();
  const onProgress = (_read: number, total: number) => void totals.add(total);
  await exportKeys(store, { prefix: "many/" }, { ...OPTIONS, onProgress });
  expect([...totals]).toEqual([1500]);
  const tooLarge = exportKeys(store, { prefix: "" }, { ...OPTIONS, bytesMax: 100 });
  await expect(tooLarge).rejects.toThrow('run "quorate export"');
});
