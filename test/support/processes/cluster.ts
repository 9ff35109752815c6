/**
 * Starts clusters of real processes on free loopback ports, with temporary data directories.
 * Debian's etcd and Quorate both take etcd's flags, so one class runs both.
 */
import { dirname, join } from "node:path";
import { fileURLToPath } from "node:url";
import { Child } from "./child.ts";
import { freePorts } from "./ports.ts";
import { makeTempDir, removeTempDir } from "./temp-dir.ts";
import { findTool } from "./tools.ts";

/** A member logs it once it serves. */
export const READY_TEXT = "ready to serve client requests";
/** bcrypt's lowest cost, for suites that authenticate often. The default takes 64 times the CPU. */
export const CHEAP_PASSWORDS = "--bcrypt-cost=4";
/** The timeout of a start, generous enough for a member that is starved of CPU. */
const READY_MILLISECONDS = 90_000;

export interface ClusterOptions {
  /** The number of members. The default is 1. */
  readonly members?: number;
  /** Members reach each other over Unix sockets. */
  readonly peerSockets?: boolean;
  /** Extra flags for every member, or a function of its zero-based index. */
  readonly flags?: readonly string[] | ((index: number) => readonly string[]);
  /** The listeners that use TLS. The default is none. */
  readonly tls?: readonly ("client" | "peer")[];
  readonly env?: Readonly<Record<string, string>>;
  /** The log text that ends a member's start, by its index. The default is `READY_TEXT`. */
  readonly readyText?: (index: number) => string;
  /** Puts a proxy in front of a member's peer port, and returns the port to advertise. */
  readonly advertised?: (peerPort: number) => Promise<number>;
}

/** The command that runs a member. etcd's flags follow its own arguments. */
export interface Program {
  readonly label: string;
  readonly command: string;
  readonly args: readonly string[];
  readonly env?: Readonly<Record<string, string>>;
}

/** One member, which may be stopped, killed and started again on the same data and ports. */
export class Member {
  readonly name: string;
  /** `host:port` of the client listener. */
  readonly address: string;
  readonly dataDir: string;
  readonly peerUrl: string;
  readonly #program: Program;
  /** The flags that the program is started with. */
  readonly flags: readonly string[];
  readonly #env: Readonly<Record<string, string>>;
  readonly #readyText: string;
  #child: Child | undefined;

  constructor(options: {
    name: string;
    address: string;
    dataDir: string;
    peerUrl: string;
    program: Program;
    flags: readonly string[];
    env: Readonly<Record<string, string>>;
    readyText: string;
  }) {
    this.name = options.name;
    this.address = options.address;
    this.dataDir = options.dataDir;
    this.peerUrl = options.peerUrl;
    this.#program = options.program;
    this.flags = options.flags;
    this.#env = options.env;
    this.#readyText = options.readyText;
  }

