/** Starts the two sides of the comparison, etcd and Quorate, each with its default settings. */
import { fileURLToPath } from "node:url";
import {
  startEtcd,
  startQuorate,
  type Cluster,
  type Program,
} from "../../support/processes/cluster.ts";
import { EtcdClient } from "../../support/clients/etcd-client.ts";
import { GrpcChannel } from "../../support/clients/rpc-channel.ts";

export const SIDES = ["etcd", "quorate"] as const;
export type Side = (typeof SIDES)[number];

export interface Server {
  /** The leader's address first. */
  readonly addresses: readonly string[];
  readonly pids: readonly number[];
  stop(): Promise<void>;
}

async function leaderFirst(cluster: Cluster): Promise<string[]> {
  const leaders: string[] = [];
  for (const address of cluster.addresses) {
    const client = new EtcdClient(new GrpcChannel(address));
    const { leader, header } = await client.status();
    client.close();
    if (leader === header?.memberId) leaders.push(address);
  }
  return [...leaders, ...cluster.addresses.filter((address) => !leaders.includes(address))];
}

const EXECUTABLE = fileURLToPath(new URL("../../../node-runner/bin/quorate.js", import.meta.url));

/**
 * Starts one side's members on fresh data. Quorate runs from its executable. `etcd` overrides the
 * one in PATH.
 */
export async function startMembers(
  side: Side,
  members: number,
  {
    etcd,
    flags = [],
    env = {},
  }: {
    readonly env?: Readonly<Record<string, string>>;
    readonly etcd?: string | undefined;
    readonly flags?: string[];
  } = {},
): Promise<Cluster> {
  if (side === "etcd") return startEtcd({ members, flags, env, command: etcd });
  return startQuorate({ members, flags, env, program: programOf(EXECUTABLE) });
}

function programOf(executable: string): Program {
  return { label: "quorate", command: process.execPath, args: [executable] };
}

/** Starts one side with fresh data. */
export async function startSide(side: Side, members: number, etcd?: string): Promise<Server> {
  return serverOf(await startMembers(side, members, { etcd }));
}

/** Starts Quorate from another checkout's executable, with fresh data. */
export async function startCheckout(executable: string, members: number): Promise<Server> {
  return serverOf(await startQuorate({ members, program: programOf(executable) }));
}

async function serverOf(cluster: Cluster): Promise<Server> {
  return {
    addresses: await leaderFirst(cluster),
    pids: cluster.members.map((member) => member.child.pid),
    stop: () => cluster.stop(),
  };
}

/** Returns the sum of the members' Raft indexes, which grows with every log entry. */
export async function logEntries(server: Server): Promise<number> {
  let entries = 0;
  for (const address of server.addresses) {
    const client = new EtcdClient(new GrpcChannel(address));
    entries += Number((await client.status()).raftIndex);
    client.close();
  }
  return entries;
}
