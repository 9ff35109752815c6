/**
 * `locks` lists the holder and the waiters of each lock and election. Their keys are `NAME/LEASE`,
 * ordered by create revision; no other key is named after its own lease. Without a name, the keys
 * are found through the leases, so no other key is read.
 */
import { prefixEnd } from "../../../../shared/base/bytes.ts";
import type { Bytes } from "../../../../shared/base/bytes.ts";
import { inTurns } from "../../../../shared/sdk/client/store/concurrent-map.ts";
import type { ClusterClient } from "../../../network/client/cluster-client.ts";
import type { KeyValue } from "../../../network/client/messages.ts";
import { withClient } from "../../target/target.ts";
import { CommandFailure, EXIT } from "../../command.ts";
import type { Action } from "../../command.ts";
import { jsonText, quote } from "../../output/go-text.ts";
import { bytesOfArgument } from "../../input/raw-text.ts";
import { boxTable, leaseText, show } from "../../output/show.ts";

/** The limit of concurrent requests. */
const CALLS_MAX = 32;

interface QueueEntry {
  readonly name: Bytes;
  readonly kv: KeyValue;
  /** The holder has position 0. */
  readonly position: number;
  readonly ttl: bigint;
  /** The seconds since its lease was renewed. */
  readonly renewedAgo: bigint;
}

export const locks: Action = (parsed, output) => {
  const [text, ...rest] = parsed.positionals;
  if (rest.length > 0) throw new CommandFailure("locks takes one name");
  return withClient(parsed, async (client) => {
    const names = text === undefined ? await heldNames(client) : [bytesOfArgument(text)];
    const queues = await inTurns(names, CALLS_MAX, (name) => queueOf(client, name));
    const entries = queues.flat();
    const rows = entries.map(({ name, kv, position, ttl, renewedAgo }) => [
      quote(name).slice(1, -1),
      position === 0 ? "holds" : `waits (${position})`,
      leaseText(kv.lease),
      `revision ${kv.create_revision}`,
      `${renewedAgo}s ago, TTL ${ttl}s`,
      quote(kv.value),
    ]);
    show(parsed, output, {
      simple: () => rows.map((row) => `${row.join(", ")}\n`).join(""),
      table: () => boxTable(["name", "state", "lease", "since", "renewed", "value"], rows),
      json: () =>
        `${jsonText(
          entries.map(({ name, kv, position, ttl, renewedAgo }) => ({
            name: quote(name).slice(1, -1),
            holds: position === 0,
            position,
            lease: leaseText(kv.lease),
            key: kv.key,
            value: kv.value,
            create_revision: kv.create_revision,
            ttl,
            renewed_seconds_ago: renewedAgo,
          })),
        )}\n`,
    });
    return EXIT.done;
  });
};

/** Returns the name of the lock that a key belongs to, if it belongs to one. */
function nameOf(key: Bytes, lease: bigint): Bytes | undefined {
  const ending = Buffer.from(`/${BigInt.asUintN(64, lease).toString(16)}`);
  const end = key.length - ending.length;
  return end > 0 && ending.equals(key.subarray(end)) ? key.subarray(0, end) : undefined;
}

async function heldNames(client: ClusterClient): Promise<Bytes[]> {
  const { leases } = await client.call("leases", {});
  const found = await inTurns(leases, CALLS_MAX, async ({ ID }) => {
    const { keys } = await client.call("leaseTimeToLive", { ID, keys: true });
    return keys.map((key) => nameOf(key, ID)).filter((name) => name !== undefined);
  });
  const names = new Map(found.flat().map((name) => [Buffer.from(name).toString("latin1"), name]));
  return [...names].toSorted(([one], [other]) => (one < other ? -1 : 1)).map(([, name]) => name);
}

/** Lists one lock's queue, holder first. */
async function queueOf(client: ClusterClient, name: Bytes): Promise<QueueEntry[]> {
  const prefix = Buffer.concat([name, Buffer.from("/")]);
  const range = { key: prefix, range_end: prefixEnd(prefix), sort_target: 2, sort_order: 1 };
  const { kvs } = await client.call("range", range);
  const own = kvs.filter(({ key, lease }) => nameOf(key, lease)?.length === name.length);
  const entries = await inTurns(own, CALLS_MAX, async (kv) => {
    const { TTL, grantedTTL } = await client.call("leaseTimeToLive", { ID: kv.lease });
    return { name, kv, ttl: grantedTTL, renewedAgo: grantedTTL - TTL, hasExpired: TTL < 0n };
  });
  return entries
    .filter(({ hasExpired }) => !hasExpired)
    .map(({ name, kv, ttl, renewedAgo }, position) => ({ name, kv, ttl, renewedAgo, position }));
}
