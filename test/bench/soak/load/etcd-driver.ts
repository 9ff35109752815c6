/** The load's calls by gRPC. Every client has a connection of its own. It takes no locks, and runs no jobs. */
import { utf8 } from "../../../../shared/base/bytes.ts";
import { EtcdClient } from "../../../support/clients/etcd-client.ts";
import { GrpcChannel } from "../../../support/clients/rpc-channel.ts";
import type { Size } from "../options.ts";
import { SHORT_TTL_SECONDS } from "./session.ts";
import type { Driver, Session, SessionOptions, Target } from "./session.ts";

const DAY_MILLISECONDS = 86_400_000;

async function open(
  { address, ownKey, onVersion, onLoss }: SessionOptions,
  ttl: number,
): Promise<Session> {
  const client = new EtcdClient(new GrpcChannel(address));
  const { ID } = await client.leaseGrant({ TTL: BigInt(ttl) });
  const watch = client.watch();
  await watch.created({ key: utf8(ownKey) });
  const renewals = client.leaseKeepAlive();
  const renew = async (): Promise<void> => {
    renewals.send({ ID });
    const { TTL } = await renewals.next();
    if (TTL <= 0n) throw new Error("it has expired");
  };
  const timer = setInterval(
    () => void renew().catch((error: unknown) => onLoss("lease", error)),
    (ttl * 1000) / 3,
  );
  let isConnected = true;
  const follow = async (): Promise<void> => {
    // The loop ends with the stream, whose `next` then throws.
    for (;;) {
      const { events } = await watch.next(DAY_MILLISECONDS);
      for (const { kv } of events) onVersion(Number(kv?.version));
    }
  };
  follow().catch((error: unknown) => {
    isConnected = false;
    onLoss("watch", error);
  });
  return {
    isConnected: () => isConnected,
    async get(key) {
      const [entry] = (await client.range({ key: utf8(key) })).kvs;
      return entry && Buffer.from(entry.value).toString();
    },
    put: (key, value) => client.put({ key: utf8(key), value: utf8(value) }),
    putOwnKey: () => client.put({ key: utf8(ownKey), value: utf8("here"), lease: ID }),
    async leave() {
      clearInterval(timer);
      watch.cancel();
      renewals.cancel();
      await client.leaseRevoke(ID).finally(() => client.close());
    },
  };
}

export function etcdDriver({ addresses }: Target, size: Size): Driver {
  const app = new EtcdClient(new GrpcChannel(addresses[0] as string));
  return {
    open: (options) => open(options, size.ttl),
    putMany(entries) {
      const puts = entries.map(([key, value]) => ({ key: utf8(key), value: utf8(value) }));
      return app.txn({
        success: puts.map((value) => ({ request: { case: "requestPut", value } })),
      });
    },
    async churn(name) {
      const { ID } = await app.leaseGrant({ TTL: BigInt(SHORT_TTL_SECONDS) });
      await app.put({ key: utf8(`ttl/${name}`), value: utf8("soon gone"), lease: ID });
    },
  };
}
