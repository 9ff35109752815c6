/**
 * A differential test of authorization. Users whose roles and permissions keep changing send random
 * requests to etcd and to Quorate, which must allow the same ones and deny the rest with the same
 * errors. Longer runs: `SEED=5 COUNT=9000 npx vitest run --project api auth-diff`.
 */
import type {
  DescMessage,
  DescMethodBiDiStreaming,
  DescMethodServerStreaming,
  DescMethodUnary,
  MessageInitShape,
} from "@bufbuild/protobuf";
import { afterAll, beforeAll, expect, test } from "vitest";
import { Permission_Type } from "../../shared/api/gen/authpb/auth_pb.js";
import { Auth } from "../../shared/api/gen/etcdserverpb/rpc_pb.js";
import { EMPTY, utf8, type Bytes } from "../../shared/base/bytes.ts";
import { Prng } from "../../shared/base/prng.ts";
import { EtcdClient } from "../support/clients/etcd-client.ts";
import { GrpcChannel, type CallOptions, type RpcChannel } from "../support/clients/rpc-channel.ts";
import { startEtcd, startQuorate, type Cluster } from "../support/processes/cluster.ts";
import { describeWithTools, etcdLabel } from "../support/processes/tools.ts";
import { comparable, told } from "./comparison.ts";
import { RandomRequests } from "./random-requests.ts";

const COUNT = Number(process.env["COUNT"] ?? 600);
const SEED = Number(process.env["SEED"] ?? 1);
const USERS = ["root", "ann", "bob"] as const;
const ROLES = ["reader", "writer"];
const PASSWORD = "a password";
/**
 * The ranges that may be granted. No two start at the same key, because etcd would mix up their
 * permission types.
 */
const RANGES: readonly (readonly [string, Bytes])[] = [
  ["\0", EMPTY],
  ["a", utf8("b")],
  ["b", utf8("c")],
  ["ba", EMPTY],
  ["c", utf8("c/2")],
  ["c/2", Uint8Array.of(0)],
  ["d", EMPTY],
];
/** True for the calls that etcd 3.4 allows every user. */
const isFree = (name: string, user: string): boolean =>
  name === "compact" || name === "leaseKeys" || (user === "nobody" && name.startsWith("lease"));

/** A channel that calls with a user's token. */
class SignedChannel implements RpcChannel {
  readonly #channel: RpcChannel;
  readonly #options: CallOptions;

  constructor(channel: RpcChannel, token: string) {
    this.#channel = channel;
    this.#options = { metadata: { token } };
  }

  unary<I extends DescMessage, O extends DescMessage>(
    method: DescMethodUnary<I, O>,
    input: MessageInitShape<I>,
  ) {
    return this.#channel.unary(method, input, this.#options);
  }

  serverStream<I extends DescMessage, O extends DescMessage>(
    method: DescMethodServerStreaming<I, O>,
    input: MessageInitShape<I>,
  ) {
    return this.#channel.serverStream(method, input, this.#options);
  }

  duplex<I extends DescMessage, O extends DescMessage>(method: DescMethodBiDiStreaming<I, O>) {
    return this.#channel.duplex(method, this.#options);
  }

  close(): void {
    this.#channel.close();
  }
}

type Clients = Readonly<Record<(typeof USERS)[number] | "nobody", EtcdClient>>;

/** Creates the users and enables authentication. */
async function signAllIn(channel: RpcChannel): Promise<Clients> {
  const { method } = Auth;
  for (const name of ROLES) await channel.unary(method.roleAdd, { name });
  for (const name of USERS) await channel.unary(method.userAdd, { name, password: PASSWORD });
  await channel.unary(method.userGrantRole, { user: "root", role: "root" });
  await channel.unary(method.authEnable, {});
  const signIn = async (name: string): Promise<EtcdClient> => {
    const { token } = await channel.unary(method.authenticate, { name, password: PASSWORD });
    return new EtcdClient(new SignedChannel(channel, token));
  };
  return {
    root: await signIn("root"),
    ann: await signIn("ann"),
    bob: await signIn("bob"),
    nobody: new EtcdClient(channel),
  };
}

/** Returns a random permission change, for root to make. */
function randomChange(prng: Prng): (root: EtcdClient) => Promise<unknown> {
  const { method } = Auth;
  const role = ROLES[prng.below(ROLES.length)] as string;
  const user = USERS[1 + prng.below(2)] as string;
  const [start, rangeEnd] = RANGES[prng.below(RANGES.length)] as (typeof RANGES)[number];
  const key = utf8(start);
  const types = [Permission_Type.READ, Permission_Type.WRITE, Permission_Type.READWRITE];
  const perm = { permType: types[prng.below(types.length)] as Permission_Type, key, rangeEnd };
  const kind = prng.below(10);
  return ({ channel }) => {
    if (kind < 4) return channel.unary(method.roleGrantPermission, { name: role, perm });
    if (kind < 7) return channel.unary(method.roleRevokePermission, { role, key, rangeEnd });
    if (kind < 9) return channel.unary(method.userGrantRole, { user, role });
    return channel.unary(method.userRevokeRole, { name: user, role });
  };
}

describeWithTools(["etcd"], "random requests by users, to etcd and to Quorate", () => {
  const clusters: Cluster[] = [];
  const channels: GrpcChannel[] = [];

  beforeAll(async () => {
    const flags = ["--bcrypt-cost=4"];
    clusters.push(await startEtcd({ flags }), await startQuorate({ flags }));
    for (const { addresses } of clusters) channels.push(new GrpcChannel(String(addresses[0])));
  });

  afterAll(async () => {
    for (const channel of channels) channel.close();
    await Promise.all(clusters.map((cluster) => cluster.stop()));
  });

  const patience = { timeout: 60_000 + COUNT * 100 };

  test("get the same authorization results as in etcd", patience, async () => {
    const prng = new Prng(SEED);
    // etcd 3.4 returns previous values to users who only have write permission.
    const previous = etcdLabel() !== "etcd 3.4";
    const requests = new RandomRequests(SEED, { depth: 0, reversed: false, previous });
    const servers = await Promise.all(channels.map(signAllIn));
    let [allowed, denied] = [0, 0];
    for (let count = 0; count < COUNT; count += 1) {
      if (prng.below(6) === 0) {
        const change = randomChange(prng);
        const [wanted, found] = await Promise.all(servers.map(({ root }) => told(change(root))));
        expect(found, `seed ${SEED}, ${count}: a change of rights`).toEqual(wanted);
        continue;
      }
      const { name, request, call } = requests.next();
      const user =
        (["ann", "bob", "ann", "bob", "root", "nobody"] as const)[prng.below(6)] ?? "ann";
      if (isFree(name, user)) continue;
      const [wanted, found] = await Promise.all(servers.map((each) => told(call(each[user]))));
      const what = `seed ${SEED}, ${count}: ${user}, ${name} ${JSON.stringify(comparable(request))}`;
      expect(found, what).toEqual(wanted);
      const { header, refused } = wanted as { header?: { revision: number }; refused?: string };
      requests.revision = header?.revision ?? requests.revision;
      if (user !== "ann" && user !== "bob") continue;
      if (refused === undefined) allowed += 1;
      else if (refused === "etcdserver: permission denied") denied += 1;
    }
    // The comparison means little unless both outcomes were frequent.
    expect(Math.min(allowed, denied)).toBeGreaterThan(COUNT / 30);
  });
});
