/**
 * Tests `quorate incr`, and the TTLs of `quorate put` and `quorate import`, on Quorate and on etcd.
 *
 * @module-tag long
 */
import { afterAll, beforeAll, describe, expect, test } from "vitest";
import { startEtcd, startQuorate } from "../../support/processes/cluster.ts";
import type { Cluster } from "../../support/processes/cluster.ts";
import { runQuorate } from "../../support/processes/command.ts";
import { describeWithTools } from "../../support/processes/tools.ts";

function suite(start: () => Promise<Cluster>, { hasLink }: { hasLink: boolean }): void {
  let cluster: Cluster;
  beforeAll(async () => {
    cluster = await start();
  });
  afterAll(() => cluster.stop());

  const run = async (...args: string[]) => {
    const { code, out, err } = await runQuorate(args, {
      env: { ETCDCTL_ENDPOINTS: cluster.addresses[0] ?? "" },
    });
    return { code, out: out.toString(), err };
  };
  const said = async (...args: string[]): Promise<string> => {
    const { code, out, err } = await run(...args);
    expect([code, args, err]).toEqual([0, args, ""]);
    return out;
  };

  test("a key with --ttl expires, unless a later put without it replaces the key", async () => {
    await said("put", "brief", "1", "--ttl", "5");
    await said("put", "kept", "1", "--ttl=5");
    await said("put", "kept", "2");
    await expect.poll(() => said("lease", "list")).toBe("found 0 leases\n");
    await expect.poll(() => said("get", "brief")).toBe("");
    expect(await said("get", "kept")).toBe("kept\n2\n");
  });

  test("a put that is refused leaves no lease", async () => {
    const leases = () => said("lease", "list");
    expect(await leases()).toBe("found 0 leases\n");
    expect((await run("put", "missing", "--ignore-value", "--ttl=600")).code).not.toBe(0);
    expect(await leases()).toBe("found 0 leases\n");
  });

  test("a key with --ttl has a lease of its own, which can be renewed and revoked", async () => {
    await Promise.all(["own/1", "own/2"].map((key) => said("put", key, "v", "--ttl=600")));
    const fields = await said("get", "own/1", "-w", "fields", "--hex");
    const [, id = ""] = /"Lease" : (\w+)/.exec(fields) ?? [];
    expect(await said("lease", "keep-alive", "--once", id)).toContain("keepalived with TTL(600)");
    await said("lease", "revoke", id);
    expect(await said("get", "own/", "--prefix")).toBe("own/2\nv\n");
  });

  test("--durable-ttl needs the link, and an import works without it", async () => {
    const put = await run("put", "durable", "1", "--durable-ttl=600");
    expect([put.code, put.err.includes("--ttl works")]).toEqual(hasLink ? [0, false] : [1, true]);
    const { code, err } = await runQuorate(["import", `--endpoints=${cluster.addresses[0]}`], {
      input: '{"key":"imported","value":"","ttl":600}',
    });
    expect([code, err]).toEqual([0, ""]);
  });

  test("incr adds 1 or a number, also a negative one, and shows the sum", async () => {
    expect(await said("incr", "visits")).toBe("1\n");
    expect(await said("incr", "visits", "41")).toBe("42\n");
    expect(await said("incr", "visits", "-50")).toBe("-8\n");
    expect(await said("get", "visits", "--print-value-only")).toBe("-8\n");
  });

  test("concurrent increments all count, and the key keeps its lease", async () => {
    await said("put", "shared", "0", "--ttl=600");
    const lease = async () =>
      /"Lease" : (\d+)/.exec(await said("get", "shared", "-w", "fields"))?.[1];
    const before = await lease();
    expect(before).not.toBe("0");
    const sums = await Promise.all(Array.from({ length: 8 }, () => said("incr", "shared")));
    expect(sums.map(Number).sort((one, other) => one - other)).toEqual([1, 2, 3, 4, 5, 6, 7, 8]);
    expect(await lease()).toBe(before);
  });

  test.each([
    [["put", "a", "1", "--ttl=0"], "--ttl is 0: it must be 1 second or more"],
    [["put", "a", "1", "--ttl=1m"], '--ttl is "1m": it must be an integer'],
    [["put", "a", "1", "--ttl=5", "--lease=1"], "pass --ttl or a lease, not both"],
    [["put", "a", "1", "--ttl=5", "--durable-ttl=5"], "pass --ttl or --durable-ttl, not both"],
    [["incr"], "incr needs a key"],
    [["incr", "a", "1", "2"], "takes one number"],
    [["incr", "a", "1.5"], `"1.5" can't be added: it must be a 64-bit integer`],
    [["incr", "text"], "text: the key's value is no whole number"],
    [["incr", "full"], "full: the sum would need more than 64 bits"],
  ])("%j is refused", async (args, text) => {
    await said("put", "text", "hello");
    await said("put", "full", String(2n ** 63n - 1n));
    const { code, out, err } = await run(...args);
    expect([code === 0, out, err]).toEqual([false, "", expect.stringContaining(text)]);
  });
}

describe("on Quorate", () => suite(() => startQuorate(), { hasLink: true }));
describeWithTools(["etcd"], "on etcd", () => suite(() => startEtcd(), { hasLink: false }));

describe("on a member with a secret", () => {
  const SECRET = "a-secret-that-is-long-enough";
  let cluster: Cluster;
  beforeAll(async () => {
    cluster = await startQuorate({ env: { QUORATE_SECRET: SECRET } });
  });
  afterAll(() => cluster.stop());

  const run = async (line: string, input = "") => {
    const env = { ETCDCTL_ENDPOINTS: cluster.addresses[0] ?? "" };
    const { code, out, err } = await runQuorate(line.split(" "), { env, input });
    return { code, out: out.toString(), err };
  };

  test("a caller that may not use the link gets an error for a durable TTL", async () => {
    const refused = await run("put leased 1 --durable-ttl=600");
    expect([refused.code, refused.err]).toEqual([1, expect.stringContaining("secret (--token)")]);
    const accepted = await run(`put durable 1 --durable-ttl=600 --token=${SECRET}`);
    expect(accepted).toEqual({ code: 0, out: "OK\n", err: "" });
    const { code, err } = await run("import", '{"key":"leased","value":"","ttl":600}');
    expect([code, err]).toEqual([0, expect.stringContaining("the TTL is a lease")]);
    expect((await run("export leased")).out).toMatch(/"ttl":(600|5\d\d)}/);
  });

  test("a user's durable TTLs continue after a restart", async () => {
    for (const line of ["user add root:word", "user grant-role root root", "auth enable"]) {
      expect(await run(line)).toMatchObject({ code: 0 });
    }
    const asRoot = async (line: string, input?: string) => {
      const { code, out, err } = await run(`--user=root:word ${line}`, input);
      expect([code, err]).toEqual([0, expect.not.stringContaining("Warning")]);
      return out;
    };
    await asRoot("put t/put 1 --durable-ttl=600");
    await asRoot("import", '{"key":"t/imported","value":"","ttl":500}');
    const elapsed = async () => {
      const ttls = [...(await asRoot("export t/ --prefix")).matchAll(/"ttl":(\d+)/g)];
      expect(ttls).toHaveLength(2);
      return Math.min(500 - Number(ttls[0]?.[1]), 600 - Number(ttls[1]?.[1]));
    };
    await expect.poll(elapsed, { timeout: 20_000 }).toBeGreaterThanOrEqual(3);
    await cluster.members[0]?.kill();
    await cluster.members[0]?.start();
    expect(await elapsed()).toBeGreaterThanOrEqual(2);
  });
});
