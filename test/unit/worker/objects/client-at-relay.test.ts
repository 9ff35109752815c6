/**
 * A socket at a regional relay behaves as one at the voter: every test file of the client that shares a
 * cluster (`caseStores`) runs again, with a relay in front of that cluster.
 *
 * @module-tag slow
 */
import { globSync, readFileSync } from "node:fs";
import { join } from "node:path";
import { afterAll, beforeAll, describe, vi } from "vitest";
import type { WindowReplica } from "../../../../shared/replica/window-replica.ts";
import type { CaseStores } from "../../../support/peers/case-stores.ts";
import { putRelayBefore } from "../../../support/peers/memory-relay.ts";

vi.mock("../../../support/peers/case-stores.ts", async (importOriginal) => {
  const original = await importOriginal<{ caseStores(): CaseStores }>();
  function caseStores(): CaseStores {
    const cases = original.caseStores();
    let relay: WindowReplica;
    beforeAll(async () => {
      relay = await putRelayBefore(cases.cluster.member(0));
    });
    afterAll(() => relay.stop());
    return cases;
  }
  return { caseStores };
});

const CLIENT_TESTS = join(import.meta.dirname, "..", "..", "client");
const files = globSync("**/*.test.ts", { cwd: CLIENT_TESTS }).filter((file) =>
  readFileSync(join(CLIENT_TESTS, file), "utf8").includes("caseStores()"),
);

describe.each(files.toSorted())("%s", async (file) => {
  await import(join(CLIENT_TESTS, file));
});
