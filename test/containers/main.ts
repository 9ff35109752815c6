/**
 * Builds the image, and follows `docs/operate/containers.md` with a real Docker engine. It needs root,
 * `dockerd`, `docker`, `docker-compose` and `ip`. It pulls no image: its argument is a root file
 * system that becomes `node:26-slim`. After a failure, its folder stays for inspection.
 */
import assert from "node:assert/strict";
import { appendFileSync, mkdtempSync, rmSync, statSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join, resolve } from "node:path";
import { QUORATE_VERSION } from "../../node-runner/system/version.ts";
import { blocksOf } from "../process/deploy/manual.ts";
import { ROOT } from "../runner/plan.ts";
import { eventually, startEngine } from "./engine.ts";
import type { Engine } from "./engine.ts";

const IMAGE = `quorate:${QUORATE_VERSION}`;
const MEMBERS = ["quorate-0", "quorate-1", "quorate-2"];

const [base] = process.argv.slice(2);
if (base === undefined) throw new Error("usage: node test/containers/main.ts ROOTFS.tar");
const folder = mkdtempSync(join(tmpdir(), "quorate-containers-"));
const clone = join(folder, "clone");
const deploy = join(clone, "deploy");
const step = (text: string): void => void process.stdout.write(`${text}\n`);
const block = (heading: string): string => blocksOf("containers.md", heading, clone)[0] ?? "";

function build(engine: Engine, rootfs: string): void {
  step("the classic builder builds the image, and .env enters no layer");
  engine.sh(`mkdir '${clone}'; git ls-files -z | tar -c --null -T - | tar -x -C '${clone}'`, ROOT);
  const sh = (script: string): string => engine.sh(script, clone);
  sh(`docker import '${rootfs}' node:26-slim; echo QUORATE_SECRET=hidden > deploy/.env`);
  const command = "DOCKER_BUILDKIT=0 docker build --network=host -f deploy/Dockerfile";
  sh(`${command} --target=build -t stage .; ${command} -t ${IMAGE} .; rm deploy/.env`);
  assert.doesNotMatch(sh("docker run --rm --network=none stage ls -A /src/deploy"), /\.env/);
}

/** Compose uses the image that is built, and the backup goes to a folder that outlives the volumes. */
function prepareCompose(engine: Engine): void {
  const plugins = '"$DOCKER_CONFIG/cli-plugins"';
  engine.sh(`mkdir -p ${plugins}; ln -s "$(command -v docker-compose)" ${plugins}`, clone);
  engine.sh("install -d -o 1000 -g 1000 backups", folder);
  const services = MEMBERS.map((name) => {
    return `  ${name}: { build: !reset null, pull_policy: never, volumes: ["${folder}/backups:/backups"] }\n`;
  });
  writeFileSync(join(deploy, "compose.override.yaml"), `services:\n${services.join("")}`);
}

async function play(engine: Engine): Promise<void> {
  const sh = (script: string): string => engine.sh(script, deploy);
  const quorate = (command: string, member = "quorate-0"): string =>
    sh(`docker compose exec -T ${member} quorate ${command}`);
  const allHave = (value: string) =>
    eventually(() => {
      for (const member of MEMBERS) {
        assert.equal(quorate("get greeting --print-value-only", member), value);
      }
    });
  const backedUp = (value: string) => {
    const { header } = JSON.parse(quorate(`put greeting ${value} -w json`)) as {
      header: { revision: number };
    };
    const revision = new RegExp(`\\d to ${header.revision} `);
    return eventually(() => assert.match(quorate("backup list file:///backups"), revision));
  };

  step("three members and an edge start");
  engine.sh(block("Three members and an edge"), clone);
  await allHave("hello");
  assert.equal(statSync(join(deploy, ".env")).mode & 0o777, 0o600);
  assert.equal(
    sh("docker volume ls --quiet"),
    [0, 1, 2].map((n) => `quorate_data-${n}`).join("\n"),
  );

  step("a setting changes, member by member");
  appendFileSync(join(deploy, ".env"), "QUORATE_BACKUP_URL=file:///backups\n");
  sh(block("Change a setting"));

  step("a killed member loses its volume, and replaces itself");
  sh("docker compose kill quorate-1");
  sh(block("Replace a volume"));
  await allHave("hello");

  step("all volumes are lost; a member that waits says why; the backup is restored");
  await backedUp("second");
  sh("docker compose down --volumes; docker compose up --detach quorate-0");
  const health = "docker inspect --format '{{json .State.Health.Log}}' quorate-quorate-0-1";
  await eventually(() => assert.match(sh(health), /waiting to join.*quorate-1/));
  const stopping = performance.now();
  sh("docker compose stop quorate-0");
  step(
    `  with its peers' names unknown, it stopped in ${Math.round(performance.now() - stopping)} ms`,
  );
  assert.equal(sh("docker inspect --format '{{.State.ExitCode}}' quorate-quorate-0-1"), "0");
  sh("docker compose up --detach --wait");
  await allHave("second");

  step("the backup is restored to a moment");
  await backedUp("third");
  const moment = new Date().toISOString();
  await backedUp("wrong");
  sh(block("Restore the backup").replace("2026-03-14T09:30:00Z", moment));
  await allHave("third");
  sh("docker compose down --volumes");
}

step(`working in ${folder}`);
{
  await using engine = await startEngine(join(folder, "engine"), "host");
  build(engine, resolve(base));
  prepareCompose(engine);
}
{
  await using engine = await startEngine(join(folder, "engine"), "own");
  await play(engine);
}
rmSync(folder, { recursive: true });
step("passed");
