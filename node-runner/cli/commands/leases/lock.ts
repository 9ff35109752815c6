/**
 * `lock` and `elect` acquire a lock or leadership, and hold it until a signal or while a program
 * runs. Both are the client's `Election`: a lock is one whose candidates propose nothing. With an
 * owner's label it is a `Mutex`, which has the same keys.
 */
import { once } from "node:events";
import { constants } from "node:os";
import { RpcError } from "../../../../shared/api/errors.ts";
import { concatBytes, utf8 } from "../../../../shared/base/bytes.ts";
import type { Bytes } from "../../../../shared/base/bytes.ts";
import { Election } from "../../../../shared/sdk/client/coordination/election.ts";
import { Mutex } from "../../../../shared/sdk/client/coordination/mutex.ts";
import { openSession } from "../../../../shared/sdk/client/coordination/session.ts";
import type { HoldOptions } from "../../../../shared/sdk/client/coordination/session.ts";
import { joinSignals } from "../../../../shared/transport/signals.ts";
import type { ClusterClient } from "../../../network/client/cluster-client.ts";
import type { ReplyOf } from "../../../network/client/messages.ts";
import { storeOf } from "../../../network/client/store-of.ts";
import { withClient } from "../../target/target.ts";
import { CommandFailure, EXIT } from "../../command.ts";
import type { Action, CommandOutput, ParsedArgs } from "../../command.ts";
import { rangeViews } from "../keys/keys.ts";
import { bytesOfArgument } from "../../input/raw-text.ts";
import { formatOf, show } from "../../output/show.ts";
import { runUserProgram } from "../../user-program.ts";

const SIGNALS = ["SIGINT", "SIGTERM"] as const;
const EXPIRED = "the session's lease has expired";
const LOST = `${EXPIRED}: others may hold it now`;

/** Aborts at the first SIGINT or SIGTERM. A second one ends the process. */
function untilSignal(): AbortSignal {
  const stop = new AbortController();
  for (const signal of SIGNALS) process.once(signal, () => stop.abort());
  return stop.signal;
}

/** The key at the front of a queue, and etcd's response to a read of it, which commands print. */
interface QueueEntry {
  readonly key: Bytes;
  readonly held: ReplyOf<"range">;
}

/** The name is a namespace, because it may be any bytes, and a recipe's name is text. */
async function electionOf(client: ClusterClient, name: string) {
  const prefix = bytesOfArgument(name);
  const store = (await storeOf(client)).namespace(prefix);
  return {
    store,
    election: (options?: HoldOptions) => new Election(store, "", options),
    read: async (ownKey: string): Promise<QueueEntry> => {
      const key = concatBytes(prefix, utf8(ownKey));
      return { key, held: await client.call("range", { key }) };
    },
  };
}

/** Waits until the session is first in the queue, and stays there while `body` runs. */
async function whileFirst(
  client: ClusterClient,
  queue: {
    readonly name: string;
    readonly value: string;
    readonly ttlSeconds: number;
    readonly owner?: string | undefined;
  },
  body: (entry: QueueEntry, signals: { stop: AbortSignal; lost: AbortSignal }) => Promise<number>,
): Promise<number> {
  const stop = untilSignal();
  const { store, election, read } = await electionOf(client, queue.name);
  const session = await openSession(store, { ttl: queue.ttlSeconds });
  const lost = session.signal;
  // A lost lease isn't revoked, because the cluster may be unreachable.
  const close = async (): Promise<void> => (lost.aborted ? undefined : session.close());
  // The text codec also takes bytes, and stores them as they are.
  const value = bytesOfArgument(queue.value) as unknown as string;
  let code: number;
  try {
    const { owner } = queue;
    const { key } = owner
      ? await new Mutex(store, "", { session, owner }).lock({ signal: stop })
      : await election({ session }).campaign(value, { signal: stop });
    const entry = await read(key);
    if (entry.held.kvs.length === 0) throw new CommandFailure(EXPIRED, EXIT.failed);
    code = await body(entry, { stop, lost });
  } catch (error) {
    // This is read first, because a closed session counts as lost too. `aborted` reports a deleted key.
    const isLost = lost.aborted || (error instanceof RpcError && error.status === "aborted");
    // The original error is the one to report. A lease that can't be revoked expires.
    await close().catch(() => undefined);
    if (error instanceof CommandFailure) throw error;
    if (stop.aborted) throw new CommandFailure("interrupted while waiting", EXIT.failed);
    throw isLost ? new CommandFailure(EXPIRED, EXIT.failed) : error;
  }
  await close();
  return code;
}

