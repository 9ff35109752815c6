/**
 * Tests authentication on real members: the token flags, names in certificates, and that no secret
 * leaks to logs or dumps.
 */
import { execFile, execFileSync } from "node:child_process";
import { generateKeyPairSync } from "node:crypto";
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { promisify } from "node:util";
import { afterAll, afterEach, beforeAll, expect, test } from "vitest";
import { runCommand } from "../../../node-runner/cli/commands.ts";
import { Auth, KV } from "../../../shared/api/gen/etcdserverpb/rpc_pb.js";
import { utf8 } from "../../../shared/base/bytes.ts";
import { GrpcChannel } from "../../support/clients/rpc-channel.ts";
import type { CallOptions } from "../../support/clients/rpc-channel.ts";
import { CertificateAuthority } from "../../support/processes/certificates.ts";
import { startQuorate } from "../../support/processes/cluster.ts";
import type { Cluster, ClusterOptions } from "../../support/processes/cluster.ts";
import { makeTempDir, removeTempDir } from "../../support/processes/temp-dir.ts";
import { describeWithTools } from "../../support/processes/tools.ts";

const run = promisify(execFile);
const PASSWORD = "a password";

let folder: string;
let cluster: Cluster | undefined;

beforeAll(() => {
  folder = makeTempDir("auth");
});

afterEach(async () => {
  await cluster?.stop();
  cluster = undefined;
});

afterAll(() => removeTempDir(folder));

async function start(options: ClusterOptions): Promise<Cluster> {
  cluster = await startQuorate(options);
  return cluster;
}

/** Adds `root` and `ann`, who has no permissions, and enables authentication. */
async function addUsers(address: string): Promise<void> {
  const channel = new GrpcChannel(address);
  for (const name of ["ann", "root"]) {
    await channel.unary(Auth.method.userAdd, { name, password: PASSWORD });
  }
  await channel.unary(Auth.method.userGrantRole, { user: "root", role: "root" });
  await channel.unary(Auth.method.authEnable, {});
  channel.close();
}

async function signIn(address: string, name = "root"): Promise<CallOptions> {
  const channel = new GrpcChannel(address);
  const { token } = await channel.unary(Auth.method.authenticate, { name, password: PASSWORD });
  channel.close();
  return { metadata: { token } };
}

async function put(address: string, by: CallOptions): Promise<unknown> {
  const channel = new GrpcChannel(address);
  const written = channel.unary(KV.method.put, { key: utf8("a") }, by);
  return written.finally(() => channel.close());
}

test("a signed token is valid on every member and survives restarts, a simple one doesn't", async () => {
  const { privateKey } = generateKeyPairSync("ec", { namedCurve: "P-256" });
  const key = join(folder, "token.key");
  writeFileSync(key, privateKey.export({ type: "pkcs8", format: "pem" }));
  const signed = [`--auth-token=jwt,sign-method=ES256,priv-key=${key},ttl=10m`];
  const { members } = await start({ members: 3, flags: signed });
  const [first, second] = members as [(typeof members)[0], (typeof members)[0]];
  await addUsers(first.address);
  const root = await signIn(first.address);
  for (const { address } of members) await put(address, root);
  await second.stop();
  await second.start();
  await put(second.address, root);
  const forged = { metadata: { token: `${root.metadata?.["token"]}x` } };
  await expect(put(first.address, forged)).rejects.toThrow("invalid auth token");
});

test("simple tokens expire", async () => {
  const { members } = await start({ flags: ["--auth-token-ttl=2", "--bcrypt-cost=4"] });
  const [member] = members as [(typeof members)[0]];
  await addUsers(member.address);
  let root = await signIn(member.address);
  // On a slow machine a token may expire before its first use.
  await expect
    .poll(async () => put(member.address, (root = await signIn(member.address))))
    .toBeDefined();
  await expect
    .poll(
      async () => {
        await new Promise((resolve) => setTimeout(resolve, 2500));
        return put(member.address, root).then(
          () => "",
          (error: Error) => error.message,
        );
      },
      { timeout: 30_000 },
    )
    .toContain("invalid auth token");
});

test("a restart of their member invalidates simple tokens", async () => {
  const { members } = await start({ flags: ["--bcrypt-cost=4"] });
  const [member] = members as [(typeof members)[0]];
  await addUsers(member.address);
  const another = await signIn(member.address);
  await put(member.address, another);
  await member.stop();
  await member.start();
  await expect(put(member.address, another)).rejects.toThrow("invalid auth token");
  await put(member.address, await signIn(member.address));
});

test("neither the log nor the WAL dump reveals a password, a hash or a token", async () => {
  const { members } = await start({ flags: ["--log-level=debug"] });
  const [member] = members as [(typeof members)[0]];
  await addUsers(member.address);
  const { metadata } = await signIn(member.address);
  const secret = (metadata?.["token"] ?? "").split(".")[0] as string;
  await expect(put(member.address, { metadata: { token: "frob.1" } })).rejects.toThrow();
  await member.stop();
  const [node, main] = [
    process.execPath,
    join(import.meta.dirname, "../../../node-runner/main.ts"),
  ];
  const dumps = [[], ["--json"]].map((more) =>
    execFileSync(node, [main, "wal", "dump", ...more, member.dataDir]).toString(),
  );
  for (const text of [...dumps, member.child.log]) {
    for (const each of [PASSWORD, secret, "$2b$", Buffer.from("$2b$10").toString("base64")]) {
      expect(text).not.toContain(each);
    }
  }
  for (const dump of dumps) expect(dump).toContain("hidden");
});

