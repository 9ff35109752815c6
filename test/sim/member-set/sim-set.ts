/**
 * A member set under a supervisor: the production `SetOrigin`, `SetKeeper` and members, on simulated
 * volumes, with names that may be stale. It knows which history each volume really holds, and fails
 * the run if two histories have a leader at once, or if an empty cluster starts while data exist.
 */
import { sha256 } from "@noble/hashes/sha2.js";
import { memberUrl } from "../../../node-runner/config/member-set-config.ts";
import type { MemberSetConfig } from "../../../node-runner/config/member-set-config.ts";
import { DataDirectoryError } from "../../../node-runner/storage/data-dir/identity.ts";
import type { DirectoryIdentity } from "../../../node-runner/storage/data-dir/identity.ts";
import { bootstrapIdentity } from "../../../node-runner/storage/data-dir/cluster-identity.ts";
import type { ClusterIdentity } from "../../../node-runner/storage/data-dir/cluster-identity.ts";
import type { SetHost } from "../../../node-runner/member/member-set/set-host.ts";
import { SetOrigin } from "../../../node-runner/member/member-set/set-origin.ts";
import { membershipOf, replyOf } from "../../../node-runner/member/member-set/set-protocol.ts";
import type {
  Change,
  Reply,
  SetHandlers,
  Standing,
} from "../../../node-runner/member/member-set/set-protocol.ts";
import { clusterRows, RESTORED_MARK } from "../../../node-runner/storage/snapshot/restored-rows.ts";
import { messageOf } from "../../../shared/base/message-of.ts";
import { MemberRemovedError } from "../../../shared/peer/consensus/membership-keeper.ts";
import type { Host } from "../../../shared/peer/host.ts";
import { DEFAULT_PEER_CONFIG } from "../../../shared/peer/peer.ts";
import type { Peer } from "../../../shared/peer/peer.ts";
import { startPeer } from "../../../shared/peer/start-peer.ts";
import { MemberTable } from "../../../shared/peer/state/member-table.ts";
import { memoryDisk } from "../../../shared/sdk/testing/memory-host.ts";
import type { MemoryDisk } from "../../../shared/sdk/testing/memory-host.ts";
import { ProgramProcess } from "../../../shared/sdk/testing/simulation/virtual-globals.ts";
import type { World } from "../../../shared/sdk/testing/simulation/virtual-time.ts";
import { plainPasswords } from "../../support/peers/plain-passwords.ts";
import { SimNetwork } from "../world/sim-network.ts";

const PATTERN = { urlPattern: "http://db-{n}:2380" };
/** The timeout of `askPeer`. */
const ASK_MILLISECONDS = 2000;
const CHECK_MILLISECONDS = 50;

export class SimVolume {
  disk: MemoryDisk = memoryDisk();
  identity: DirectoryIdentity | undefined;
  /** The history that it holds. Each bootstrap, restore and forced recovery begins one. */
  history: string | undefined;
  isRemoved = false;
  isForced = false;
  holdsRemovedData = false;
}

export interface Pod {
  readonly ordinal: number;
  volume: SimVolume;
  recoverFrom: bigint | undefined;
  process?: ProgramProcess | undefined;
  peer?: Peer | undefined;
  /** What responds on its peer port. */
  handlers?: SetHandlers | undefined;
}

export class SimSet {
  readonly world: World;
  readonly pods: readonly Pod[];
  size: number;
  bucket: "empty" | "has data" | "down" = "empty";
  /** Set while the set is known to be unable to keep two histories apart. */
  maySplit = false;
  readonly figures = { bootstraps: 0, restores: 0, recoveries: 0, refusals: 0, misdirected: 0 };
  /** The stale names, as "asker>asked", with the ordinal that they lead to, if any. */
  readonly staleNames = new Map<string, number | undefined>();
  readonly #network: SimNetwork;
  #histories = 0;

  constructor(world: World, size: number) {
    this.world = world;
    this.size = size;
    this.pods = Array.from({ length: size }, (_, ordinal) => {
      return { ordinal, volume: new SimVolume(), recoverFrom: undefined };
    });
    this.#network = new SimNetwork(world);
    const ordinalOf = (id: string): number =>
      this.pods.findIndex(({ volume }) => String(volume.identity?.memberId) === id);
    this.#network.isCut = (from, to) => this.staleNames.has(`${ordinalOf(from)}>${ordinalOf(to)}`);
    this.#check();
  }

  get leaders(): Pod[] {
    return this.pods.filter(({ peer }) => peer?.raftStatus().role === "leader");
  }

