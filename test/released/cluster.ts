/**
 * The three Node members whose data are kept: their flags, and what a member tells of its state. The data name the
 * members' peer URLs, so these are fixed; addresses that nothing else uses keep them free.
 */
import { join } from "node:path";
import { BUNDLED, Member, READY_TEXT } from "../support/processes/cluster.ts";
import type { EtcdClient } from "../support/clients/etcd-client.ts";

const NAMES = ["m1", "m2", "m3"];

/** The first `count` of them, with their data below `root`; none is started. */
export function releasedMembers(root: string, count: number = NAMES.length): Member[] {
  const places = NAMES.slice(0, count).map((name, index) => ({
    name,
    host: `127.77.26.${index + 1}`,
  }));
  const initialCluster = places.map(({ name, host }) => `${name}=http://${host}:2380`).join(",");
  return places.map(({ name, host }) => {
    const [address, peerUrl, dataDir] = [`${host}:2379`, `http://${host}:2380`, join(root, name)];
    const flags = [
      `--name=${name}`,
      `--data-dir=${dataDir}`,
      `--listen-client-urls=http://${address}`,
      `--advertise-client-urls=http://${address}`,
      `--listen-peer-urls=${peerUrl}`,
      `--initial-advertise-peer-urls=${peerUrl}`,
      `--initial-cluster=${initialCluster}`,
      "--initial-cluster-token=released",
    ];
    return new Member({
      name,
      address,
      peerUrl,
      dataDir,
      program: BUNDLED,
      flags,
      env: {},
      readyText: READY_TEXT,
    });
  });
}

/** From the first key to the last. */
const ALL = { key: new Uint8Array(1), rangeEnd: new Uint8Array(1) };

/** Everything that clients can see of the data, ready for JSON: keys of today and of `revision`, and leases. */
export async function stateOf(client: EtcdClient, revision: number) {
  const keysAt = async (at: bigint): Promise<string[]> => {
    const { kvs } = await client.range({ ...ALL, revision: at, serializable: true });
    return kvs.map(({ key, value, createRevision, modRevision, version, lease }) =>
      [exact(key), exact(value), createRevision, modRevision, version, lease].join(" "),
    );
  };
  const { leases } = await client.leaseLeases();
  const leased = leases.map(async ({ ID }) => {
    const { grantedTTL, keys } = await client.leaseTimeToLive({ ID, keys: true });
    return [ID, grantedTTL, ...keys.map(exact)].join(" ");
  });
  const { members } = await client.memberList({ linearizable: false });
  return {
    today: await keysAt(0n),
    older: await keysAt(BigInt(revision)),
    leases: (await Promise.all(leased)).toSorted(),
    members: members.map(({ ID, name, peerURLs }) => [ID, name, ...peerURLs].join(" ")).toSorted(),
  };
}

export type ReleasedState = Awaited<ReturnType<typeof stateOf>>;

/** Each octet as a character; of long texts the ends and the length. */
function exact(bytes: Uint8Array): string {
  const text = JSON.stringify(Buffer.from(bytes).toString("latin1"));
  return text.length < 80 ? text : `${text.slice(0, 30)}...${text.slice(-30)}(${bytes.length})`;
}