test("member change takes a certificate's name as the user", async () => {
  const authority = await CertificateAuthority.create(folder);
  const server = await authority.issue("server", ["127.0.0.1"]);
  const files = [`--cert-file=${server.cert}`, `--key-file=${server.key}`];
  const flags = [...files, `--trusted-ca-file=${authority.caFile}`, "--client-cert-auth"];
  const { addresses } = await start({ tls: ["client"], flags });
  const as = async (name: string) => {
    const { cert, key } = await authority.issue(name);
    const tls = [`--cacert=${authority.caFile}`, `--cert=${cert}`, `--key=${key}`];
    return async (line: string): Promise<string> => {
      let said = "";
      const say = (text: string | Uint8Array): void => void (said += String(text));
      await runCommand([...line.split(" "), `--endpoints=${addresses[0]}`, ...tls], {
        out: say,
        err: say,
      });
      return said;
    };
  };
  const [root, ann] = [await as("root"), await as("ann")];
  for (const name of ["root", "ann"]) await root(`user add ${name} --no-password`);
  expect(await root("auth enable")).toContain("Authentication Enabled");
  const change = "member change --add-learner=http://127.0.0.1:1";
  expect(await ann(change)).toBe("Error: etcdserver: permission denied\n");
  expect(await root(change)).toContain("http://127.0.0.1:1, learner, added");
});

describeWithTools(["etcdctl"], "with etcdctl", () => {
  test("runs every command about users and roles", async () => {
    // Each command signs in within etcdctl's two seconds, which the default cost can exceed on a busy machine.
    const { addresses } = await start({ flags: ["--bcrypt-cost=4"] });
    const ctl = async (...args: readonly string[]): Promise<string> => {
      const env = { ...process.env, ETCDCTL_API: "3", ETCDCTL_ENDPOINTS: addresses[0] };
      return (await run("etcdctl", [...args], { env })).stdout;
    };
    const root = (...args: readonly string[]) => ctl("--user=root:pw", ...args);
    await ctl("user", "add", "root:pw");
    await ctl("user", "grant-role", "root", "root");
    expect(await ctl("auth", "enable")).toContain("Authentication Enabled");
    await root("user", "add", "ann:pw");
    await root("role", "add", "reader");
    await root("role", "grant-permission", "reader", "read", "app/", "--prefix");
    await root("user", "grant-role", "ann", "reader");
    expect(await root("role", "get", "reader")).toContain("[app/, app0) (prefix app/)");
    expect(await root("user", "list")).toBe("ann\nroot\n");
    expect(await root("role", "list")).toBe("reader\n");
    await root("put", "app/a", "1");
    expect(await ctl("--user=ann:pw", "get", "app/a", "--print-value-only")).toBe("1\n");
    await expect(ctl("--user=ann:pw", "put", "app/a", "2")).rejects.toThrow("permission denied");
    await expect(ctl("--user=ann:wrong", "get", "app/a")).rejects.toThrow("authentication failed");
    await root("role", "revoke-permission", "reader", "app/", "--prefix");
    await expect(ctl("--user=ann:pw", "get", "app/a")).rejects.toThrow("permission denied");
    await root("user", "revoke-role", "ann", "reader");
    await root("role", "delete", "reader");
    await root("user", "delete", "ann");
    expect(await root("auth", "disable")).toContain("Authentication Disabled");
    expect(await ctl("get", "app/a", "--print-value-only")).toBe("1\n");
  });

  test("a certificate's name authenticates a user (--client-cert-auth)", async () => {
    const authority = await CertificateAuthority.create(folder);
    const server = await authority.issue("server", ["127.0.0.1"]);
    const flags = [
      `--cert-file=${server.cert}`,
      `--key-file=${server.key}`,
      `--trusted-ca-file=${authority.caFile}`,
      "--client-cert-auth",
    ];
    const { addresses } = await start({ tls: ["client"], flags });
    const names = ["root", "ann"] as const;
    const [root, ann] = (await Promise.all(
      names.map(async (name) => {
        const { cert, key } = await authority.issue(name);
        return async (...args: readonly string[]): Promise<string> => {
          const shown = [`--cacert=${authority.caFile}`, `--cert=${cert}`, `--key=${key}`];
          const at = `--endpoints=https://${addresses[0]}`;
          const env = { ...process.env, ETCDCTL_API: "3" };
          return (await run("etcdctl", [at, ...shown, ...args], { env })).stdout;
        };
      }),
    )) as [(...args: string[]) => Promise<string>, (...args: string[]) => Promise<string>];
    for (const name of names) await root("user", "add", name, "--no-password");
    await root("user", "grant-role", "root", "root");
    await root("auth", "enable");
    await root("put", "a", "1");
    await expect(ann("get", "a")).rejects.toThrow("permission denied");
    await root("role", "add", "r");
    await root("role", "grant-permission", "r", "read", "a");
    await root("user", "grant-role", "ann", "r");
    expect(await ann("get", "a", "--print-value-only")).toBe("1\n");
  });
});