  get child(): Child {
    if (this.#child === undefined) throw new Error(`member ${this.name} was never started`);
    return this.#child;
  }

  /** Resolves once it serves. `env` is for this start alone. */
  async start(env: Readonly<Record<string, string>> = {}): Promise<void> {
    await this.launch(env);
    await this.ready();
  }

  /** Starts a member that is expected to exit, and returns its exit code and log. */
  async startAndEnd(): Promise<{ code: number | null; log: string }> {
    await this.launch();
    await this.child.ended();
    return { code: this.child.exitCode, log: this.child.log };
  }

  /** Starts the process without waiting for it to serve. `flags` are appended for this start only. */
  async launch(
    env: Readonly<Record<string, string>> = {},
    flags: readonly string[] = [],
  ): Promise<void> {
    this.#child = await Child.start({
      command: this.#program.command,
      args: [...this.#program.args, ...this.flags, ...flags],
      env: { ...this.#program.env, ...this.#env, ...env },
      cwd: dirname(this.dataDir),
    });
  }

  /** Rejects with the tail of the log if the member exits first or doesn't serve in time. */
  async ready(milliseconds = READY_MILLISECONDS): Promise<void> {
    await this.child.logged(this.#readyText, milliseconds);
  }

  async stop(): Promise<void> {
    await this.#child?.stop();
  }

  /** Sends SIGKILL and waits for the exit. */
  async kill(): Promise<void> {
    this.child.kill("SIGKILL");
    await this.child.ended();
  }
}

export class Cluster {
  readonly label: string;
  /** The members in name order: the initial ones, then those prepared to join. */
  readonly members: Member[] = [];
  readonly #program: Program;
  readonly #options: ClusterOptions;
  readonly #root: string;

  constructor(program: Program, options: ClusterOptions) {
    this.label = program.label;
    this.#program = program;
    this.#options = options;
    this.#root = makeTempDir(program.label);
  }

  /** Creates the initial members without starting them. */
  async found(count: number): Promise<void> {
    const places = await this.#freePlaces(count);
    for (const place of places) this.members.push(this.#member(place, places, "new"));
  }

  /** Prepares a member that joins `others` once its peer URL has been added to their cluster. */
  async prepare(others: readonly Member[]): Promise<Member> {
    const [member] = await this.prepareSeveral(others, 1);
    if (member === undefined) throw new Error("no place");
    return member;
  }

  /** Prepares several members that are added at once. Each also lists the other new ones. */
  async prepareSeveral(others: readonly Member[], count: number): Promise<Member[]> {
    const places = await this.#freePlaces(count);
    const all = [...others, ...places];
    const members = places.map((place) => this.#member(place, all, "existing"));
    this.members.push(...members);
    return members;
  }

  async #freePlaces(count: number): Promise<Place[]> {
    const scheme = (port: "client" | "peer"): string =>
      this.#options.tls?.includes(port) === true ? "https" : "http";
    const ports = await freePorts(2 * count);
    const peerPorts = ports.slice(count);
    const advertise = this.#options.advertised ?? ((port: number) => Promise.resolve(port));
    const advertised = await Promise.all(peerPorts.map((port) => advertise(port)));
    return Array.from({ length: count }, (_, index) => {
      const name = `m${this.members.length + index + 1}`;
      const file = `${scheme("peer") === "https" ? "unixs" : "unix"}://${this.#root}/${name}.sock`;
      const isFile = this.#options.peerSockets === true;
      return {
        index: this.members.length + index,
        name,
        address: `127.0.0.1:${ports[index]}`,
        clientUrl: `${scheme("client")}://127.0.0.1:${ports[index]}`,
        listenPeerUrl: isFile ? file : `${scheme("peer")}://127.0.0.1:${peerPorts[index]}`,
        peerUrl: isFile ? file : `${scheme("peer")}://127.0.0.1:${advertised[index]}`,
      };
    });
  }

  #member(
    place: Place,
    all: readonly Pick<Member, "name" | "peerUrl">[],
    state: "new" | "existing",
  ): Member {
    const { index, name, address, clientUrl, listenPeerUrl, peerUrl } = place;
    const { flags: more = [], readyText, env = {} } = this.#options;
    const dataDir = join(this.#root, name);
    const flags = [
      `--name=${name}`,
      `--data-dir=${dataDir}`,
      `--listen-client-urls=${clientUrl}`,
      `--advertise-client-urls=${clientUrl}`,
      `--listen-peer-urls=${listenPeerUrl}`,
      `--initial-advertise-peer-urls=${peerUrl}`,
      `--initial-cluster=${all.map((each) => `${each.name}=${each.peerUrl}`).join(",")}`,
      `--initial-cluster-token=${this.#root.slice(-6)}`,
      `--initial-cluster-state=${state}`,
      ...(typeof more === "function" ? more(index) : more),
    ];
    return new Member({
      name,
      address,
      peerUrl,
      dataDir,
      program: this.#program,
      flags,
      env,
      readyText: readyText?.(index) ?? READY_TEXT,
    });
  }

  get addresses(): string[] {
    return this.members.map((member) => member.address);
  }

  /** Stops every member and removes its data. */
  async stop(): Promise<void> {
    await Promise.all(this.members.map((member) => member.stop()));
    removeTempDir(this.#root);
  }
}

/** A member's name and addresses. */
interface Place {
  readonly index: number;
  readonly name: string;
  readonly address: string;
  readonly clientUrl: string;
  readonly listenPeerUrl: string;
  /** The advertised peer URL. */
  readonly peerUrl: string;
}

async function startCluster(program: Program, options: ClusterOptions): Promise<Cluster> {
  const cluster = new Cluster(program, options);
  await cluster.found(options.members ?? 1);
  const starts = await Promise.allSettled(cluster.members.map((member) => member.start()));
  const failed = starts.find((start) => start.status === "rejected");
  if (failed !== undefined) {
    await cluster.stop();
    throw failed.reason;
  }
  return cluster;
}

/** Starts Debian's etcd (package etcd-server), or the one that `command` names. */
export async function startEtcd(
  options: ClusterOptions & { readonly command?: string | undefined } = {},
): Promise<Cluster> {
  const command = options.command ?? findTool("etcd");
  if (command === undefined) throw new Error("etcd isn't installed (Debian: etcd-server)");
  return startCluster({ label: "etcd", command, args: [] }, options);
}

/** The member's entry point, to be run with this Node. */
export const MAIN = fileURLToPath(new URL("../../../node-runner/main.ts", import.meta.url));

/**
 * The executable runs a member from a cached bundle, which starts in a third of the CPU time of `MAIN`.
 * Tuning is off, because tests of memory limits set V8's flags themselves.
 */
export const BUNDLED = {
  label: "quorate",
  command: process.execPath,
  args: [fileURLToPath(new URL("../../../node-runner/bin/quorate.js", import.meta.url))],
  env: { QUORATE_TUNING: "off" },
} satisfies Program;

/** Starts Quorate members directly, not through npx, so that signals reach them. */
export async function startQuorate(
  options: ClusterOptions & { readonly program?: Program } = {},
): Promise<Cluster> {
  return startCluster(options.program ?? BUNDLED, options);
}
