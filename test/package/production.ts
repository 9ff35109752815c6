/**
 * Follows docs/edge/production.md word for word, from the tarball, with the Worker and Deno side by
 * side. Only host names and ports are replaced: each machine is a folder, and its public ports are
 * proxies with its region's delay. The reader is in the region `HOME`.
 */
import { copyFileSync, renameSync } from "node:fs";
import { basename, join } from "node:path";
import { expect, onTestFinished } from "vitest";
import type { Child } from "../support/processes/child.ts";
import { READY_TEXT } from "../support/processes/cluster.ts";
import { freePorts } from "../support/processes/ports.ts";
import { REGIONS, WORLD, roundTrip, type Region } from "../support/processes/regions.ts";
import { TcpProxy } from "../support/processes/tcp-proxy.ts";
import { Blocks, Computer, STEP_MILLISECONDS, signalGroup, type Addresses } from "./page.ts";
import { UserProject } from "./user-project.ts";

const ROOT = join(import.meta.dirname, "..", "..");
/** The edges call this member until it fails: it is their nearest, and the first in their list. */
const HOME: Region = "us";
/** The reader's computer also has Deno. */
const READER_TOOLS = [join(ROOT, "node_modules", "deno")];
/** Beats are at least a second apart, so this many outlast the lease's TTL. */
const BEATS_PAST_TTL = 12;

interface Machine {
  readonly region: Region;
  /** The addresses under which others reach it. */
  readonly published: Addresses;
  /** The addresses that only its own commands use. */
  readonly own: Addresses;
}

async function machineIn(region: Region): Promise<Machine> {
  const published: [string, string][] = [];
  const own: [string, string][] = [];
  const delays = { 2379: roundTrip(WORLD, HOME, region) / 2, 2380: WORLD[region] };
  for (const [written, delay] of Object.entries(delays)) {
    const [port] = await freePorts(1);
    const proxy = await TcpProxy.start(`127.0.0.1:${port}`, delay);
    onTestFinished(() => proxy.stop());
    published.push([`${region}.example.com:${written}`, `localhost:${proxy.port}`]);
    own.push([`$NAME.example.com:${written}`, `localhost:${proxy.port}`]);
    own.push([`0.0.0.0:${written}`, `127.0.0.1:${port}`]);
  }
  return { region, published, own };
}

function beatsOf(program: Child): number[] {
  return [...program.log.matchAll(/^beat (\d+)\n/gm)].map(([, count]) => Number(count));
}

/** Expects that a program goes on for longer than its lease's TTL, and counts each beat once. */
async function expectBeatsToGoOn(program: Child): Promise<void> {
  await program.logged(`beat ${beatsOf(program).length + BEATS_PAST_TTL}\n`, STEP_MILLISECONDS);
  const beats = beatsOf(program);
  expect(beats).toEqual(beats.map((_, position) => position + 1));
}

export async function followProductionPage(folder: string, tarball: string): Promise<void> {
  const blocks = new Blocks("docs/edge/production.md");
  const machines = await Promise.all(REGIONS.map(machineIn));
  const published = machines.flatMap((machine) => machine.published);
  const project = new UserProject(join(folder, "reader"));
  const names: Addresses = [...published, ["$name.example.com", "localhost"]];
  const reader = new Computer(project.folder, names, READER_TOOLS);
  copyFileSync(tarball, project.path(basename(tarball)));
  await reader.run(blocks.next("1. Secrets"));
  await reader.run(blocks.next("2. Certificates"));

  const startMember = blocks.next("3. Members");
  const members = await Promise.all(
    machines.map(async ({ region, own }) => {
      renameSync(project.path(region), join(folder, region));
      // With the dependencies in place, npm only unpacks the tarball, which is several times faster.
      await project.run(`cp -al node_modules ../${region}`);
      const computer = new Computer(join(folder, region), [...published, ...own]);
      return computer.serve(startMember, READY_TEXT);
    }),
  );
  expect(await reader.run(blocks.next("4. Users"))).toContain("Authentication Enabled");

  await reader.run(blocks.next("5. The edge"));
  const [workerPort, denoPort] = await freePorts(2);
  const withWorker = new Computer(project.folder, [["8787", `${workerPort}`]], READER_TOOLS);
  const withDeno = new Computer(project.folder, [["8787", `${denoPort}`]], READER_TOOLS);
  withWorker.save("wrangler.toml", blocks.next("`wrangler.toml`:"));
  await withWorker.serve(blocks.next("wrangler dev"), "Ready on");
  withDeno.save("main.ts", blocks.next("`main.ts`:"));
  await withDeno.serve(blocks.next("deno run"), "Listening on");

  const firstPut = blocks.next("6. A first put");
  const beatFile = blocks.next("`beat.mjs`:");
  const startBeats = blocks.next("node beat.mjs");
  const programs: Child[] = [];
  for (const computer of [withWorker, withDeno]) {
    expect(await computer.run(firstPut)).toMatch(/"revision":\d+[^]*hello/);
    computer.save("beat.mjs", beatFile);
    programs.push(await computer.serve(startBeats, "beat 2\n"));
  }

  const nearest = members[REGIONS.indexOf(HOME)] as Child;
  signalGroup(nearest, "SIGSTOP");
  await Promise.all(programs.map(expectBeatsToGoOn));
  const listWorkers = blocks.next("Press Ctrl-Z");
  for (const computer of [withWorker, withDeno]) {
    expect(await computer.run(listWorkers)).toContain(`"count":${programs.length}`);
  }
  signalGroup(nearest, "SIGCONT");
  const checkHealth = blocks.next("Type `fg`");
  const healthy = async () => (await reader.run(checkHealth)).match(/is healthy/g);
  await expect.poll(healthy).toHaveLength(REGIONS.length);

  const deploy = blocks.next("9. Deploy").trim();
  expect(await reader.run(`${deploy} --dry-run`)).toContain("LeaseHub");
  expect(blocks.left).toEqual([]);
}
