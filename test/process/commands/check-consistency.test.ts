/**
 * `quorate check consistency` against a real member: through an edge, and behind proxies. The package's
 * test runs it while a member is killed (`test/package/consistency.ts`).
 */
import { afterAll, beforeAll, describe, expect, test } from "vitest";
import type { TestContext } from "vitest";
import { runCommand } from "../../../node-runner/cli/commands.ts";
import { serveProxy } from "../../../node-runner/proxy/index.ts";
import { Child } from "../../support/processes/child.ts";
import { BUNDLED, startQuorate } from "../../support/processes/cluster.ts";
import type { Cluster } from "../../support/processes/cluster.ts";
import { startTamperingProxy } from "../../support/processes/tampering-proxy.ts";
import type { Call, Tamper } from "../../support/processes/tampering-proxy.ts";

async function run(...args: string[]) {
  const said = { out: "", err: "" };
  const output = {
    out: (text: string) => void (said.out += text),
    err: (text: string) => void (said.err += text),
  };
  return { code: await runCommand(args, output), ...said };
}

test("a duration below a second is refused", async () => {
  const { code, err } = await run(
    "check",
    "consistency",
    "--duration=0s",
    "--endpoints=127.0.0.1:1",
  );
  expect([code === 0, err]).toEqual([false, expect.stringContaining("at least 1s")]);
});

