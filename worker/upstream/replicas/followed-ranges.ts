/**
 * The key ranges that have replicas. `QUORATE_REPLICAS` lists their prefixes, separated by commas
 * and percent-encoded where needed; `*` means all keys. Each range has one replica per region, a
 * Durable Object named `replica:<cluster>:<location hint>:<prefix>`. With several shards, all but
 * the first have `.<number>` after the hint, and each isolate of the edge sticks to one shard.
 */
import { RpcError } from "../../../shared/api/errors.ts";
import { isMethodMissing } from "../../../shared/base/cloudflare-errors.ts";
import { prefixEnd, utf8 } from "../../../shared/base/bytes.ts";
import type { Bytes } from "../../../shared/base/bytes.ts";
import type { KeyRange } from "../../../shared/base/key-value.ts";
import { FIRST_KEY, OPEN_END } from "../../../shared/mvcc/types.ts";
import { readsUsage } from "../../../shared/wire/quota-keys.ts";
import { covers } from "../../auth/grant.ts";
import { percentDecode } from "../../http/encoding.ts";
import { HttpError } from "../../http/problem.ts";
import { stubNamed } from "../../cluster/stubs.ts";
import { misconfigured } from "../../settings/parsers.ts";
import { settingsOf, type Settings } from "../../settings/settings.ts";
import type { EdgeEnv, ReplicaStub } from "../bindings.ts";
import { Gatherer, sendReads } from "../batching/gatherer.ts";
import { objectMember, type Member } from "../members/members.ts";
import { RPC_DECLINED } from "../../cluster/call-group.ts";

/** A Durable Object with a longer name isn't told its name by the platform. */
const OBJECT_NAME_BYTES_MAX = 1024;

/** How long the edge skips a replica that has failed. */
export const REPLICA_REST_MILLISECONDS = 1000;

type ReadStub = Omit<ReplicaStub, "erase">;

/** Throws a `TypeError` if `name` is not a valid prefix. */
export function rangeOf(name: string): KeyRange {
  if (name === "*") return { key: FIRST_KEY, rangeEnd: OPEN_END };
  const prefix = prefixOf(name);
  return { key: prefix, rangeEnd: prefixEnd(prefix) ?? OPEN_END };
}

function prefixOf(name: string): Bytes {
  try {
    const prefix = percentDecode(name, name);
    if (prefix.length > 0) return prefix;
  } catch (error) {
    if (!(error instanceof HttpError)) throw error;
  }
  throw new TypeError(`${JSON.stringify(name)} is not a percent-encoded prefix`);
}

/** Returns the ranges of the store with these settings, or undefined if it has no replicas. Throws `RpcError`. */
export function followedRanges(env: EdgeEnv, settings: Settings): FollowedRanges | undefined {
  const { replicas, cluster, replicaWaitMilliseconds: waitMilliseconds } = settings;
  if (replicas.length === 0) return undefined;
  if (env.REPLICA === undefined) throw misconfigured("QUORATE_REPLICAS needs the binding REPLICA");
  const shard = Math.floor(Math.random() * settings.replicaShards);
  const stubOf = (name: string): ReplicaStub => replicaStub(env, name);
  try {
    return new FollowedRanges(replicas, { cluster, waitMilliseconds, shard, stubOf });
  } catch (error) {
    if (!(error instanceof TypeError)) throw error;
    throw misconfigured(`QUORATE_REPLICAS: ${error.message}`);
  }
}

export class FollowedRanges {
  readonly #ranges: readonly { readonly name: string; readonly prefix: Bytes }[];
  readonly cluster: string;
  readonly #shard: number;
  readonly #stubOf: (name: string) => ReadStub;
  readonly #replicas = new Map<string, Member>();
  /** How long to wait for a replica before asking the members. */
  readonly waitMilliseconds: number;
  /** Replicas that failed recently, and until when they are skipped, by the platform's clock. */
  readonly #resting = new Map<string, number>();

