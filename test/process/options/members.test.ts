/** The same results from members with default flags, and with every neutral option on. */
import { globSync, readFileSync, writeFileSync } from "node:fs";
import { afterAll, beforeAll, describe, expect, onTestFinished, test } from "vitest";
import { serveProxy } from "quorate/proxy/node";
import type { ConnectOptions } from "../../../shared/sdk/client/index.ts";
import { makeKey, secondsFromNow } from "../../support/clients/tokens.ts";
import { startQuorate, type Cluster, type Member } from "../../support/processes/cluster.ts";
import {
  NEUTRAL_SETTINGS,
  SECRET,
  startWithEveryOption,
} from "../../support/processes/neutral-options.ts";
import { EDGE_USER, enableUsers } from "../../support/processes/secured-cluster.ts";
import { makeTempDir, removeTempDir } from "../../support/processes/temp-dir.ts";
import { startTraceCollector } from "../../support/processes/trace-collector.ts";
import {
  GUEST,
  QUOTA_BYTES,
  open,
  orderSuite,
  permissionSuite,
  reserveSuite,
} from "./client-suite.ts";

const PAID = "paid-in-full";
const USER = { user: EDGE_USER.QUORATE_USER, password: EDGE_USER.QUORATE_PASSWORD };

const collector = await startTraceCollector();
const key = await makeKey("HS256", "k1");
const guestToken = await key.sign({ sub: "ann", exp: secondsFromNow(3600), quorate: GUEST });
const folders: string[] = [];

afterAll(() => {
  collector.close();
  for (const folder of folders) removeTempDir(folder);
});

/** Damages the last place that holds `PAID` in the first file that matches. */
function flipBit(pattern: string): void {
  const [path = ""] = globSync(pattern).sort();
  const bytes = readFileSync(path);
  const place = bytes.lastIndexOf(PAID);
  bytes.writeUInt8(bytes.readUInt8(place) ^ 1, place);
  writeFileSync(path, bytes, { flag: "r+" });
}

/** Stops all members, and flips a bit in a value of the first one that its start doesn't read. */
async function damageRow({ members }: Cluster, target: ConnectOptions): Promise<Member> {
  const [member] = members as [Member];
  const store = open(target);
  await store.put("spoiled", PAID.repeat(1000));
  // A start verifies the first and the last of the large values.
  for (const name of ["a", "b", "x", "y"]) await store.put(name, "v".repeat(5000));
  store.close();
  await Promise.all(members.map((each) => each.stop()));
  flipBit(`${member.dataDir}/member/db/*/data.mdb`);
  return member;
}

describe.each([
  { title: "default flags", hasOptions: false, hasUsers: false },
  { title: "every option", hasOptions: true, hasUsers: false },
  { title: "every option and users", hasOptions: true, hasUsers: true },
])("$title", ({ hasOptions, hasUsers }) => {
  const urlsOf = ({ addresses }: Cluster): string[] =>
    addresses.map((address) => `${hasOptions ? "https" : "http"}://${address}`);
  const firstOf = (cluster: Cluster): ConnectOptions => ({
    endpoints: urlsOf(cluster).slice(0, 1),
    ...(hasOptions && { token: SECRET }),
    ...(hasUsers && USER),
  });

  async function start(members: number): Promise<Cluster> {
    const flags = [`--quota-backend-bytes=${QUOTA_BYTES}`];
    if (!hasOptions) return startQuorate({ members, flags });
    const folder = makeTempDir("options");
    folders.push(folder);
    return startWithEveryOption({ members, flags, folder, collector: collector.address });
  }

  async function probes(cluster: Cluster): Promise<{ livez: number; readyz: number }> {
    const statusOf = async (path: string): Promise<number> => {
      const response = await fetch(`${urlsOf(cluster)[0]}/${path}`);
      await response.text();
      return response.status;
    };
    return { livez: await statusOf("livez"), readyz: await statusOf("readyz") };
  }

  describe("three members", () => {
    let cluster: Cluster;
    let proxy: Awaited<ReturnType<typeof serveProxy>>;

    beforeAll(async () => {
      cluster = await start(3);
      if (hasUsers) await enableUsers(cluster, SECRET);
      const settings = {
        QUORATE_PEERS: urlsOf(cluster).join(),
        QUORATE_JWT_KEYS: JSON.stringify(key.jwk),
        QUORATE_SECRET: SECRET,
        ...(hasOptions && NEUTRAL_SETTINGS),
        ...(hasUsers && EDGE_USER),
      };
      proxy = await serveProxy(settings, { port: 0 });
    });
    afterAll(async () => {
      await proxy?.stop();
      await cluster?.stop();
    });

    test("health: a member is alive and ready", async () => {
      await expect.poll(() => probes(cluster)).toEqual({ livez: 200, readyz: 200 });
    });

    orderSuite(() => firstOf(cluster));

    describe("through an edge", () => {
      orderSuite(() => ({ edge: `http://127.0.0.1:${proxy.port}`, token: SECRET }));
      permissionSuite(() => ({ edge: `http://127.0.0.1:${proxy.port}`, token: guestToken }));
    });

    reserveSuite(() => firstOf(cluster));
  });

  test("health: a sole member with a damaged row is not ready", async () => {
    const cluster = await start(1);
    onTestFinished(() => cluster.stop());
    if (hasUsers) await enableUsers(cluster, SECRET);
    await (await damageRow(cluster, firstOf(cluster))).start();
    await expect(open(firstOf(cluster)).get("spoiled")).rejects.toMatchObject({
      status: "dataLoss",
    });
    expect(await probes(cluster)).toEqual({ livez: 200, readyz: 503 });
  });

  // The defaults have the next case in `storage/repair.test.ts`.
  if (!hasUsers) return;

  test("health: a member that waits for its refill is alive", async () => {
    const cluster = await start(3);
    onTestFinished(() => cluster.stop());
    await enableUsers(cluster, SECRET);
    await open(firstOf(cluster)).put("order", PAID);
    await Promise.all(cluster.members.map((each) => each.kill()));
    const [member] = cluster.members as [Member];
    flipBit(`${folders.at(-1)}/${member.name}.wal/*.wal`);
    await member.launch();
    await member.child.logged("refills its damaged storage", 60_000);
    await expect.poll(() => probes(cluster)).toEqual({ livez: 200, readyz: 503 });
  });
});