describe.concurrent("with one member", () => {
  const WAIT = { timeout: 200_000, interval: 100 };
  let cluster: Cluster;
  let member: string;
  beforeAll(async () => {
    cluster = await startQuorate();
    [member = ""] = cluster.addresses;
  });
  afterAll(() => cluster.stop());

  const flagsOf = (prefix: string) => [`--prefix=${prefix}`, "--command-timeout=60s"];
  const keysBelow = async (prefix: string) =>
    (await run("get", prefix, "--prefix", `--endpoints=${member}`, "--command-timeout=60s")).out;
  const isRegister = ({ method, body }: Call, wanted: string) =>
    method === wanted && body.includes("/h/");

  /** Starts the command as a process behind a proxy. It runs until it is interrupted, or finds a violation. */
  async function startBehind(context: TestContext, prefix: string, tamper: Tamper): Promise<Child> {
    const proxy = await startTamperingProxy(member, tamper);
    context.onTestFinished(() => proxy.stop());
    const flags = [`--endpoints=${proxy.address}`, "--duration=1h", ...flagsOf(prefix)];
    const args = [...BUNDLED.args, "check", "consistency", ...flags];
    const child = await Child.start({ ...BUNDLED, args });
    context.onTestFinished(() => child.stop());
    return child;
  }

  /** Presses Ctrl-C once the proxy has done its harm, and expects that the keys are deleted. */
  async function reportBehind(
    context: TestContext,
    prefix: string,
    tamper: (call: Call, harmed: () => void) => ReturnType<Tamper>,
  ) {
    let isHarmed = false;
    const harmed = () => void (isHarmed = true);
    const child = await startBehind(context, prefix, (call) => tamper(call, harmed));
    await context.expect.poll(() => isHarmed, WAIT).toBe(true);
    child.kill("SIGINT");
    await child.ended();
    expect(await keysBelow(prefix)).toBe("");
    return { code: child.exitCode, log: child.log };
  }

  test("it fails behind a proxy that replays a read", async (context) => {
    // The first read of the registers is linearizable, and precedes all their writes.
    let first: { readonly request: Buffer; readonly response: Buffer } | undefined;
    const writers = new Set<object>();
    const { code, log } = await reportBehind(context, "replay/", async (call, harmed) => {
      if (isRegister(call, "Put")) writers.add(call.connection);
      if (first?.request.equals(call.body) === true && writers.has(call.connection)) {
        harmed();
        return first.response;
      }
      const response = await call.forward();
      if (isRegister(call, "Range") && typeof response !== "number") {
        first ??= { request: call.body, response };
      }
      return response;
    });
    expect(log).toMatch(/^FAILED +history +#\d+ range .* was answered before it began/m);
    expect(code).toBe(1);
  });

  test("it fails behind a proxy that drops one write", async (context) => {
    let acknowledgement: Buffer | number | undefined;
    let isDropped = false;
    const { code, log } = await reportBehind(context, "drop/", async (call, harmed) => {
      if (isRegister(call, "Put") && acknowledgement !== undefined && !isDropped) {
        isDropped = true;
        harmed();
        return acknowledgement;
      }
      const response = await call.forward();
      if (call.method === "Put") acknowledgement ??= response;
      return response;
    });
    expect(log).toMatch(/^FAILED +history +#\d+ put .* but the watch has no such change/m);
    expect(code).toBe(1);
  });

  test("a write that is applied and then cancelled is unchecked, and no violation", async (context) => {
    const CANCELLED = 1;
    let isAnswered = false;
    const { log } = await reportBehind(context, "cancel/", async (call, harmed) => {
      const response = await call.forward();
      isAnswered ||= isRegister(call, "Txn");
      if (!isAnswered || !isRegister(call, "Put")) return response;
      harmed();
      return CANCELLED;
    });
    expect(log).toMatch(/^ok +history .*; unchecked attempts: \d+ failed calls$/m);
  });

  test("a round's delete that fails, and is applied in the next round, is no violation", async (context) => {
    const UNAVAILABLE = 14;
    let held: Call | undefined;
    let isApplied = false;
    const { log } = await reportBehind(context, "late/", async (call, harmed) => {
      const { method, body } = call;
      const endsRound =
        method === "DeleteRange" && body.includes("/round/") && !body.includes("/h/");
      if (endsRound && held === undefined) {
        held = call;
        return UNAVAILABLE;
      }
      const response = await call.forward();
      if (held !== undefined && !isApplied && method === "Put" && body.includes("/round/1/h/")) {
        isApplied = true;
        await held.forward();
        harmed();
      }
      return response;
    });
    expect(log).toMatch(/^ok +history /m);
  });

  test("in an outage, a later Ctrl-C ends it and says which keys remain", async (context) => {
    let isSilent = false;
    const child = await startBehind(context, "outage/", (call) => {
      isSilent ||= call.method === "LeaseGrant";
      return isSilent ? new Promise(() => {}) : call.forward();
    });
    await context.expect.poll(() => isSilent, WAIT).toBe(true);
    const interrupt = () => {
      child.kill("SIGINT");
      return child.log;
    };
    await context.expect.poll(interrupt, WAIT).toMatch(/^unknown +ttls +nothing was checked/m);
    expect(child.log).toMatch(/keys remain: `quorate del --prefix outage\/[0-9a-f]{8}\/`/);
  });

  test("it makes no more calls than it states, and names no key outside its prefix", async (context) => {
    const calls: Call[] = [];
    const proxy = await startTamperingProxy(member, (call) => {
      calls.push(call);
      return call.forward();
    });
    context.onTestFinished(() => proxy.stop());
    const flags = [`--endpoints=${proxy.address}`, "--duration=1s", ...flagsOf("cost/")];
    const { err } = await run("check", "consistency", ...flags);
    const [, stated, prefix = "?"] = /up to (\d+) calls.* below (\S+)\. /.exec(err) ?? [];
    expect(calls.length).toBeLessThanOrEqual(Number(stated));
    const others = calls.filter(({ body }) => !body.includes(prefix));
    expect(others.filter(({ method }) => !method.startsWith("Lease"))).toEqual([]);
  });

  test("it passes through an edge, and prints neither its URL nor its secret", async (context) => {
    const secret = "a-secret-of-more-than-thirty-two-characters";
    const settings = { QUORATE_PEERS: `http://${member}`, QUORATE_SECRET: secret };
    const edge = await serveProxy(settings, { host: "127.0.0.1", port: 0 });
    context.onTestFinished(() => edge.stop());
    const flags = [
      `--edge=http://127.0.0.1:${edge.port}`,
      `--token=${secret}`,
      ...flagsOf("edge/"),
    ];
    const { code, out, err } = await run("check", "consistency", "--duration=8s", ...flags);
    expect(out).toMatch(/^Consistency check of 8 s .*\nok +history .*\nok +locks .*\nok +ttls /);
    expect(out + err).not.toMatch(/127\.0\.0\.1|secret/);
    expect([code, await keysBelow("edge/")]).toEqual([0, ""]);
  });
});
