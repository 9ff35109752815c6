/**
 * Tests --enable-console: a member serves the console to browsers unless it is disabled.
 *
 * @module-tag quick
 */
import { afterEach, expect, test } from "vitest";
import { startQuorate, type Cluster } from "../../support/processes/cluster.ts";

let cluster: Cluster;

afterEach(() => cluster.stop());

const ask = (options: RequestInit = {}): Promise<Response> =>
  fetch(`http://${cluster.addresses[0]}/console`, options);

test("the page is for browsers, and read only", async () => {
  cluster = await startQuorate({ members: 1 });
  expect((await ask()).status).toBe(406);
  expect((await ask({ method: "POST", body: "{}" })).status).toBe(405);
  expect((await fetch(`http://${cluster.addresses[0]}/`)).status).toBe(404);
});

test("without the flag there is none", async () => {
  cluster = await startQuorate({ members: 1, flags: ["--enable-console=false"] });
  expect((await ask()).status).toBe(404);
  const browser = { headers: { accept: "text/html" } };
  expect((await fetch(`http://${cluster.addresses[0]}/`, browser)).status).toBe(404);
});
