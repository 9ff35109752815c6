/**
 * `deploy/chart`: the real `helm` lints and renders it, and the pods' commands, variables and probes
 * run as processes. `member-set.test.ts` covers the faults.
 *
 * @module-tag extended
 */
import { copyFileSync, readFileSync } from "node:fs";
import { join } from "node:path";
import { expect, onTestFailed, onTestFinished, test } from "vitest";
import { QUORATE_VERSION } from "../../../node-runner/system/version.ts";
import { connect } from "../../../shared/sdk/client/index.ts";
import { configOf } from "../../support/config-of.ts";
import { CertificateAuthority } from "../../support/processes/certificates.ts";
import { startKubernetesApi } from "../../support/processes/kubernetes-api.ts";
import { describeWithTools } from "../../support/processes/tools.ts";
import { CHART, NAME, helm, render, resolve } from "./chart.ts";
import type { ContainerSpec, Probe } from "./chart.ts";
import { Containers, ROOT } from "./containers.ts";

const DOMAIN = `${NAME}-members.apps.svc.cluster.local`;
const PATIENT = { timeout: 60_000, interval: 500 };
const EVERYTHING = [
  "edge.enabled=true,edge.addressHeader=x-forwarded-for,edge.env.QUORATE_TIMEOUT_MS=30000",
  "monitoring.serviceMonitor=true,monitoring.alerts=true",
  "tls.existingSecret=certificates,antiAffinity=required",
];

test("the chart's alerts are those of deploy/alerts.yml", () => {
  const read = (folder: string): string => readFileSync(join(folder, "alerts.yml"), "utf8");
  expect(read(CHART)).toBe(read(join(ROOT, "deploy")));
});

