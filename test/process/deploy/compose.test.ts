/**
 * `deploy/compose.yaml` and the Dockerfile: the real `docker-compose` renders the services, and their
 * commands, variables and health checks run as processes.
 *
 * @module-tag extended
 */
import { execFileSync } from "node:child_process";
import { readFileSync, rmSync } from "node:fs";
import { join } from "node:path";
import { expect, onTestFailed, onTestFinished, test } from "vitest";
import { connect } from "../../../shared/sdk/client/index.ts";
import { configOf } from "../../support/config-of.ts";
import { describeWithTools } from "../../support/processes/tools.ts";
import { Containers, ROOT } from "./containers.ts";

const SECRETS = { QUORATE_SECRET: "s3cret", QUORATE_PEER_SECRET: "peers" };
const PATIENT = { timeout: 60_000, interval: 1000 };
const DOCKERFILE = readFileSync(join(ROOT, "deploy", "Dockerfile"), "utf8");

interface Service {
  readonly command: string[];
  readonly environment: Record<string, string>;
  readonly volumes?: { source: string; target: string }[];
  readonly healthcheck?: { test: string[] };
  readonly ports: { host_ip: string }[];
}

function render(variables: Record<string, string>): Record<string, Service> {
  const file = join(ROOT, "deploy", "compose.yaml");
  const args = ["--file", file, "--env-file", "/dev/null", "config", "--format", "json"];
  const env = { PATH: process.env["PATH"], ...variables };
  const text = execFileSync("docker-compose", args, { env, encoding: "utf8", stdio: "pipe" });
  return (JSON.parse(text) as { services: Record<string, Service> }).services;
}

const instruction = (pattern: RegExp): string[] =>
  JSON.parse(pattern.exec(DOCKERFILE)?.[1] ?? "") as string[];

test("the image's default flags are valid, and demand the secret", () => {
  const flags = instruction(/^CMD (.*)$/m);
  expect(configOf(flags, SECRETS)).toMatchObject({ requiresSecret: true, warnings: [] });
  expect(() => configOf(flags)).toThrow("needs the variable QUORATE_SECRET");
});

describeWithTools(["docker-compose"], "the compose file", () => {
  test("says which secret is missing, publishes on loopback only, and offers a backup", () => {
    expect(() => render({})).toThrow(/SECRET.*set it in deploy\/\.env/);
    const backup = {
      QUORATE_BACKUP_URL: "s3://backups/quorate",
      QUORATE_RESTORE_AT: "revision:7",
      AWS_ACCESS_KEY_ID: "a",
      AWS_SECRET_ACCESS_KEY: "b",
    };
    const services = render({ ...SECRETS, ...backup });
    const ports = Object.values(services).flatMap((service) => service.ports);
    expect(new Set(ports.map((port) => port.host_ip))).toEqual(new Set(["127.0.0.1"]));
    const { command, environment } = services["quorate-0"] as Service;
    expect(configOf(command, environment)).toMatchObject({
      shown: { "backup-url": backup.QUORATE_BACKUP_URL },
      memberSet: { restore: { moment: { revision: 7 } } },
      warnings: [],
    });
  });

  test("its services become healthy, and a member with a lost volume replaces itself", async () => {
    const services = render(SECRETS);
    const containers = new Containers(Object.keys(services));
    onTestFailed(() => console.log(containers.logs));
    onTestFinished(() => containers.dispose());
    const start = (host: string): Promise<void> => {
      const { command: args, environment: env, volumes = [] } = services[host] as Service;
      const mounts = volumes.map(
        ({ source, target }) => [target, containers.volume(source)] as const,
      );
      return containers.start({ host, args, env, mounts: Object.fromEntries(mounts) });
    };
    const health = async (host: string): Promise<string> => {
      const check = services[host]?.healthcheck?.test.slice(1) ?? instruction(/^ +CMD (.*)$/m);
      const { code, out, err } = await containers.exec(host, check);
      return `${code} ${String(out)}${err}`.trim();
    };
    const untilHealthy = (host: string) => expect.poll(() => health(host), PATIENT).toBe("0");
    await start("quorate-0");
    await expect.poll(() => health("quorate-0"), PATIENT).toMatch(/^1 waiting to join.*quorate-1/);
    for (const host of Object.keys(services)) if (host !== "quorate-0") await start(host);
    for (const host of Object.keys(services)) await untilHealthy(host);

    const edge = `http://${containers.address("edge")}:8787`;
    await using store = connect({ edge, token: SECRETS.QUORATE_SECRET });
    await store.put("greeting", "hello");
    const gateway = `http://${containers.address("quorate-1")}:2379/v3/kv/range`;
    expect((await fetch(gateway, { method: "POST", body: '{"key":"YQ=="}' })).status).toBe(401);

    expect(await containers.stop("quorate-0")).toBe(0);
    rmSync(containers.volume("data-0"), { recursive: true });
    await start("quorate-0");
    await untilHealthy("quorate-0");
    const read = await containers.exec("quorate-0", ["quorate", "get", "greeting"]);
    expect(String(read.out) + read.err).toBe("greeting\nhello\n");
    expect(await containers.stop("edge")).toBe(0);
    expect(await health("edge")).toMatch(/^1 connect ECONNREFUSED \S+$/);
  });
});