/** Prints the key that holds the lock, and keeps it until a signal. */
async function hold(
  parsed: ParsedArgs,
  output: CommandOutput,
  { held }: QueueEntry,
  { stop, lost }: { readonly stop: AbortSignal; readonly lost: AbortSignal },
): Promise<number> {
  show(parsed, output, rangeViews(held, { isHex: parsed.boolean("hex") }));
  const { signal } = joinSignals(stop, lost);
  if (!signal.aborted) await once(signal, "abort");
  if (stop.aborted) return EXIT.done;
  throw new CommandFailure(LOST, EXIT.failed);
}

export const lock: Action = (parsed, output) =>
  withClient(parsed, (client) => {
    formatOf(parsed);
    const [name, program, ...args] = parsed.positionals;
    if (name === undefined) throw new CommandFailure("lock needs the lock's name");
    // The cluster raises a TTL to its minimum.
    const ttlSeconds = Math.max(1, Number(parsed.integer("ttl")));
    const queue = { name, value: "", ttlSeconds, owner: parsed.text("owner") };
    return whileFirst(client, queue, (entry, signals) => {
      if (program === undefined) return hold(parsed, output, entry, signals);
      // As with etcdctl, the program keeps running: only its user knows whether stopping it is
      // safer.
      const warn = (): void => output.err(`Warning: ${LOST} while ${program} runs\n`);
      signals.lost.addEventListener("abort", warn, { once: true });
      return run([program, ...args], output, {
        ETCD_LOCK_KEY: Buffer.from(entry.key).toString(),
        ETCD_LOCK_REV: String(entry.held.header?.revision),
      }).finally(() => signals.lost.removeEventListener("abort", warn));
    });
  });

/** Runs a program and returns its exit code. */
async function run(
  [program = "", ...args]: readonly string[],
  output: CommandOutput,
  variables: Readonly<Record<string, string>>,
): Promise<number> {
  const env = { ...variables, ...process.env };
  const exit = runUserProgram(program, args, { env, forwardsSigterm: true });
  const { code, signal } = await exit.catch(({ message }: Error) => {
    throw new CommandFailure(`${program} can't be run: ${message}`, EXIT.failed);
  });
  if (code !== 0) output.err(`Error: ${program} exited with ${signal ?? `exit code ${code}`}\n`);
  return code ?? 128 + constants.signals[signal ?? "SIGTERM"];
}

const ELECTION_TTL_SECONDS = 60;

export const elect: Action = (parsed, output) =>
  withClient(parsed, async (client) => {
    formatOf(parsed);
    const [name, proposal, extra] = parsed.positionals;
    if (name === undefined || extra !== undefined) {
      throw new CommandFailure("elect needs the election's name and what to propose");
    }
    if (parsed.boolean("listen")) {
      if (proposal !== undefined)
        throw new CommandFailure("--listen only watches: propose nothing");
      const signal = untilSignal();
      const { election, read } = await electionOf(client, name);
      let shown = 0n;
      for await (const leader of election().observe({ signal })) {
        const { held } = await read(leader.key);
        // The leader may have resigned or proclaimed again since.
        const revision = held.kvs[0]?.mod_revision ?? 0n;
        if (revision === 0n || revision === shown) continue;
        shown = revision;
        show(parsed, output, rangeViews(held, { isHex: parsed.boolean("hex") }));
      }
      return EXIT.done;
    }
    if (proposal === undefined) {
      throw new CommandFailure("elect needs a proposal after the name, or --listen to watch");
    }
    const queue = { name, value: proposal, ttlSeconds: ELECTION_TTL_SECONDS };
    return whileFirst(client, queue, (entry, signals) => hold(parsed, output, entry, signals));
  });
