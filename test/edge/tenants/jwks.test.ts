/** The edge in workerd fetches an identity provider's keys. */
import { once } from "node:events";
import { createServer } from "node:http";
import type { AddressInfo } from "node:net";
import { expect, onTestFinished, test } from "vitest";
import { makeKey, secondsFromNow } from "../../support/clients/tokens.ts";
import { startWorkerd } from "../edge.ts";

test("concurrent first requests are verified by the published key, and others are refused", async () => {
  const [key, other] = [await makeKey("RS256", "published"), await makeKey("ES256", "other")];
  const provider = createServer((_request, response) => {
    setTimeout(() => response.end(JSON.stringify({ keys: [key.jwk] })), 100);
  });
  await once(provider.listen(0, "127.0.0.1"), "listening");
  onTestFinished(() => void provider.close());
  const url = `http://127.0.0.1:${(provider.address() as AddressInfo).port}`;
  // The route below calls no member.
  const edge = await startWorkerd([url], { QUORATE_JWKS_URL: `${url}/jwks.json` });
  onTestFinished(() => edge.stop());
  const statusFor = async (signer: typeof key, sub: string): Promise<number> => {
    const token = await signer.sign({ sub, exp: secondsFromNow(600) });
    const headers = { authorization: `Bearer ${token}` };
    const response = await edge.fetch("/openapi.json", { headers });
    await response.arrayBuffer();
    return response.status;
  };
  const users = ["ada", "bob", "eve", "joe"];
  expect(await Promise.all(users.map((sub) => statusFor(key, sub)))).toEqual(users.map(() => 200));
  expect(await statusFor(other, "ada")).toBe(401);
  expect((await edge.fetch("/healthz")).status).toBe(401);
});
