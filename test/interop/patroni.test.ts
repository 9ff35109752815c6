/**
 * The real Patroni and PostgreSQL on Node members. `test/package` runs them on a serverless store.
 *
 * @module-tag extended
 * @module-tag long
 */
import { expect, onTestFinished, test } from "vitest";
import { startOnMembers } from "../package/patroni.ts";
import { startQuorate } from "../support/processes/cluster.ts";
import { PATRONI_TOOLS, describeWithTools } from "../support/processes/tools.ts";

const SECRET = "a-secret-that-no-log-may-show";

describeWithTools(PATRONI_TOOLS, "Patroni", () => {
  test("fails over within 30 s, and logs its expired tokens but not the secret", async () => {
    // Tokens expire between two of Patroni's rounds.
    const flags = ["--require-secret", "--auth-token-ttl=5"];
    const cluster = await startQuorate({ members: 3, env: { QUORATE_SECRET: SECRET }, flags });
    onTestFinished(() => cluster.stop());
    const servers = await startOnMembers(cluster.addresses, SECRET);
    await servers.expectFailover();
    const log = servers.primary.log + servers.standby.log;
    expect(log).toContain("Invalid auth token");
    expect(log).not.toContain(SECRET);
  }, 600_000);
});
