/**
 * `history` lists the changes of a key or range since the last compaction, including deletions.
 * `restore` gives a key the value that it had at an earlier revision.
 */
import { RpcError } from "../../../../shared/api/errors.ts";
import type { Bytes } from "../../../../shared/base/bytes.ts";
import { EMPTY } from "../../../../shared/base/bytes.ts";
import type { ClusterClient } from "../../../network/client/cluster-client.ts";
import { EVENT, EVENT_TYPE } from "../../../network/client/messages.ts";
import type { KeyValue, WatchEvent } from "../../../network/client/messages.ts";
import { watchOf } from "../../../network/client/store-of.ts";
import type { KeyRange } from "../../../network/client/store-of.ts";
import { withClient } from "../../target/target.ts";
import { refuseCollectionKeys } from "./collection-guard.ts";
import { rangeOf } from "../../input/values.ts";
import { CommandFailure, EXIT } from "../../command.ts";
import type { Action } from "../../command.ts";
import { jsonText, quote } from "../../output/go-text.ts";
import { bytesOfArgument } from "../../input/raw-text.ts";
import { shellWord } from "../../../system/shell-word.ts";
import { jsonOf, show } from "../../output/show.ts";

/**
 * How often a progress notification is requested. The server sends one once the watch has caught
 * up.
 */
const PROGRESS_MILLISECONDS = 50;
/** Longer values are truncated; `--write-out=json` prints them whole. */
const SHOWN_BYTES_MAX = 60;

const COMPACTED = "the history was compacted meanwhile: try again";

/**
 * Yields the changes of a range in order, starting with the versions that survived the last
 * compaction.
 */
async function* changesOf(
  client: ClusterClient,
  range: KeyRange,
): AsyncGenerator<WatchEvent, void, undefined> {
  const { header } = await client.call("range", { ...range, count_only: true });
  const newest = header?.revision ?? 0n;
  const compacted = yield* eventsOf(client, { range, first: 1n, newest });
  if (compacted === undefined) return;
  const left = await client.call("range", { ...range, revision: compacted });
  const kvs = left.kvs.toSorted((one, other) => Number(one.mod_revision - other.mod_revision));
  for (const kv of kvs) yield { type: EVENT_TYPE.put, kv };
  const again = yield* eventsOf(client, { range, first: compacted + 1n, newest });
  if (again !== undefined) {
    throw new CommandFailure(COMPACTED, EXIT.failed);
  }
}

/**
 * Yields the events from `first` to `newest`. If `first` is compacted, returns the compaction's
 * revision instead.
 */
async function* eventsOf(
  client: ClusterClient,
  { range, first, newest }: { readonly range: KeyRange; readonly first: bigint; newest: bigint },
): AsyncGenerator<WatchEvent, bigint | undefined, undefined> {
  if (first > newest) return undefined;
  let hasEvents = false;
  const transport = await client.transport();
  const watch = watchOf(transport, range, {
    fromRevision: Number(first),
    outageMillisecondsMax: transport.caller.timeoutMilliseconds,
  });
  const timer = setInterval(() => watch.progress(), PROGRESS_MILLISECONDS);
  try {
    // Each reply holds whole revisions, so one that reaches the newest revision is the last.
    for await (const { header, events, canceled, compact_revision, cancel_reason } of watch) {
      if (canceled && compact_revision > 0n) {
        if (hasEvents) throw new CommandFailure(COMPACTED, EXIT.failed);
        return compact_revision;
      }
      if (canceled) throw new CommandFailure(cancel_reason, EXIT.failed);
      for (const event of events) {
        if ((event.kv?.mod_revision ?? 0n) > newest) return undefined;
        hasEvents = true;
        yield event;
      }
      if ((events.at(-1)?.kv?.mod_revision ?? header?.revision ?? 0n) >= newest) return undefined;
    }
    throw new CommandFailure("the history is incomplete: the watch ended early", EXIT.failed);
  } finally {
    clearInterval(timer);
    watch.close();
  }
}