  /** Whether one leader has all pods as voters. */
  get isWhole(): boolean {
    const voters = this.leaders[0]?.peer?.raftStatus().membership.voters ?? [];
    return this.pods.every(({ peer, volume }) => {
      return peer !== undefined && voters.includes(String(volume.identity?.memberId));
    });
  }

  /** Gives the pod a volume as `backup restore` leaves it. Equal tokens give equal ids. */
  restoreInto(pod: Pod, token: string): void {
    const name = `db-${pod.ordinal}`;
    const initialCluster = new Map([[name, [memberUrl(PATTERN, pod.ordinal)]]]);
    pod.volume = new SimVolume();
    this.#fill(pod.volume, bootstrapIdentity({ name, token, initialCluster }));
  }

  start(pod: Pod): void {
    if (pod.process !== undefined) return;
    const process = new ProgramProcess(this.world, { name: `db-${pod.ordinal}`, clockRate: 1 });
    pod.process = process;
    this.world.note(`${process.name} starts`);
    process.after(0, () => {
      this.#run(pod, process).catch((error: unknown) => this.#exit(pod, process, error));
    });
  }

  kill(pod: Pod): void {
    pod.process?.kill();
    pod.process = pod.peer = pod.handlers = undefined;
    pod.volume.disk = memoryDisk(pod.volume.disk);
  }

