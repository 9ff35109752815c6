/** Starts members as production has them: with TLS on the client port, and with users. */
import { readFileSync } from "node:fs";
import { setDefaultCACertificates } from "node:tls";
import { CertificateAuthority } from "./certificates.ts";
import { CHEAP_PASSWORDS, startQuorate, type Cluster } from "./cluster.ts";
import { makeTempDir } from "./temp-dir.ts";

/** The edge's settings for its user. That has the role `root`, which a compaction needs. */
export const EDGE_USER = { QUORATE_USER: "edge", QUORATE_PASSWORD: "the edge's password" } as const;

let authority: Promise<CertificateAuthority> | undefined;

/** Returns the CA of every secured cluster. From then on this process trusts only that CA. */
export function trustedAuthority(): Promise<CertificateAuthority> {
  authority ??= CertificateAuthority.create(makeTempDir("ca")).then((created) => {
    setDefaultCACertificates([readFileSync(created.caFile, "utf8")]);
    return created;
  });
  return authority;
}

/** Returns the environment in which Node, Bun and Deno trust the members. */
export async function trustVariables(): Promise<Record<string, string>> {
  const { caFile } = await trustedAuthority();
  return { NODE_EXTRA_CA_CERTS: caFile, DENO_CERT: caFile };
}

export function httpsUrlsOf(cluster: Cluster): string[] {
  return cluster.addresses.map((address) => `https://${address}`);
}

export async function startSecured({ members }: { members: number }): Promise<Cluster> {
  const ca = await trustedAuthority();
  const { cert, key } = await ca.issue("member", ["127.0.0.1"]);
  const flags = [`--cert-file=${cert}`, `--key-file=${key}`, CHEAP_PASSWORDS];
  const cluster = await startQuorate({ members, tls: ["client"], flags });
  try {
    await enableUsers(cluster);
  } catch (error) {
    await cluster.stop();
    throw error;
  }
  return cluster;
}

/** `secret` is for members that have `--require-secret`. */
export async function enableUsers(cluster: Cluster, secret?: string): Promise<void> {
  const headers = secret === undefined ? {} : { authorization: `Bearer ${secret}` };
  const call = async (path: string, request: object): Promise<void> => {
    const url = `https://${cluster.addresses[0]}/v3/auth/${path}`;
    const response = await fetch(url, { method: "POST", headers, body: JSON.stringify(request) });
    const text = await response.text();
    if (!response.ok) throw new Error(`${url} failed: ${text}`);
  };
  await call("user/add", { name: "root", password: "root's password" });
  await call("user/grant", { user: "root", role: "root" });
  await call("user/add", { name: EDGE_USER.QUORATE_USER, password: EDGE_USER.QUORATE_PASSWORD });
  await call("user/grant", { user: EDGE_USER.QUORATE_USER, role: "root" });
  await call("enable", {});
}
