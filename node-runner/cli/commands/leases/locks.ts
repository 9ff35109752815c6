/**
 * `locks` lists the holders and the waiters of each lock and election. Their keys are `NAME/LEASE`,
 * ordered by create revision; no other key is named after its own lease. Without a name, the keys
 * are found through the leases, so no other key is read.
 */
import {
  fromBinaryString,
  prefixEnd,
  toBinaryString,
  utf8,
} from "../../../../shared/base/bytes.ts";
import {
  lockKindText,
  lockStates,
  queueOfKey,
  withRivalQueues,
} from "../../../../shared/sdk/client/coordination/lock-states.ts";
import type {
  LockState,
  QueuedKey,
} from "../../../../shared/sdk/client/coordination/lock-states.ts";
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

/** Names of queues have one character for each byte. */
interface QueueEntry extends QueuedKey {
  readonly kv: KeyValue;
  readonly ttl: bigint;
  /** The seconds since its lease was renewed. */
  readonly renewedAgo: bigint;
}

type LockEntry = QueueEntry & LockState;

const COLUMNS = ["name", "state", "lease", "since", "renewed", "value", "kind", "owner", "asked"];

export const locks: Action = (parsed, output) => {
  const [text, ...rest] = parsed.positionals;
  if (rest.length > 0) throw new CommandFailure("locks takes one name");
  return withClient(parsed, async (client) => {
    const name = text === undefined ? undefined : toBinaryString(bytesOfArgument(text));
    const entries = (await readLocks(client, name)).flat();
    const rows = entries.map(rowOf);
    show(parsed, output, {
      simple: () => rows.map((row) => `${row.join(", ")}\n`).join(""),
      table: () => boxTable(COLUMNS, rows),
      json: () => `${jsonText(entries.map(jsonOf))}\n`,
    });
    return EXIT.done;
  });
};

/** Returns `top`'s table of holders. Those whose lock has the oldest waiter come first, then the oldest. */
export async function holderTable(client: ClusterClient, rowsMax: number): Promise<string[][]> {
  const holders = (await readLocks(client)).flatMap((line) => {
    const waiters = line.filter(({ state }) => state === "waits");
    // An election's candidates wait by design.
    const blocked = waiters.find(({ kind }) => kind !== "election");
    const blocksFrom = blocked?.createRevision ?? Number.MAX_SAFE_INTEGER;
    const held = line.filter(({ state }) => state === "holds");
    return held.map((entry) => ({ ...entry, waiters, blocksFrom }));
  });
  holders.sort((a, b) => a.blocksFrom - b.blocksFrom || a.createRevision - b.createRevision);
  const rows = holders
    .slice(0, rowsMax)
    .map((entry) => [
      nameText(entry.lock),
      String(entry.waiters.length),
      ...noteCells(entry),
      leaseText(entry.kv.lease),
    ]);
  return [["LOCK", "WAITERS", "KIND", "OWNER", "ASKED", "LEASE"], ...rows];
}

function rowOf(entry: LockEntry): string[] {
  const { queue, state, position, kv, renewedAgo, ttl, note } = entry;
  return [
    nameText(queue),
    state === "waits" ? `waits (${position})` : state,
    leaseText(kv.lease),
    `revision ${kv.create_revision}`,
    `${renewedAgo}s ago, TTL ${ttl}s`,
    note === undefined ? quote(kv.value) : '""',
    ...noteCells(entry),
  ];
}

function noteCells(entry: LockEntry): string[] {
  const owner = entry.note?.owner;
  return [lockKindText(entry), owner ? quote(utf8(owner)) : "-", askedAt(entry) ?? "-"];
}

function jsonOf(entry: LockEntry): object {
  const { kv, note } = entry;
  return {
    name: nameText(entry.queue),
    holds: entry.state === "holds",
    position: entry.position,
    lease: leaseText(kv.lease),
    key: kv.key,
    value: kv.value,
    create_revision: kv.create_revision,
    ttl: entry.ttl,
    renewed_seconds_ago: entry.renewedAgo,
    kind: entry.kind,
    assumed: entry.isAssumed,
    ...(note && { owner: note.owner ?? "", asked_at: askedAt(entry) }),
  };
}

function askedAt({ note }: LockEntry): string | undefined {
  return note && new Date(note.since).toISOString();
}

function nameText(name: string): string {
  return quote(fromBinaryString(name)).slice(1, -1);
}

/** Reads the lock of this name, or all locks. */
async function readLocks(client: ClusterClient, name?: string): Promise<LockEntry[][]> {
  const names = name === undefined ? await heldNames(client) : [name, `${name}/read`];
  const queues = await inTurns(withRivalQueues(names), CALLS_MAX, (each) => queueOf(client, each));
  const lines = lockStates(queues.flat());
  if (name === undefined) return lines;
  return lines.map((line) => line.filter(({ lock, queue }) => lock === name || queue === name));
}

async function heldNames(client: ClusterClient): Promise<string[]> {
  const { leases } = await client.call("leases", {});
  const found = await inTurns(leases, CALLS_MAX, async ({ ID }) => {
    const { keys } = await client.call("leaseTimeToLive", { ID, keys: true });
    return keys.flatMap((key) => queueOfKey(toBinaryString(key), ID) ?? []);
  });
  return found.flat();
}

/** Lists the keys of one queue whose leases are alive. */
async function queueOf(client: ClusterClient, queue: string): Promise<QueueEntry[]> {
  const prefix = fromBinaryString(`${queue}/`);
  const { kvs } = await client.call("range", { key: prefix, range_end: prefixEnd(prefix) });
  const own = kvs.filter(({ key, lease }) => queueOfKey(toBinaryString(key), lease) === queue);
  const entries = await inTurns(own, CALLS_MAX, async (kv) => {
    const { TTL, grantedTTL } = await client.call("leaseTimeToLive", { ID: kv.lease });
    const key = { queue, createRevision: Number(kv.create_revision), value: kv.value };
    return TTL < 0n ? [] : [{ ...key, kv, ttl: grantedTTL, renewedAgo: grantedTTL - TTL }];
  });
  return entries.flat();
}
