/** A member applies a gRPC connection's writes in the order of their arrival, whichever service they belong to. */
import { afterAll, beforeAll, expect, test } from "vitest";
import { Auth } from "../../../shared/api/gen/etcdserverpb/rpc_pb.js";
import { Election } from "../../../shared/api/gen/v3electionpb/election_pb.js";
import { Lock } from "../../../shared/api/gen/v3lockpb/lock_pb.js";
import { utf8 } from "../../../shared/base/bytes.ts";
import { EtcdClient } from "../../support/clients/etcd-client.ts";
import { GrpcChannel } from "../../support/clients/rpc-channel.ts";
import { startQuorate, type Cluster } from "../../support/processes/cluster.ts";

/** Starting so many takes longer than one window of the listener's queue. */
const PUTS = 2000;
const key = utf8("k");

let cluster: Cluster;
let channel: GrpcChannel;
let client: EtcdClient;

beforeAll(async () => {
  cluster = await startQuorate({});
  channel = new GrpcChannel(cluster.addresses[0] ?? "");
  client = new EtcdClient(channel);
});

afterAll(async () => {
  channel.close();
  await cluster.stop();
});

type Response = { readonly header?: { readonly revision: bigint } | undefined };

const CALLS: Record<string, (lease: bigint) => Promise<Response>> = {
  LeaseRevoke: (lease) => client.leaseRevoke(lease),
  Unlock: () => channel.unary(Lock.method.unlock, { key }),
  Resign: (lease) => channel.unary(Election.method.resign, { leader: { key, lease } }),
  RoleAdd: () => channel.unary(Auth.method.roleAdd, { name: "role" }),
};

test.for(Object.entries(CALLS))("%s doesn't overtake a burst of puts", async ([, call]) => {
  const { ID: lease, header } = await client.leaseGrant({ TTL: 600n });
  const puts = Array.from({ length: PUTS }, () => client.put({ key, lease }));
  const [last] = await Promise.all([call(lease), ...puts]);
  expect(last.header?.revision).toBeGreaterThanOrEqual((header?.revision ?? 0n) + BigInt(PUTS));
});
