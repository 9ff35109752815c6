/**
 * What `upgrade finalize` and `snapshot save --salvage` advise when a server refuses their calls.
 *
 * @module-tag slow
 */
import { once } from "node:events";
import { createServer } from "node:http";
import type { AddressInfo } from "node:net";
import { expect, onTestFinished, test } from "vitest";
import { runCommand } from "../../../../../node-runner/cli/commands.ts";
import { makeTempDir, removeTempDir } from "../../../../support/processes/temp-dir.ts";

const SALVAGE = "snapshot save FILE --salvage";

test.for([
  ["upgrade finalize", 404, 5, /0\.6\.0.*upgrade all/],
  ["upgrade finalize", 501, 12, /0\.6\.0.*upgrade all/],
  [SALVAGE, 404, 5, /0\.6\.0.*--data-dir/],
  [SALVAGE, 500, 15, /refused\. If a Node member/],
  [SALVAGE, 403, 7, /^(?!.*--data-dir).*refused/s],
] as const)("%s after the status %i", async ([command, status, code, expected]) => {
  const folder = makeTempDir("refused");
  const server = createServer((_request, response) => {
    response.writeHead(status, { "content-type": "application/json" });
    response.end(JSON.stringify({ code, message: status === 404 ? "Not Found" : "refused" }));
  }).listen(0, "127.0.0.1");
  onTestFinished(() => {
    server.close();
    removeTempDir(folder);
  });
  await once(server, "listening");
  const edge = `--edge=http://127.0.0.1:${(server.address() as AddressInfo).port}`;
  const words = command.split(" ").map((word) => (word === "FILE" ? `${folder}/saved.db` : word));
  let text = "";
  const take = (piece: string): void => void (text += piece);
  expect(await runCommand([...words, edge], { out: take, err: take })).not.toBe(0);
  expect(text).toMatch(expected);
});
