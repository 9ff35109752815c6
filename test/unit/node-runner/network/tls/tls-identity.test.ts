/**
 * Certificates that are renewed, broken or out of date while a member runs.
 *
 * @module-tag slow
 */
import { X509Certificate } from "node:crypto";
import { once } from "node:events";
import { readFileSync, writeFileSync } from "node:fs";
import { connect } from "node:tls";
import { Registry } from "prom-client";
import { afterEach, beforeEach, expect, test, vi } from "vitest";
import { addCertificateMetrics } from "../../../../../node-runner/member/metrics/certificate-metrics.ts";
import { certificateRefusal } from "../../../../../node-runner/network/tls/certificate-checks.ts";
import { TlsIdentity } from "../../../../../node-runner/network/tls/tls-identity.ts";
import { configOf } from "../../../../support/config-of.ts";
import { CertificateAuthority } from "../../../../support/processes/certificates.ts";
import type { CertificateFiles } from "../../../../support/processes/certificates.ts";
import { makeTempDir, removeTempDir } from "../../../../support/processes/temp-dir.ts";
import { startEchoServer } from "../grpc/echo-server.ts";

let folder: string;
let authority: CertificateAuthority;
let own: CertificateFiles;

beforeEach(async () => {
  folder = makeTempDir("tls");
  authority = await CertificateAuthority.create(folder);
  own = await authority.issue("member", ["127.0.0.1"]);
});
afterEach(() => {
  vi.useRealTimers();
  removeTempDir(folder);
});

const settings = () =>
  configOf([
    `--cert-file=${own.cert}`,
    `--key-file=${own.key}`,
    `--trusted-ca-file=${authority.caFile}`,
  ]).clientTls;

test("files that can't be read again are logged once, until they can; metrics report the expiry", async () => {
  vi.useFakeTimers({ toFake: ["setInterval", "clearInterval"] });
  const told: string[] = [];
  const identity = await TlsIdentity.load(settings(), {
    autoFolder: folder,
    hosts: [],
    now: 0,
    report: (level) => told.push(level),
  });
  const metrics = new Registry();
  addCertificateMetrics(metrics, { client: identity, peer: { end: undefined } });
  const [, end] = /end_seconds\{endpoint="client"\} (\d+)$/m.exec(await metrics.metrics()) ?? [];
  expect(Number(end) * 1000).toBe(Date.parse(new X509Certificate(readFileSync(own.cert)).validTo));
  const key = readFileSync(own.key);
  for (const times of [1, 2]) {
    writeFileSync(own.key, "no key");
    vi.advanceTimersByTime(10_000);
    writeFileSync(own.key, Buffer.concat([key, Buffer.alloc(times, "\n")]));
    vi.advanceTimersByTime(10_000);
  }
  expect(told).toEqual(["warn", "info", "warn", "info"]);
  identity.close();
});

test("a certificate that has expired resumes no session", async () => {
  const day = 24 * 60 * 60 * 1000;
  // Certificates of the tests are valid for a day: this one for five more seconds.
  vi.useFakeTimers({ toFake: ["Date"], now: Date.now() - day + 5000 });
  const shown = await authority.issue("client");
  vi.useRealTimers();
  const ca = readFileSync(authority.caFile);
  await using server = await startEchoServer({
    tls: {
      cert: readFileSync(own.cert),
      key: readFileSync(own.key),
      ca,
      requestCert: true,
      rejectUnauthorized: true,
    },
    http2: { admit: (socket) => certificateRefusal(socket, settings(), true) },
  });
  let session: Buffer | undefined;
  const ask = async (): Promise<{ isResumed: boolean; answer: string }> => {
    const socket = connect({
      port: server.port,
      host: "127.0.0.1",
      ca,
      cert: readFileSync(shown.cert),
      key: readFileSync(shown.key),
      ...(session === undefined ? {} : { session }),
    });
    socket.on("session", (next: Buffer) => (session = next));
    socket.write("GET / HTTP/1.1\r\nhost: x\r\nconnection: close\r\n\r\n");
    const isClosed = once(socket, "close");
    const [first] = (await once(socket, "data")) as [Buffer];
    const isResumed = socket.isSessionReused();
    await isClosed;
    return { isResumed, answer: first.toString() };
  };
  expect((await ask()).answer).toMatch(/^HTTP\/1.1 200 /);
  await expect.poll(ask, { interval: 200 }).toMatchObject({
    isResumed: true,
    answer: expect.stringMatching(/^HTTP\/1.1 403 [^]*CERT_HAS_EXPIRED/),
  });
});
