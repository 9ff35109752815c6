/**
 * An app that runs in each runtime, and reports what its calls cost and which user they ran as. Its imports of the
 * client's sources become `quorate/client`, which the runtime or its bundler then resolves in the built package.
 */
import { connect, openSession, RateLimiter } from "../../../shared/sdk/client/index.ts";
import type { ConnectOptions, Fetcher, RpcError, Store } from "../../../shared/sdk/client/index.ts";
import { USES } from "../../sim/progress/uses.ts";

type User = "owner" | "guest";

export interface Setting {
  readonly edge: string;
  readonly namespace: string;
  /** The guest may use none of the app's keys. */
  readonly tokens: Readonly<Record<User, string>>;
}

/** A browser has no `AsyncLocalStorage`, and only a Worker has a service binding. */
interface Runtime {
  readonly visitors?: {
    run<Result>(user: User, work: () => Result): Result;
    getStore(): User | undefined;
  };
  readonly binding?: Fetcher;
}

export type Report = Record<"table" | "sharing" | "users", Record<string, unknown>>;

const CACHED = { consistency: { maxAgeMilliseconds: 600_000 } };
const COUNT = 5;

function times<Result>(call: () => Promise<Result>): Promise<Result[]> {
  return Promise.all(Array.from({ length: COUNT }, call));
}

function take(store: Store<string>, caller: string): Promise<{ allowed: boolean }> {
  return new RateLimiter(store, "one", { limit: 1, windowMilliseconds: 86_400_000 }).take(caller);
}

class App {
  readonly #setting: Setting;
  readonly #runtime: Runtime;
  #signedIn: User = "owner";

  constructor(setting: Setting, runtime: Runtime) {
    this.#setting = setting;
    this.#runtime = runtime;
  }

  /** Adds the current visitor's credentials, as an app's middleware does. */
  readonly fetchAsVisitor: Fetcher["fetch"] = (url, init) => {
    const { edge, tokens } = this.#setting;
    const token = tokens[this.#runtime.visitors?.getStore() ?? this.#signedIn];
    const headers = { ...init.headers, authorization: `Bearer ${token}` };
    return (this.#runtime.binding ?? globalThis).fetch(edge + new URL(url).pathname, {
      ...init,
      headers,
    });
  };

  async table(options: ConnectOptions): Promise<Record<string, number>> {
    const store = this.#connect(options);
    const session = await openSession(store, { ttl: 3600 });
    // A collection's first write creates its catalog.
    await USES["a collection's put"]?.(store, "first", session);
    const posts: Record<string, number> = {};
    for (const [name, use] of Object.entries(USES)) {
      posts[name] = await this.#postsOf(() => use(store, name, session));
    }
    store.close();
    return posts;
  }

  /** Returns the POSTs of each use. All but the first make a client for each call. */
  async sharing(name: string, options: ConnectOptions): Promise<Record<string, number>> {
    const kept = this.#connect(options);
    const perRequest = (use: (store: Store<string>) => Promise<unknown>): Promise<number> =>
      this.#postsOf(async () => {
        for (let each = 0; each < COUNT; each += 1) await use(this.#connect(options));
      });
    return {
      together: await this.#postsOf(() => times(() => kept.get(name))),
      cached: await perRequest((store) => store.get(name, CACHED)),
      puts: await perRequest((store) => store.put(name, "v")),
    };
  }

  /** Returns all outcomes that each user has seen. */
  async users(name: string, options: ConnectOptions): Promise<Record<User, string[]>> {
    const { visitors } = this.#runtime;
    const seen = { owner: new Set<string>(), guest: new Set<string>() };
    const visit = async (user: User, call: () => Promise<unknown>): Promise<void> => {
      this.#signedIn = user;
      const called = visitors ? visitors.run(user, call) : call();
      seen[user].add(
        await called.then(
          () => "served",
          (error: RpcError) => error.status,
        ),
      );
    };
    const kept = this.#connect(options);
    for (const client of [() => kept, () => this.#connect(options)]) {
      const calls = [
        () => client().put(name, "v"),
        () => client().get(name),
        () => client().get(name, CACHED),
        () => take(client(), `users ${name}`),
      ];
      for (const call of calls) {
        for (const user of ["owner", "owner", "guest"] as const) await visit(user, call);
        if (visitors) await Promise.all([visit("owner", call), visit("guest", call)]);
      }
    }
    return { owner: [...seen.owner], guest: [...seen.guest] };
  }

  #connect(options: ConnectOptions): Store<string> {
    const { namespace } = this.#setting;
    return connect({ ...options, namespace, transport: "post", timeoutMilliseconds: 60_000 });
  }

  async #postsOf(work: () => Promise<unknown>): Promise<number> {
    const posts = async (): Promise<number> =>
      Number(await (await fetch(`${this.#setting.edge}/posts`)).text());
    const before = await posts();
    await work();
    return (await posts()) - before;
  }
}

export async function report(setting: Setting, runtime: Runtime): Promise<Report> {
  const app = new App(setting, runtime);
  const { edge } = setting;
  const { binding } = runtime;
  const token = setting.tokens.owner;
  const fetcher = { fetch: app.fetchAsVisitor };
  const result: Report = { table: await app.table({ edge, token }), sharing: {}, users: {} };
  const routes: Record<string, ConnectOptions> = {
    usual: { edge, token },
    optedOut: { edge, token, share: false },
    wrapper: { fetcher, token },
    optedIn: { fetcher, token, share: true },
    ...(binding && { binding: { fetcher: binding, token } }),
  };
  for (const [name, options] of Object.entries(routes))
    result.sharing[name] = await app.sharing(name, options);
  const wrappers: Record<string, ConnectOptions> = {
    fetcher: { fetcher },
    platform: { edge, platform: fetcher },
    tokenFunction: { fetcher, token: () => "" },
    proxy: { fetcher: new Proxy(binding ?? fetcher, { get: () => fetcher.fetch.bind(undefined) }) },
  };
  for (const [name, options] of Object.entries(wrappers))
    result.users[name] = await app.users(name, options);
  return result;
}
