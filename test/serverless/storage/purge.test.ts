/** A purge of a serverless store in local workerd, checked in all rows of its voters. */
import { join } from "node:path";
import { expect, onTestFinished, test } from "vitest";
import { runCommand } from "../../../node-runner/cli/commands.ts";
import { answered, edgeAt, FAST, PATIENT } from "../../edge/edge.ts";
import { startStrict } from "../../edge/strict-platform.ts";
import { freePorts } from "../../support/processes/ports.ts";
import { makeTempDir, removeTempDir } from "../../support/processes/temp-dir.ts";

const ENTRY = join(import.meta.dirname, "..", "..", "worker", "apps", "sign-up-app.ts");
const ERASED = "noor@example.org";
const KEPT = "ines@example.org";

test.for([1, 3])("after a purge, no row of %i voters has a function's result", async (count) => {
  const dataDir = makeTempDir("purge");
  const [port = 0] = await freePorts(1);
  const variables = { ...FAST, ...PATIENT, QUORATE_VOTERS: `${count}`, QUORATE_CLUSTER: "quorate" };
  const running = await startStrict({ port, peers: "durable", dataDir, entry: ENTRY, variables });
  onTestFinished(async () => {
    await running.stop();
    removeTempDir(dataDir);
  });
  const edge = edgeAt(port);
  const run = async (words: string): Promise<string> => {
    let text = "";
    const take = (piece: string): void => void (text += piece);
    await runCommand([...words.split(" "), `--edge=http://127.0.0.1:${port}`], {
      out: take,
      err: take,
    });
    return text;
  };
  const signUp = (address: string) =>
    answered(() =>
      edge.fetch("/functions/signUp", {
        method: "POST",
        headers: { "idempotency-key": address },
        body: JSON.stringify([address]),
      }),
    );
  const tablesWith = (text: string) =>
    Promise.all(
      Array.from({ length: count }, async (_, voter) =>
        (await edge.fetch(`/find/${text}/${voter}`)).json(),
      ),
    );
  const first = await (await signUp(KEPT)).text();
  expect(await (await signUp(ERASED)).text()).toContain(ERASED);
  await expect.poll(() => tablesWith(ERASED), { timeout: 20_000 }).not.toContainEqual([]);

  expect(await run(`purge ${ERASED} --yes`)).toMatch(/users\/noor.*nothing was changed/s);
  await run(`del users/${ERASED}`);
  expect(await run(`purge ${ERASED}`)).toContain("confirm with --yes");
  expect(await run(`purge ${ERASED} --yes`)).toContain("Purged all members");
  expect((await tablesWith(ERASED)).flat()).toEqual([]);

  expect(await (await signUp(KEPT)).text()).toBe(first);
  expect((await signUp(ERASED)).status).toBe(409);
  expect((await run("get users/ --prefix --keys-only")).trim()).toBe(`users/${KEPT}`);
});
