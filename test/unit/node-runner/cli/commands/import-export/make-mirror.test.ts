/**
 * How `quorate make-mirror` connects: with a private CA, and to a server without gRPC.
 *
 * @module-tag slow
 */
import { once } from "node:events";
import { writeFileSync } from "node:fs";
import { createServer as createHttpServer } from "node:http";
import { createServer } from "node:https";
import type { AddressInfo } from "node:net";
import { join } from "node:path";
import { expect, test } from "vitest";
import { runCommand } from "../../../../../../node-runner/cli/commands.ts";
import { makeTempDir, removeTempDir } from "../../../../../support/processes/temp-dir.ts";
import { CERTIFICATE, KEY } from "../../../network/http2/certificate.ts";

test("--cacert names a private CA", async () => {
  const source = createServer({ cert: CERTIFICATE, key: KEY }, (_request, response) => {
    response.writeHead(400).end(JSON.stringify({ message: "reached" }));
  });
  await once(source.listen(0, "127.0.0.1"), "listening");
  const directory = makeTempDir("mirror");
  const path = join(directory, "ca.pem");
  writeFileSync(path, CERTIFICATE);
  const url = `https://127.0.0.1:${(source.address() as AddressInfo).port}`;
  let told = "";
  const output = { out: () => undefined, err: (text: string) => (told += text) };
  const code = await runCommand(["make-mirror", url, url, `--cacert=${path}`], output);
  expect({ code, told }).toEqual({ code: 1, told: expect.stringContaining("reached") as unknown });
  source.close();
  removeTempDir(directory);
});

test("a server that speaks only the JSON gateway is read through it, with sign-in", async () => {
  const source = createHttpServer(({ url, headers }, response) => {
    const isSignIn = url?.endsWith("/authenticate") === true;
    const refusal = { code: 7, message: `the token is ${headers.authorization}` };
    response
      .writeHead(isSignIn ? 200 : 403)
      .end(JSON.stringify(isSignIn ? { token: "t" } : refusal));
  });
  await once(source.listen(0, "127.0.0.1"), "listening");
  const url = `http://127.0.0.1:${(source.address() as AddressInfo).port}`;
  let told = "";
  const output = { out: () => undefined, err: (text: string) => (told += text) };
  const code = await runCommand(["make-mirror", url, url, "--user=ann:p"], output);
  expect({ code, told }).toEqual({ code: 1, told: "Error: the token is t\n" });
  source.close();
});
