/** A member keeps its self-signed certificate, unless a power cut has left half of it. */
import { X509Certificate, createPrivateKey } from "node:crypto";
import { readFileSync, writeFileSync } from "node:fs";
import { expect, onTestFinished, test } from "vitest";
import { ensureSelfSigned } from "../../../../../node-runner/network/tls/self-signed.ts";
import { makeTempDir, removeTempDir } from "../../../../support/processes/temp-dir.ts";

test.each(["certFile", "keyFile"] as const)("an empty %s is generated again", async (emptied) => {
  const folder = makeTempDir("self-signed");
  onTestFinished(() => removeTempDir(folder));
  const options = { folder, hosts: ["localhost"], validityYears: 1, now: Date.now() };
  const files = await ensureSelfSigned(options);
  writeFileSync(files[emptied], "");
  await ensureSelfSigned(options);
  const certificate = new X509Certificate(readFileSync(files.certFile));
  // A further start keeps the key.
  await ensureSelfSigned(options);
  expect(certificate.checkPrivateKey(createPrivateKey(readFileSync(files.keyFile)))).toBe(true);
});