describeWithTools(["helm"], "the chart", () => {
  test("passes the linter, and refuses values that would do harm or nothing", () => {
    for (const values of [[], EVERYTHING]) helm(["lint", "--strict"], values);
    expect(() => render("replicas=2")).toThrow("replicas");
    expect(() => render("replicaCount=5")).toThrow("replicaCount");
    expect(() => render("backup.url=file:///backups")).toThrow("backup.existingClaim");
    expect(() => render("backup.url=file:///tmp,backup.existingClaim=a")).toThrow("url");
    expect(() => render("restore.at=revision:5")).toThrow("need backup.url");
    expect(() => render("monitoring.alerts=true")).toThrow("needs monitoring.serviceMonitor");
  });

  test("scaling changes no pod, and values reach the flags", () => {
    const values =
      "backup.url=s3://backups/db,compaction.mode=revision,compaction.retention=1000000";
    const { template } = render(values)("StatefulSet").spec;
    expect(render(values, "replicas=5")("StatefulSet").spec.template).toEqual(template);
    const [{ image, args }] = template.spec.containers;
    expect(image).toBe(`quorate:${QUORATE_VERSION}`);
    expect(args).toContain("--backup-url=s3://backups/db");
    expect(args).toContain("--auto-compaction-retention=1000000");
    expect(args).toContain("--quota-backend-bytes=2147483648");
  });

  test("a bucket gets its role and CA, and a restore its flags", () => {
    const find = render(
      "backup.url=s3://backups/db,backup.caSecret=minio,serviceAccount.annotations.role=arn:a",
      "restore.at=revision:5,restore.timeline=t,restore.bumpRevision=1000000000",
    );
    expect(find("ServiceAccount").metadata.annotations).toEqual({ role: "arn:a" });
    const { containers, volumes } = find("StatefulSet").spec.template.spec;
    const { args, env } = resolve(containers[0], `${NAME}-0`, find("Secret"));
    const mount = containers[0].volumeMounts.find(({ name }) => name === "backup-ca");
    expect(env["NODE_EXTRA_CA_CERTS"]).toBe(`${mount?.mountPath}/ca.crt`);
    const secret = { secretName: "minio", items: [{ key: "ca.crt", path: "ca.crt" }] };
    expect(volumes).toContainEqual({ name: "backup-ca", secret });
    expect(args.filter((arg) => arg.includes("restore"))).toEqual([
      "--member-set-restore-at=revision:5",
      "--member-set-restore-timeline=t",
      "--member-set-restore-bump-revision=1000000000",
    ]);
    // An upgrade with --reuse-values lacks the values that the earlier chart didn't have.
    expect(render("restore=null,serviceAccount=null")("StatefulSet").spec.replicas).toBe(3);
  });

  test("the generated Secret is no part of the release, which a rollback would restore", () => {
    expect(helm(["template", "db"], [])).toContain("kind: Secret");
    expect(helm(["template", "db", "--no-hooks"], [])).not.toContain("kind: Secret");
  });

  test("client certificates replace the secret", () => {
    const value = "tls.clientCertAuth=true";
    const find = render(value, "tls.existingSecret=certificates");
    const [member] = find("StatefulSet").spec.template.spec.containers;
    const { args, env } = resolve(member, `${NAME}-0`, find("Secret"));
    expect(configOf([...args, "--member-set-size=3"], env)).toMatchObject({
      requiresSecret: false,
      clientTls: {
        clientCertAuth: true,
        trustedCaFile: env["ETCDCTL_CACERT"],
        certFile: env["ETCDCTL_CERT"],
        keyFile: env["ETCDCTL_KEY"],
      },
    });
    expect(() => render(value)).toThrow("needs tls.existingSecret");
    expect(() => render(value, ...EVERYTHING)).toThrow("lock out the edge");
  });

  test("the monitor selects the members' Service, and the alerts only its metrics", () => {
    const find = render(...EVERYTHING);
    const { matchLabels } = find("ServiceMonitor").spec.selector;
    expect(find("Service", `${NAME}-members`).metadata.labels).toMatchObject(matchLabels);
    expect(find("Service").metadata.labels).not.toMatchObject(matchLabels);
    const { rules } = find("PrometheusRule").spec.groups[0];
    const metrics = rules.flatMap(
      ({ expr }) => expr.match(/\b(etcd_|quorate_|up\b)[^\s[]*/g) ?? [],
    );
    expect(metrics.length).toBeGreaterThan(rules.length);
    for (const metric of metrics) expect(metric).toContain(`service="${NAME}-members"`);
  });

  test("its pods pass their probes over TLS, serve through the edge, and scale down", async () => {
    const find = render(...EVERYTHING);
    const hosts = [0, 1, 2].map((ordinal) => `${NAME}-${ordinal}.${DOMAIN}`);
    const [first, ...others] = hosts as [string, ...string[]];
    const containers = new Containers([...hosts, "edge"]);
    onTestFailed(() => console.log(containers.logs));
    onTestFinished(() => containers.dispose());
    const api = await startKubernetesApi(containers.folder, {
      namespace: "apps",
      name: NAME,
      replicas: 3,
    });
    onTestFinished(() => api.stop());
    const tls = containers.volume("tls");
    const authority = await CertificateAuthority.create(containers.folder);
    const { cert, key } = await authority.issue(NAME, [`*.${DOMAIN}`]);
    const files = { "tls.crt": cert, "tls.key": key, "ca.crt": authority.caFile };
    for (const [name, path] of Object.entries(files)) copyFileSync(path, join(tls, name));

    const start = (spec: ContainerSpec, host: string, more: readonly string[] = []) => {
      const { args, env } = resolve(spec, host.split(".")[0] as string, find("Secret"));
      const mounts = spec.volumeMounts.map(
        ({ name, mountPath }) =>
          [mountPath, name === "tls" ? tls : containers.volume(`${name}-${host}`)] as const,
      );
      return containers.start({
        host,
        args: [...args, ...more],
        env: { ...env, ...api.env },
        mounts: Object.fromEntries(mounts.filter(([path]) => path !== "/tmp")),
      });
    };
    const [member] = find("StatefulSet").spec.template.spec.containers;
    const passes = async (host: string, { httpGet }: Probe): Promise<boolean> => {
      const port = member.ports.find(({ name }) => name === httpGet.port)?.containerPort;
      const url = `http://${containers.address(host)}:${port}${httpGet.path}`;
      return (await fetch(url).catch(() => undefined))?.ok === true;
    };
    const credentials = [`--kubernetes-credentials-dir=${api.credentialsDir}`];

    // A pod that waits for the others is alive, and not ready.
    await start(member, first, credentials);
    await expect.poll(() => passes(first, member.startupProbe), PATIENT).toBe(true);
    expect(await passes(first, member.livenessProbe)).toBe(true);
    expect(await passes(first, member.readinessProbe)).toBe(false);
    for (const host of others) await start(member, host, credentials);
    await start(find("Deployment", `${NAME}-edge`).spec.template.spec.containers[0], "edge");
    for (const host of hosts) {
      await expect.poll(() => passes(host, member.readinessProbe), PATIENT).toBe(true);
      expect(await passes(host, member.livenessProbe)).toBe(true);
    }

    const token = atob(find("Secret").data["QUORATE_SECRET"] ?? "");
    const edge = `http://${containers.address("edge")}:8787`;
    await using store = connect({ edge, token, timeoutMilliseconds: 60_000 });
    await store.put("greeting", "hello");

    api.replicas = 1;
    expect(await Promise.all(others.map((host) => containers.stop(host)))).toEqual([0, 0]);
    expect((await store.get("greeting"))?.value).toBe("hello");
    const { out, err } = await containers.exec(first, ["quorate", "member", "list"]);
    expect((String(out) + err).trim().split("\n")).toEqual([expect.stringContaining(`${NAME}-0`)]);
  });
});
