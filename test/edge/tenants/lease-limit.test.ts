/** Tests the limit of a tenant's leases, which the members enforce behind the edge, in both modes. */
import { expect, onTestFinished, test } from "vitest";
import { makeKey, secondsFromNow } from "../../support/clients/tokens.ts";
import { startQuorate } from "../../support/processes/cluster.ts";
import { makeTempDir, removeTempDir } from "../../support/processes/temp-dir.ts";
import { PATIENT, startOnNode, startServerless } from "../edge.ts";
import type { Edge } from "../edge.ts";

const key = await makeKey("HS256", "k1");
const TOKENS = { QUORATE_JWT_KEYS: JSON.stringify(key.jwk), ...PATIENT };

async function expectLimitOfTwo(edge: Edge, setting: string): Promise<void> {
  const grant = async (sub: string): Promise<[number, string]> => {
    const token = await key.sign({ sub, exp: secondsFromNow(600), quorate: { write: [sub] } });
    const headers = { authorization: `Bearer ${token}` };
    const answer = await edge.fetch("/lease", { method: "POST", headers, body: '{"ttl":600}' });
    return [answer.status, await answer.text()];
  };
  for (const sub of ["ann", "ann", "bob"]) expect((await grant(sub))[0]).toBe(201);
  expect(await grant("ann")).toEqual([429, expect.stringContaining(setting)]);
  expect((await grant("bob"))[0]).toBe(201);
}

test("a serverless store limits each tenant's leases", async () => {
  const dataDir = makeTempDir("lease-limit");
  const settings = { QUORATE_VOTERS: "1", QUORATE_MAX_LEASES_PER_CALLER: "2" };
  const edge = await startServerless(dataDir, { ...TOKENS, ...settings });
  onTestFinished(async () => {
    await edge.stop();
    removeTempDir(dataDir);
  });
  await expectLimitOfTwo(edge, "QUORATE_MAX_LEASES_PER_CALLER");
});

test("Node members limit each tenant's leases, and their edge points to the flag", async () => {
  const cluster = await startQuorate({ members: 1, flags: ["--max-leases-per-caller=2"] });
  onTestFinished(() => cluster.stop());
  const peers = cluster.addresses.map((address) => `http://${address}`);
  const edge = await startOnNode(peers, TOKENS);
  const mistaken = await startOnNode(peers, { QUORATE_MAX_LEASES_PER_CALLER: "2" });
  onTestFinished(async () => {
    await Promise.all([edge.stop(), mistaken.stop()]);
  });
  await expectLimitOfTwo(edge, "--max-leases-per-caller");
  expect(await (await mistaken.fetch("/healthz")).text()).toContain("--max-leases-per-caller");
});
