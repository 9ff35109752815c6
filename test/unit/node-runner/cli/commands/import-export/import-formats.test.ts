/** The format that `export` writes, and all formats that `import` reads. */
import { assert, bigInt, property, uint8Array } from "fast-check";
import { expect, test } from "vitest";
import { writeLine } from "../../../../../../shared/api/export-lines.ts";
import { readRecord } from "../../../../../../node-runner/cli/commands/import-export/import-formats.ts";
import type { Imported } from "../../../../../../node-runner/cli/commands/import-export/import-formats.ts";
import { jsonRecords } from "../../../../../../node-runner/cli/commands/import-export/json-records.ts";

const noSkip = (field: string): never => expect.fail(`${field} was skipped`);

async function read(file: string | Buffer, chunkBytes = 5): Promise<Imported[]> {
  const bytes = Buffer.from(file);
  const chunks = async function* () {
    for (let at = 0; at < bytes.length; at += chunkBytes) yield bytes.subarray(at, at + chunkBytes);
  };
  const items: Imported[] = [];
  for await (const { text } of jsonRecords(chunks())) items.push(...readRecord(text, noSkip));
  return items;
}

const item = (key: string, value: string, more: object = {}) => ({
  key: Buffer.from(key),
  value: Buffer.from(value),
  lease: 0n,
  ...more,
});

test("any key, value and lease is read as it was written", async () => {
  const bytes = uint8Array({ maxLength: 30 });
  await assert(
    property(bytes, bytes, bigInt({ min: 0n, max: 2n ** 63n - 1n }), (key, value, lease) => {
      const expected = { key: Buffer.from(key), value: Buffer.from(value), lease };
      expect(readRecord(writeLine({ key, value, lease }), noSkip)).toEqual([expected]);
    }),
  );
  const lease = { lease: 77n, ttlSeconds: 60n };
  expect(readRecord(writeLine(lease), noSkip)).toEqual([lease]);
});

test("only LF and CRLF end a line, wherever the file's chunks end", async () => {
  const key = item("a\u2028b", '1\n2\r\u2029"}]\\');
  expect(writeLine(key)).toMatch(/^[ -~]+$/);
  const raw = JSON.stringify({ key: String(key.key), value: String(key.value) });
  const file = `\ufeff${writeLine(key)}\r\n${raw}\n\n${raw}`;
  for (const size of [1, 7, 1000]) expect(await read(file, size)).toEqual([key, key, key]);
  await expect(read(Buffer.of(0x22, 0xe9, 0x22))).rejects.toThrow("it is not UTF-8");
});

test.each([
  ["a key with a TTL", { key: "a", value: "b", ttl: 60 }, [item("a", "b", { ttl: 60 })]],
  [
    "etcdctl get -w json",
    {
      header: { revision: 3 },
      kvs: [
        { key: "YQ==", create_revision: 2, mod_revision: 2, version: 1, value: "Yg==" },
        { key: "Yw==", create_revision: 3, mod_revision: 3, version: 1 },
      ],
      count: 2,
    },
    [item("a", "b"), item("c", "")],
  ],
  ["one key of etcd", { key: "YQ==", mod_revision: 2, value: "Yg==" }, [item("a", "b")]],
  [
    "consul kv export",
    [
      { key: "a", flags: 0, value: "Yg==" },
      { key: "dir/", flags: 0, value: "" },
    ],
    [item("a", "b"), item("dir/", "")],
  ],
  [
    "Workers KV's bulk JSON",
    [
      { key: "a", value: "Yg==" },
      { key: "b", value: "Yg==", base64: true, expiration: 1_900_000_000 },
      { key: "c", value: "d", expiration: 1, expiration_ttl: 90, metadata: null },
    ],
    [item("a", "Yg=="), item("b", "b", { expiresAt: 1_900_000_000 }), item("c", "d", { ttl: 90 })],
  ],
])("%s is read, compact or pretty-printed", async (_name, json, items) => {
  for (const indent of [0, "\t"])
    expect(await read(JSON.stringify(json, null, indent))).toEqual(items);
});

test("a lease ID of etcd keeps all its digits", async () => {
  const [key] = await read('{"key":"YQ==","version":1,"lease":7587869835432140803}');
  expect(key?.lease).toBe(7_587_869_835_432_140_803n);
});

test.each([
  ["{a}", "it is not JSON"],
  ["7", "it is not a JSON object"],
  ['{"key":"a"', "isn't closed"],
  ['[{"key":"a","value":""}', "ends inside the array"],
  ['{"key":"a"}', "value must be a string"],
  ['{"key":"a","value":{"base64":"?"}}', "value must be base64"],
  [String.raw`{"key":"a","value":"\ud800"}`, "value has half a surrogate pair"],
  ['{"key":"a","value":"","lease":"x"}', "lease must be an ID"],
  ['{"lease":"1","ttl":0}', "ttl must be a whole number"],
  ['{"key":"a","value":"","expiry":5}', 'unknown field "expiry"'],
  ['{"key":"a","value":"","lease":"1","ttl":5}', "not both"],
  ['{"key":"a","value":"","flags":42}', "Consul's flags"],
  ['{"key":"a","value":"","metadata":{"owner":"ann"}}', "can't store metadata"],
  ['{"key":"a","value":"b","mod_revision":2}', "key must be base64"],
])("%s is refused", async (text, message) => {
  await expect(read(text)).rejects.toThrow(message);
});

test.for(["comment", "description", "release", "settled", "_id"])(
  "the field %s is skipped and reported",
  (field) => {
    const skipped: string[] = [];
    const items = readRecord(`{"key":"a","value":"b","${field}":1}`, (name) => skipped.push(name));
    expect(items).toEqual(readRecord('{"key":"a","value":"b"}', noSkip));
    expect(skipped).toEqual([field]);
  },
);

test.for(["TTL", "tll", "ttlSeconds", "expires_at", "leaseId", "vaule", "isBase64"])(
  "the field %s resembles a known one, and is refused",
  (field) => {
    const line = `{"key":"a","value":"b","${field}":1}`;
    expect(() => readRecord(line, noSkip)).toThrow(`unknown field "${field}"`);
  },
);
