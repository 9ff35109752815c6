/** Quotas per prefix as an operator and a tenant use them: on a member, and on its copy in workerd. */
import { join } from "node:path";
import { afterAll, beforeAll, expect, test } from "vitest";
import { runCommand } from "../../../node-runner/cli/commands.ts";
import { Quotas, connect } from "../../../shared/sdk/client/index.ts";
import { makeKey, secondsFromNow } from "../../support/clients/tokens.ts";
import type { TokenKey } from "../../support/clients/tokens.ts";
import { startQuorate } from "../../support/processes/cluster.ts";
import type { Cluster } from "../../support/processes/cluster.ts";
import { makeTempDir, removeTempDir } from "../../support/processes/temp-dir.ts";
import { FAST, PATIENT, problemOf, startServerless } from "../edge.ts";
import type { Edge } from "../edge.ts";

const SECRET = "the-quota-tests-secret-of-32-chars";
const WAIT = { timeout: 30_000, interval: 100 };
const folder = makeTempDir("quotas");
let cluster: Cluster;
let edge: Edge;
let key: TokenKey;

beforeAll(async () => {
  key = await makeKey("ES256", "k1");
  cluster = await startQuorate({ members: 1 });
  edge = await startServerless(join(folder, "store"), {
    ...FAST,
    ...PATIENT,
    QUORATE_VOTERS: "1",
    QUORATE_SECRET: SECRET,
    QUORATE_JWT_KEYS: JSON.stringify({ keys: [key.jwk] }),
    QUORATE_JWT_AUDIENCE: "quorate",
  });
});
afterAll(async () => {
  await edge?.stop();
  await cluster?.stop();
  removeTempDir(folder);
});

async function run(line: string, ...flags: string[]): Promise<string> {
  let text = "";
  const take = (piece: string | Uint8Array): void => void (text += Buffer.from(piece).toString());
  const all = [...line.split(" "), ...flags, "--command-timeout=30s"];
  const code = await runCommand(all, { out: take, err: take });
  return code === 0 ? text : `failed: ${text}`;
}
const atMember = (line: string) => run(line, `--endpoints=${cluster.addresses[0]}`);
const atEdge = (line: string) => run(line, `--edge=${edge.url}`, `--token=${SECRET}`);

test("the commands set, list and delete quotas, and doctor names a full one", async () => {
  await atMember("put acme/1 hello");
  expect(await atMember("quota set acme/ --max-bytes=1.5KiB --max-keys=2")).toBe(
    '"acme/", 11 B of 1.5 kB, 1 of 2 keys\n',
  );
  await atMember("quota set bolt/");
  await atMember("put acme/2 again");
  expect(await atMember("put acme/3 more")).toMatch(
    /^failed: Limit: .*"acme\/" has 2 of 2 keys.*\nError: .*quota of a key prefix is exceeded/,
  );
  expect(JSON.parse(await atMember("quota list -w json"))).toEqual([
    { prefix: "acme/", bytesMax: 1536, keysMax: 2, bytes: 22, keys: 2 },
    { prefix: "bolt/", bytes: 0, keys: 0 },
  ]);
  expect(await atMember("doctor")).toContain('the prefix "acme/" uses 100% of its quota');
  expect(await atMember("quota delete bolt/")).toContain("deleted");
  expect(await atMember("quota delete bolt/")).toMatch(/^failed: .*has no quota/);
  for (const flag of ["--max-bytes=lots", "--max-bytes=", "--max-keys=-1", "--max-keys=1k"]) {
    expect(await atMember(`quota set acme/ ${flag}`)).toMatch(/^failed: .*it must be/);
  }
});

test("a snapshot in etcd's format carries them into a serverless store, which counts again", async () => {
  const file = join(folder, "backup.db");
  expect(await atMember(`snapshot save ${file}`)).not.toContain("failed");
  expect(await atEdge(`snapshot restore ${file}`)).not.toContain("failed");
  await expect
    .poll(() => atEdge("quota list"), WAIT)
    .toBe('"acme/", 22 B of 1.5 kB, 2 of 2 keys\n');
});

test("a tenant sees its own usage, can't change its quota, and gets 507 when it is full", async () => {
  const quorate = { read: ["acme/"], write: ["acme/"] };
  const token = await key.sign({ sub: "acme", aud: "quorate", exp: secondsFromNow(600), quorate });
  const options = { edge: edge.url as string, timeoutMilliseconds: 30_000 };
  await using tenant = connect({ ...options, token });
  await using operator = connect({ ...options, token: SECRET });
  await new Quotas(operator).set("bolt/", { keysMax: 1 });
  const own = new Quotas(tenant.namespace("acme/"));
  expect(await own.list()).toMatchObject([{ prefix: "", keys: 2, keysMax: 2, bytes: 22 }]);
  const denied = { status: "permissionDenied" };
  await expect(own.set("", { keysMax: 9 })).rejects.toMatchObject(denied);
  await expect(own.delete("")).rejects.toMatchObject(denied);
  await expect(new Quotas(tenant).get("bolt/")).rejects.toMatchObject(denied);
  await expect(new Quotas(tenant).list()).rejects.toMatchObject(denied);

  await expect(tenant.put("acme/3", "x")).rejects.toThrow('"acme/" has 2 of 2 keys');
  const headers = { authorization: `Bearer ${token}` };
  const refused = await edge.fetch("/kv/acme/3", { method: "PUT", body: "x", headers });
  expect(await problemOf(refused, 507)).toMatchObject({ outcome: "none" });
  const usage = await edge.fetch("/kv/%00quorate/usage/acme/", { headers });
  expect(await usage.json()).toMatchObject({ keys: 2 });
  await tenant.delete("acme/1");
  await tenant.put("acme/3", "x");
});
