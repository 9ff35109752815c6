/**
 * A differential test that sends the same random requests to etcd and to Quorate. Responses,
 * errors, the watch history and its hash must be equal. With three members, each request goes to a
 * random one, over gRPC or the JSON gateway. Longer runs: `SEED=5 COUNT=20000 npx vitest run
 * --project api differential`.
 */
import { afterAll, beforeAll, expect, test } from "vitest";
import { Maintenance } from "../../shared/api/gen/etcdserverpb/rpc_pb.js";
import { utf8 } from "../../shared/base/bytes.ts";
import { Prng } from "../../shared/base/prng.ts";
import { EtcdClient } from "../support/clients/etcd-client.ts";
import { GatewayChannel } from "../support/clients/gateway-channel.ts";
import { GrpcChannel, type RpcChannel } from "../support/clients/rpc-channel.ts";
import { startEtcd, startQuorate, type Cluster } from "../support/processes/cluster.ts";
import { describeWithTools } from "../support/processes/tools.ts";
import { revisionOf } from "./api-suite.ts";
import { comparable, told } from "./comparison.ts";
import { RandomRequests } from "./random-requests.ts";

const COUNT = Number(process.env["COUNT"] ?? 1000);
const SEED = Number(process.env["SEED"] ?? 1);
/** Returns the watch history from this revision to the newest. */
async function historyFrom(client: EtcdClient, first: bigint): Promise<unknown[]> {
  const { header } = await client.range({ key: Uint8Array.of(0) });
  const newest = header?.revision ?? 0n;
  const watch = client.watch();
  const from = { key: Uint8Array.of(0), rangeEnd: Uint8Array.of(0), prevKv: true };
  await watch.created({ ...from, startRevision: first });
  const events: unknown[] = [];
  for (let last = first; last < newest;) {
    const response = await watch.next();
    if (response.canceled) throw new Error(`the watch ended: ${response.cancelReason}`);
    events.push(...response.events.map(comparable));
    last = response.events.at(-1)?.kv?.modRevision ?? last;
  }
  watch.cancel();
  return events;
}

/** The key that is written last. */
const LAST = utf8("last");
const SETTINGS = [
  { title: "one member", members: 1, byGateway: false },
  { title: "any of three members, over either protocol", members: 3, byGateway: true },
];

for (const { title, members, byGateway } of SETTINGS) {
  describeWithTools(["etcd"], `random requests, to etcd and to ${title}`, () => {
    const clusters: Cluster[] = [];
    const channels: RpcChannel[] = [];
    let etcd: EtcdClient;
    let peers: readonly EtcdClient[];

    const open = (channel: RpcChannel): EtcdClient => {
      channels.push(channel);
      return new EtcdClient(channel);
    };

    beforeAll(async () => {
      const [theirs, own] = await Promise.all([startEtcd(), startQuorate({ members })]);
      clusters.push(theirs, own);
      etcd = open(new GrpcChannel(String(theirs.addresses[0])));
      peers = own.addresses.flatMap((address) => [
        open(new GrpcChannel(address)),
        ...(byGateway ? [open(new GatewayChannel(address))] : []),
      ]);
    });

    afterAll(async () => {
      for (const channel of channels) channel.close();
      await Promise.all(clusters.map((cluster) => cluster.stop()));
    });

    const patience = { timeout: 60_000 + COUNT * 100 };

    test("give the same responses, history and hash as in etcd", patience, async () => {
      // A serializable read on another member may lag behind.
      const requests = new RandomRequests(SEED, { serializable: members === 1 });
      const protocols = new Prng(SEED);
      let refused = 0;
      let compacted = 0;
      for (let count = 0; count < COUNT; count += 1) {
        const { name, request, call } = requests.next();
        const protocol = protocols.below(peers.length);
        const [wanted, answer] = await Promise.all([
          told(call(etcd)),
          told(call(peers[protocol] as EtcdClient)),
        ]);
        const what = `seed ${SEED}, ${count}, protocol ${protocol}: ${name} ${JSON.stringify(comparable(request))}`;
        expect(answer, what).toEqual(wanted);
        const { header, refused: reason } = wanted as {
          header?: { revision: number };
          refused?: string;
        };
        if (reason !== undefined) refused += 1;
        else if (name === "compact")
          compacted = (comparable(request) as { revision: number }).revision;
        requests.revision = header?.revision ?? requests.revision;
      }
      // The comparison means little unless both successes and errors occurred.
      expect(refused).toBeGreaterThan(COUNT / 20);
      expect(refused).toBeLessThan(COUNT / 2);
      expect(compacted).toBeGreaterThan(0);
      // The revision is explicit, because after a compaction to 0 etcd treats revision 0 as
      // compacted.
      const revision = revisionOf(await etcd.put({ key: LAST }));
      await peers[0]?.put({ key: LAST });
      const hashOf = async (client: EtcdClient): Promise<number> =>
        (await client.channel.unary(Maintenance.method.hashKV, { revision })).hash;
      const history = await historyFrom(etcd, BigInt(compacted + 1));
      const hash = await hashOf(etcd);
      for (const peer of peers) {
        expect(await historyFrom(peer, BigInt(compacted + 1))).toEqual(history);
        expect(await hashOf(peer)).toBe(hash);
      }
    });
  });
}