export const history: Action = (parsed, output) => {
  const { positionals } = parsed;
  if (positionals.length === 0 || positionals.length > 2) {
    throw new CommandFailure("history needs a key");
  }
  const range = rangeOf(positionals, { isPrefix: parsed.boolean("prefix") });
  const isOne = range.range_end.length === 0;
  return withClient(parsed, async (client) => {
    let count = 0;
    for await (const event of changesOf(client, range)) {
      if (event.kv === undefined) continue;
      const { kv } = event;
      show(parsed, output, {
        simple: () => (count === 0 ? titleOf(isOne) : "") + lineOf(event, kv, isOne),
        json: () => `${jsonText(jsonOf(EVENT, event))}\n`,
      });
      count += 1;
      await output.drained?.();
    }
    if (count > 0) return EXIT.done;
    throw new CommandFailure("nothing has changed there since the last compaction", EXIT.failed);
  });
};

const columns = (revision: string, change: string, rest: string): string =>
  `${revision.padEnd(10)}  ${change.padEnd(7)}  ${rest}`.trimEnd() + "\n";

const titleOf = (isOne: boolean): string =>
  columns("REVISION", "CHANGE", isOne ? "VALUE" : "KEY  VALUE");

function lineOf({ type }: WatchEvent, kv: KeyValue, isOne: boolean): string {
  const change = type === EVENT_TYPE.delete ? "deleted" : kv.version === 1n ? "created" : "changed";
  const value = type === EVENT_TYPE.delete ? "" : shownValue(kv.value);
  return columns(String(kv.mod_revision), change, isOne ? value : `${quote(kv.key)}  ${value}`);
}

function shownValue(value: Bytes): string {
  if (value.length <= SHOWN_BYTES_MAX) return quote(value);
  return `${quote(value.subarray(0, SHOWN_BYTES_MAX))}... (${value.length} bytes)`;
}

/** Reads a key as it was at a revision. The oldest version that `history` shows may be from a compacted revision. */
async function versionAt(
  client: ClusterClient,
  key: Bytes,
  revision: bigint,
): Promise<KeyValue | undefined> {
  try {
    return (await client.call("range", { key, revision })).kvs[0];
  } catch (error) {
    if (!(error instanceof RpcError) || error.status !== "outOfRange") throw error;
    const changes = changesOf(client, { key, range_end: EMPTY });
    const { value: oldest } = await changes.next();
    await changes.return();
    if (oldest?.kv?.mod_revision !== revision) throw error;
    return oldest.kv;
  }
}

export const restore: Action = (parsed, output) => {
  const [text = "", ...rest] = parsed.positionals;
  const [, name, digits = ""] = /^(.+)@(\d{1,18})$/s.exec(text) ?? [];
  if (name === undefined || digits === "0" || rest.length > 0) {
    throw new CommandFailure("restore needs KEY@REVISION; `quorate history KEY` shows revisions");
  }
  const key = bytesOfArgument(name);
  return withClient(parsed, async (client) => {
    await refuseCollectionKeys(client, parsed, [{ key }]);
    const old = await versionAt(client, key, BigInt(digits));
    if (old === undefined) {
      const text = `there was no ${name} at revision ${digits}: \`quorate history ${shellWord(name)}\` shows when it existed`;
      throw new CommandFailure(text, EXIT.failed);
    }
    const [now] = (await client.call("range", { key })).kvs;
    if (now !== undefined && Buffer.from(old.value).equals(now.value)) {
      output.out(`${name} has the value of revision ${digits} already\n`);
      return EXIT.done;
    }
    const put = { key, value: old.value, ignore_lease: now !== undefined };
    const { succeeded, header } = await client.call("txn", {
      compare: [{ key, target: 2, result: 0, mod_revision: now?.mod_revision ?? 0n }],
      success: [{ request_put: put }],
    });
    if (!succeeded) {
      throw new CommandFailure(
        `${name} was changed concurrently: check its value, and try again`,
        EXIT.failed,
      );
    }
    const lost = now === undefined && old.lease !== 0n ? ", without the lease that it had" : "";
    output.out(`${name} has the value of revision ${digits} again${lost} (${header?.revision})\n`);
    return EXIT.done;
  });
};