  #fill(volume: SimVolume, identity: ClusterIdentity): void {
    const { backend } = volume.disk;
    backend.apply(RESTORED_MARK.index, clusterRows(identity, {}));
    volume.identity = { ...identity, restoredFrom: "digest" };
    volume.history = this.#newHistory("restore");
  }

  #newHistory(kind: string): string {
    this.#histories += 1;
    return `${kind} ${this.#histories}`;
  }

  /** Does what `openMember` does. */
  async #run(pod: Pod, process: ProgramProcess): Promise<void> {
    const { ordinal, recoverFrom, volume } = pod;
    const restore = { moment: {}, timeline: undefined, bumpRevision: 0, emptyAfter: undefined };
    const set: MemberSetConfig = { ...PATTERN, ordinal, size: this.size, recoverFrom, restore };
    let joined: string | undefined;
    const origin = new SetOrigin(
      set,
      this.#setHost(pod, process, (history) => (joined = history)),
    );
    const identity = await origin.identity();
    if (!process.alive) return;
    if (volume.identity === undefined) volume.history = joined ?? this.#bootstrapped();
    volume.identity = identity;
    // Nothing listens while the storage is opened.
    await process.sleep(process.prng.pick([5, 5, 300, 1500]));
    const { backend } = volume.disk;
    const known = new MemberTable(backend).members;
    const members = known.length === 0 ? await origin.firstMembers(identity) : {};
    const isAsked = recoverFrom === identity.memberId;
    const forceNewCluster = isAsked && !volume.isForced;
    volume.isForced &&= isAsked;
    if (forceNewCluster && known.length > 1) {
      volume.history = this.#newHistory("recovery");
      this.figures.recoveries += 1;
    }
    const onFatal = (error: Error): void => this.#exit(pod, process, error);
    const host = this.#host(process, { disk: volume.disk, identity, onFatal });
    const config = { ...DEFAULT_PEER_CONFIG, ...identity, name: process.name, forceNewCluster };
    const peer = startPeer(host, {
      ...config,
      clientUrls: ["http://c"],
      bootstrapMembers: [],
      ...members,
    });
    if (!process.alive) return;
    const { transport } = host;
    pod.peer = peer;
    pod.handlers = origin.keeper({ identity, peer, transport, backend, forceNewCluster, onFatal });
    await peer.ready();
    volume.isForced ||= forceNewCluster;
  }

  #bootstrapped(): string {
    this.figures.bootstraps += 1;
    const holder = this.pods.find(({ volume }) => volume.history !== undefined);
    if (holder !== undefined || this.bucket !== "empty") {
      const where = holder === undefined ? "the backup" : `db-${holder.ordinal}`;
      this.world.fail(`an empty cluster starts while ${where} may have data`);
    }
    return this.#newHistory("bootstrap");
  }

  #exit(pod: Pod, process: ProgramProcess, error: unknown): void {
    if (!process.alive) return;
    this.world.note(`${process.name} exits: ${messageOf(error)}`);
    if (error instanceof MemberRemovedError) pod.volume.isRemoved = true;
    else if (error instanceof DataDirectoryError) this.figures.refusals += 1;
    else return this.world.fail(`${process.name} has failed: ${(error as Error).stack}`);
    this.kill(pod);
    this.world.schedule(process.prng.between(100, 3000), () => this.start(pod));
  }

  #setHost(pod: Pod, process: ProgramProcess, onJoin: (history?: string) => void): SetHost {
    const { volume } = pod;
    return {
      name: process.name,
      volume: {
        path: `data-${pod.ordinal}`,
        identity: () => volume.identity,
        wasRemoved: () => volume.isRemoved,
        hasRun: () => volume.disk.record.read() !== undefined,
        membership: async () => membershipOf(new MemberTable(volume.disk.backend)),
        noteForced: () => (volume.isForced = true),
        holdsRemovedData: () => volume.holdsRemovedData,
        setDataAside: () => {
          const holdsRemovedData = volume.holdsRemovedData || volume.identity !== undefined;
          Object.assign(volume, new SimVolume(), { holdsRemovedData });
        },
        deleteRemovedData: async () => void (volume.holdsRemovedData = false),
      },
      ask: async (url, change) => {
        const { reply, history } = await this.#ask(pod, process, url, change);
        if (change !== undefined && reply.state === "running") onJoin(history);
        return reply;
      },
      readSize: async () => this.size,
      listen: async (waiting) => {
        pod.handlers = waiting;
        return async () => void (pod.handlers = undefined);
      },
      restore: async (identity) => {
        await process.sleep(process.prng.between(10, 4000));
        if (this.bucket === "down") throw new Error("the bucket doesn't respond");
        if (this.bucket === "empty") return false;
        this.figures.restores += 1;
        this.#fill(volume, identity);
        return true;
      },
      report: (_level, message, fields) => {
        this.world.note(`${process.name} ${message} ${(fields?.["reason"] as string) ?? ""}`);
      },
    };
  }

  #ask(pod: Pod, process: ProgramProcess, url: string, change: Change | undefined) {
    const ordinal = this.pods.findIndex((each) => memberUrl(PATTERN, each.ordinal) === url);
    const name = `${pod.ordinal}>${ordinal}`;
    const target =
      this.pods[this.staleNames.has(name) ? (this.staleNames.get(name) ?? -1) : ordinal];
    if (target !== undefined && target.ordinal !== ordinal) this.figures.misdirected += 1;
    return new Promise<{ reply: Reply; history?: string | undefined }>((resolve) => {
      const silent = (reason: string): void => resolve({ reply: { url, state: "silent", reason } });
      const { handlers, process: other } = target ?? {};
      const isRefused = handlers === undefined && process.prng.chance(0.7);
      process.after(isRefused ? 1 : ASK_MILLISECONDS, () => silent("no response"));
      if (handlers === undefined) return;
      other?.after(this.#network.delay(), () => {
        const history = target?.volume.history;
        respond(handlers, change).then(
          (standing) => process.after(1, () => resolve({ reply: replyOf(url, standing), history })),
          (error: unknown) => process.after(1, () => silent(messageOf(error))),
        );
      });
    });
  }

  #host(
    process: ProgramProcess,
    parts: { disk: MemoryDisk; identity: DirectoryIdentity; onFatal: (error: Error) => void },
  ): Host {
    return {
      ...parts.disk,
      transport: this.#network.attach(String(parts.identity.memberId), process),
      now: () => process.now(),
      wallClock: () => process.wallClock(),
      schedule: (milliseconds, run) => process.after(milliseconds, run),
      defer: (run) => void process.after(0, run),
      randomBytes: (count) => Uint8Array.from({ length: count }, () => process.prng.below(256)),
      sha256: () => sha256.create(),
      passwords: plainPasswords,
      report: () => undefined,
      fatal: parts.onFatal,
    };
  }

  #check(): void {
    const histories = new Set(this.leaders.map(({ volume }) => volume.history));
    if (histories.size > 1 && !this.maySplit) {
      this.world.fail(`two clusters have a leader: ${[...histories].join(" and ")}`);
    }
    this.world.schedule(CHECK_MILLISECONDS, () => this.#check());
  }
}

async function respond(handlers: SetHandlers, change: Change | undefined): Promise<Standing> {
  if (change === undefined) return handlers.standing();
  if (handlers.join === undefined) throw new Error("not running");
  const query = new URLSearchParams(change.split("?")[1]);
  return handlers.join({
    ordinal: Number(query.get("ordinal")),
    version: Number(query.get("version")),
  });
}
