/** The load's calls with the package's client. Every client has a socket and a token of its own. */
import { randomInt } from "node:crypto";
import type { Store } from "../../../../shared/sdk/client/index.ts";
import type { Size } from "../options.ts";
import { apiOf } from "../packed.ts";
import { SHORT_TTL_SECONDS } from "./session.ts";
import type { Driver, QuorateTarget, Session, SessionOptions } from "./session.ts";

const CHURN_MILLISECONDS = 30_000;

export async function quorateDriver(target: QuorateTarget, size: Size): Promise<Driver> {
  const { connect, signToken, JobQueue, Mutex } = await apiOf(target.project);
  const env = { QUORATE_JWT_KEYS: target.jwtKeys };

  /** About half of the tokens expire during a run, and their clients then connect with new ones. */
  function tokensFor(subject: string, prefixes: string[]): () => Promise<string> {
    const ttl = Math.ceil(size.seconds * (0.25 + Math.random()));
    return () => signToken(env, { subject, ttl, read: prefixes, write: prefixes });
  }

  function connectClient(address: string, ownKey: string): Store<string> {
    if (target.members === undefined)
      return connect({ edge: address, token: tokensFor(ownKey, ["data/", ownKey]) });
    const { endpoints, token } = target.members;
    const first = randomInt(endpoints.length);
    return connect({ endpoints: [...endpoints.slice(first), ...endpoints.slice(0, first)], token });
  }

  async function open({ address, ownKey, onVersion, onLoss }: SessionOptions): Promise<Session> {
    const store = connectClient(address, ownKey);
    try {
      const lease = await store.lease({ ttl: size.ttl });
      const watch = store.watch(ownKey);
      await watch.ready;
      const follow = async (): Promise<void> => {
        for await (const event of watch) {
          if (event.type === "put") onVersion(event.entry.version);
          else onLoss("lease", "the store has deleted its key");
        }
      };
      follow().catch((error: unknown) => onLoss("watch", error));
      void lease.lost.then((reason) => onLoss("lease", reason));
      return {
        isConnected: () => store.connection.state === "connected",
        get: async (key) => (await store.get(key))?.value,
        put: (key, value) => store.put(key, value),
        putOwnKey: () => store.put(ownKey, "here", { lease }),
        leave: () => lease.revoke().finally(() => store.close()),
      };
    } catch (error) {
      store.close();
      throw error;
    }
  }

  const app = connect({ edge: target.addresses[0], token: tokensFor("app", [""]) });

  async function churn(name: string): Promise<void> {
    await app.put(`ttl/${name}`, "soon gone", { ttl: SHORT_TTL_SECONDS });
    const jobs = new JobQueue(app, `jobs/${name}`);
    await new Mutex(app, `locks/${name}`).run(() => jobs.add(name), {
      timeoutMilliseconds: CHURN_MILLISECONDS,
    });
    let hasRun = false;
    await jobs.work(
      () => {
        hasRun = true;
      },
      { untilEmpty: true },
    ).done;
    if (!hasRun) throw new Error("a job has not run");
  }

  return { open, churn, putMany: (entries) => app.putMany(entries) };
}
