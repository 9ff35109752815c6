/**
 * Discovers a new cluster's members through a running cluster (--discovery-endpoints). Each member
 * registers under the token, with etcd's key layout, and waits until `_config/size` members have:
 *
 *   /_etcd/registry/TOKEN/_config/size          3
 *   /_etcd/registry/TOKEN/members/MEMBER-ID     a=http://10.0.0.1:2380
 *
 * If more register, the earliest ones form the cluster.
 */
import { posix } from "node:path";
import { setTimeout as pause } from "node:timers/promises";
import { RpcError } from "../../../shared/api/errors.ts";
import { prefixEnd, textOf, utf8 } from "../../../shared/base/bytes.ts";
import type { ClusterClient } from "../../network/client/cluster-client.ts";
import { MemberClient } from "../../network/client/member-client.ts";
import { bootstrapIdentity } from "../../storage/data-dir/cluster-identity.ts";
import type { Config } from "../../config/config.ts";
import type { Registry } from "../../config/discovery-config.ts";
import { parseClusterMap } from "../../network/url.ts";
import type { Logger } from "../../system/logging/logger.ts";
import { readClientFiles } from "../../network/tls/pem-file.ts";

/** Interval between polls of the registry. */
const PAUSE_MILLISECONDS = 500;

type Self = Pick<Config, "name" | "initialAdvertisePeerUrls">;

interface Registered {
  readonly key: string;
  /** `name=url`, or several of them. */
  readonly text: string;
}

/**
 * Returns peer URLs by member name. Throws if the registry's content is wrong; retries forever
 * while it is unreachable.
 */
export async function registeredCluster(
  self: Self,
  registry: Registry,
  logger: Pick<Logger, "report">,
): Promise<ReadonlyMap<string, readonly string[]>> {
  const tls = {
    ...readClientFiles("discovery-", registry.files),
    rejectUnauthorized: !registry.skipsTlsVerify,
  };
  // The registry's token is not an auth token.
  const client = new MemberClient({ ...registry, tls, token: undefined });
  const registration = new Registration(client, self, registry.token);
  let told = "";
  const tell = (level: "info" | "warn", message: string, fields: Record<string, unknown>): void => {
    const text = JSON.stringify([message, fields]);
    if (text !== told) logger.report(level, message, fields);
    told = text;
  };
  try {
    for (;;) {
      try {
        const { members, size } = await registration.look();
        const found = members.map(({ text }) => text).join(",");
        if (members.length === size) {
          logger.report("info", "discovered the members through the registry", {
            "initial-cluster": found,
          });
          return clusterOf(self, members);
        }
        tell("info", "waiting until all members have registered", { size, registered: found });
      } catch (error) {
        if (!(error instanceof RpcError)) throw error;
        // The client's messages name the CLI's flags, which have a prefix here.
        const reason = error.message.replaceAll(/--(?=cacert|cert|key)/g, "--discovery-");
        if (!["unavailable", "deadlineExceeded"].includes(error.status)) {
          throw new Error(`--discovery-endpoints: ${reason}`, { cause: error });
        }
        tell("warn", "the registry of --discovery-endpoints doesn't respond yet", { reason });
      }
      await pause(PAUSE_MILLISECONDS);
    }
  } finally {
    client.close();
  }
}

class Registration {
  readonly #client: ClusterClient;
  readonly #token: string;
  readonly #folder: string;
  readonly #own: Registered;
  #isDone = false;

  constructor(
    client: ClusterClient,
    { name, initialAdvertisePeerUrls: urls }: Self,
    token: string,
  ) {
    this.#client = client;
    this.#token = token;
    this.#folder = posix.join("/_etcd/registry", token);
    const { memberId } = bootstrapIdentity({
      name,
      token,
      initialCluster: new Map([[name, urls]]),
    });
    this.#own = {
      key: posix.join(this.#folder, "members", memberId.toString(16)),
      text: urls
        .map((url) => `${name}=${url}`)
        .toSorted()
        .join(","),
    };
  }

  /** Registers this member if needed, and returns the members registered so far. */
  async look(): Promise<{ readonly members: readonly Registered[]; readonly size: number }> {
    const size = await this.#size();
    const members = await this.#members(size);
    const { key, text } = this.#own;
    const isRegistered = members.some((each) => each.key === key);
    if (isRegistered && this.#isDone) return { members, size };
    if (!isRegistered && members.length === size) {
      throw new Error(
        `discovery: cluster is full: --discovery-token ${this.#token} is for ${size} members, and these have registered: ` +
          `${members.map((each) => each.text).join(",")}. Each new cluster needs a token of its own`,
      );
    }
    await this.#client.call("put", { key: utf8(key), value: utf8(text) });
    this.#isDone = true;
    return this.look();
  }

  async #size(): Promise<number> {
    const key = posix.join(this.#folder, "_config/size");
    const { kvs } = await this.#client.call("range", { key: utf8(key) });
    const text = kvs[0] && textOf(kvs[0].value);
    if (text !== undefined && /^\+?0*[1-9]\d{0,8}$/.test(text)) return Number(text);
    const problem =
      text === undefined
        ? "size key not found"
        : `size key is bad: "${text}" is not a positive integer`;
    throw new Error(
      `discovery: ${problem}. Tell the registry how many members --discovery-token ${this.#token} is for: ` +
        `etcdctl put ${key} 3`,
    );
  }

  /** Returns the first `size` members that registered. */
  async #members(size: number): Promise<readonly Registered[]> {
    const key = utf8(posix.join(this.#folder, "members"));
    const inOrderOfCreation = { sort_target: 2, sort_order: 1 };
    const { kvs } = await this.#client.call("range", {
      key,
      range_end: prefixEnd(key),
      ...inOrderOfCreation,
    });
    return kvs
      .map((kv) => ({ key: textOf(kv.key), text: textOf(kv.value).trim() }))
      .filter(({ text }) => text.includes("="))
      .slice(0, size);
  }
}

function clusterOf(
  { name, initialAdvertisePeerUrls }: Self,
  members: readonly Registered[],
): ReadonlyMap<string, readonly string[]> {
  const text = members.map((each) => each.text).join(",");
  const cluster = parseClusterMap(text);
  if ("problem" in cluster) throw new Error(`discovery: ${cluster.problem}`);
  const urls = [...cluster.values()].flat();
  const isOwn = cluster.get(name)?.toSorted().join() === initialAdvertisePeerUrls.toSorted().join();
  if (cluster.size === members.length && new Set(urls).size === urls.length && isOwn)
    return cluster;
  throw new Error(
    `discovery: each member needs a --name and --initial-advertise-peer-urls of its own, but these have registered: ` +
      `${text}. Begin again with a new --discovery-token`,
  );
}