  /** `names` are the configured prefixes. Throws a `TypeError` if one is invalid or too long. */
  constructor(
    names: readonly string[],
    options: {
      readonly cluster: string;
      readonly waitMilliseconds: number;
      /** The shard that this isolate uses, counted from 0. */
      readonly shard: number;
      readonly stubOf: (name: string) => ReadStub;
    },
  ) {
    this.cluster = options.cluster;
    this.#shard = options.shard;
    this.#stubOf = options.stubOf;
    this.waitMilliseconds = options.waitMilliseconds;
    this.#ranges = names.map((name) => ({
      name,
      prefix: name === "*" ? new Uint8Array(0) : prefixOf(name),
    }));
    for (const name of names) {
      // The name must fit for any region and shard.
      const bytes = utf8(this.#objectName(name, "weur.1023")).length;
      if (bytes <= OBJECT_NAME_BYTES_MAX) continue;
      const most = OBJECT_NAME_BYTES_MAX - (bytes - utf8(name).length);
      const text = `a replica's prefix has ${most} bytes at most, percent-encoded`;
      throw new TypeError(`${text}, and ${JSON.stringify(`${name.slice(0, 20)}...`)} has more`);
    }
  }

  /** Returns the replica in this region that covers the whole range, if there is one. */
  replicaFor(range: KeyRange, hint = ""): Member | undefined {
    const followed = this.#ranges.find(({ prefix }) => covers([prefix], range));
    if (followed === undefined || readsUsage(range)) return undefined;
    const exact = this.#objectName(followed.name, hint);
    // The longest prefixes leave room for "apac", but not for "apac-ne".
    const fits = !hint.includes("-") || utf8(exact).length <= OBJECT_NAME_BYTES_MAX;
    const name = fits ? exact : this.#objectName(followed.name, hint.replace(/-.*/, ""));
    const replica = this.#replicas.get(name) ?? replicaMember(name, () => this.#stubOf(name));
    this.#replicas.set(name, replica);
    return replica;
  }

  #objectName(range: string, hint: string): string {
    const place = `${hint}${this.#shard === 0 ? "" : `.${this.#shard}`}`;
    return `replica:${this.cluster}:${place}:${range}`;
  }

  isResting(name: string, now: number): boolean {
    const until = this.#resting.get(name);
    if (until === undefined) return false;
    if (now < until) return true;
    this.#resting.delete(name);
    return false;
  }

  /** After a timeout or a connection error, callers skip the replica for a while. A refusal has no such effect. */
  failed(name: string, error: unknown, now: number): void {
    const isRefusal =
      error instanceof RpcError && !["unavailable", "deadlineExceeded"].includes(error.status);
    if (!isRefusal) this.#resting.set(name, now + REPLICA_REST_MILLISECONDS);
  }
}

/** The reads that a request makes together share one call, and keep their own deadlines. One alone is a POST. */
function replicaMember(name: string, stub: () => ReadStub): Member {
  const gatherer = new Gatherer(async (calls) => {
    if (calls.length === 1) calls[0]?.resolve(RPC_DECLINED);
    else await sendReads(calls, (group) => stub().linkGroup(group));
  });
  return objectMember(name, stub, (call) =>
    gatherer.add(call).catch((error: unknown) => {
      if (isMethodMissing(error)) return RPC_DECLINED;
      throw error;
    }),
  );
}

/** Parses a replica's object name. Returns undefined for any other name. */
export function partsOfName(name: string): { hint: string; range: string } | undefined {
  const match = /^replica:[^:]+:([^:.]*)(?:\.\d+)?:(.+)$/s.exec(name);
  return match === null ? undefined : { hint: match[1] ?? "", range: match[2] ?? "" };
}

/** Returns the cluster that the replica with this object name follows. */
export function replicaCluster(name: string): string {
  return name.split(":", 2)[1] ?? "";
}

export function replicaStub(env: EdgeEnv, name: string): ReplicaStub {
  if (env.REPLICA === undefined) throw new TypeError("the binding REPLICA is missing");
  const region = partsOfName(name)?.hint || undefined;
  const { jurisdiction } = settingsOf(env, replicaCluster(name));
  return stubNamed(env.REPLICA, name, { region, jurisdiction });
}
