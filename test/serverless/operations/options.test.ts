/** The suites of `test/process/options`, on a serverless store with every neutral setting on. */
import { afterAll, beforeAll } from "vitest";
import { PATIENT, answered, startServerless, type StrictEdge } from "../../edge/edge.ts";
import {
  GUEST,
  QUOTA_BYTES,
  orderSuite,
  permissionSuite,
  reserveSuite,
} from "../../process/options/client-suite.ts";
import { makeKey, secondsFromNow } from "../../support/clients/tokens.ts";
import { NEUTRAL_SERVERLESS_SETTINGS, SECRET } from "../../support/processes/neutral-options.ts";
import { makeTempDir, removeTempDir } from "../../support/processes/temp-dir.ts";

const dataDir = makeTempDir("options");
let edge: StrictEdge;
let guestToken: string;

beforeAll(async () => {
  const key = await makeKey("HS256", "k1");
  guestToken = await key.sign({ sub: "ann", exp: secondsFromNow(3600), quorate: GUEST });
  edge = await startServerless(dataDir, {
    ...PATIENT,
    ...NEUTRAL_SERVERLESS_SETTINGS,
    QUORATE_JWT_KEYS: JSON.stringify(key.jwk),
    QUORATE_QUOTA_BYTES: `${QUOTA_BYTES}`,
  });
  const headers = { authorization: `Bearer ${SECRET}` };
  await (await answered(() => edge.fetch("/kv/first", { headers }))).text();
});
afterAll(async () => {
  await edge?.stop();
  removeTempDir(dataDir);
});

orderSuite(() => ({ edge: edge.url, token: SECRET }));
permissionSuite(() => ({ edge: edge.url, token: guestToken }));
reserveSuite(() => ({ edge: edge.url, token: SECRET }));
