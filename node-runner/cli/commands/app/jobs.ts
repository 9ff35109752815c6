/** `jobs list|dead|retry`: counts the jobs of each queue, shows why dead letters have failed, and retries them. */
import { RpcError } from "../../../../shared/api/errors.ts";
import { textOf } from "../../../../shared/base/bytes.ts";
import type { Bytes } from "../../../../shared/base/bytes.ts";
import {
  errorPattern,
  groupDeadLetters,
} from "../../../../shared/sdk/client/jobs/dead-letter-groups.ts";
import { JobQueue } from "../../../../shared/sdk/client/jobs/job-queue.ts";
import type { DeadLetter } from "../../../../shared/sdk/client/jobs/job-queue.ts";
import type { ClusterClient } from "../../../network/client/cluster-client.ts";
import { pagesOf, storeOf } from "../../../network/client/store-of.ts";
import { CommandFailure, EXIT } from "../../command.ts";
import type { Action, CommandOutput, ParsedArgs } from "../../command.ts";
import { rangeOf } from "../../input/values.ts";
import { printable } from "../../output/escaped-output.ts";
import { ProgressLine } from "../../output/progress.ts";
import { formatOf, show } from "../../output/show.ts";
import { withClient } from "../../target/target.ts";
import { jobKeyOf } from "../../../../shared/app-health/queue-keys.ts";

/** `jobs dead` holds the errors and stacks of this many letters of a queue in memory. */
const GROUPED_LETTERS_MAX = 20_000;
/** This many retries are in flight, so that a distant store doesn't cost a round trip for each. */
const RETRIES_IN_FLIGHT = 16;

type Queues = ReadonlyMap<string, JobQueue<Bytes>>;

interface ErrorGroup {
  readonly queue: string;
  readonly error: string;
  readonly count: number;
  readonly newest: Pick<DeadLetter<Bytes>, "id" | "error" | "stack">;
}

export const list: Action = (parsed, output) =>
  withQueues(parsed, output, async (found) => {
    const queues = await Promise.all(
      [...found].map(async ([name, queue]) => ({ name, ...(await queue.counts()) })),
    );
    const lines = queues.map(
      (queue) =>
        `${printable(queue.name)}: ${queue.ready} ready, ${queue.later} later, ${queue.running} running, ${queue.dead} dead\n`,
    );
    show(parsed, output, {
      simple: () => lines.join("") || "There are no jobs.\n",
      json: () => `${JSON.stringify({ queues })}\n`,
    });
  });

export const dead: Action = (parsed, output) =>
  withQueues(parsed, output, async (queues) => {
    const groups: ErrorGroup[] = [];
    for (const [name, queue] of queues) {
      const failures: ErrorGroup["newest"][] = [];
      for await (const { id, error, stack } of queue.deadLetters()) {
        if (failures.length === GROUPED_LETTERS_MAX) {
          output.err(`Only the oldest ${failures.length} dead letters of ${name} are grouped.\n`);
          break;
        }
        failures.push({ id, error, stack });
      }
      for (const { error, letters } of groupDeadLetters(failures)) {
        const newest = letters.at(-1) as ErrorGroup["newest"];
        groups.push({ queue: name, error, count: letters.length, newest });
      }
    }
    show(parsed, output, {
      simple: () => groups.map(groupText).join("") || "There are no dead letters.\n",
      json: () => `${JSON.stringify({ groups })}\n`,
    });
  });

function groupText({ queue, error, count, newest }: ErrorGroup): string {
  const frames = newest.stack?.split("\n").map((frame) => `    ${frame.trim()}\n`) ?? [];
  return `${printable(queue)}: ${count} failed with: ${printable(error)}\n${frames.join("")}`;
}

/** A queue's letters are read at one revision, so a job that fails again isn't retried twice. */
export const retry: Action = (parsed, output) =>
  withQueues(parsed, output, async (queues, progress) => {
    let total = 0;
    for (const queue of queues.values()) total += (await queue.counts()).dead;
    let retried = 0;
    try {
      for await (const letters of batchesOf(queues, parsed.text("error"))) {
        const moved = await Promise.all(letters.map((letter) => letter.retry()));
        retried += moved.filter(Boolean).length;
        progress.show(() => `${retried} of ${total} dead letters retried`);
      }
    } catch (cause) {
      if (!(cause instanceof RpcError) || retried === 0) throw cause;
      const state = `At least ${retried} were retried. Run the command again for the rest.`;
      throw new CommandFailure(`${cause.message}\n${state}`, EXIT.failed, { cause });
    }
    progress.end();
    if (formatOf(parsed) === "json") output.out(`${JSON.stringify({ retried, total })}\n`);
    else output.out(`${retried} of ${total} dead letters retried\n`);
  });

/** Yields the letters whose error contains `text`, either as it is stored or as `jobs dead` prints it. */
async function* batchesOf(queues: Queues, text: string): AsyncGenerator<DeadLetter<Bytes>[]> {
  const batch: DeadLetter<Bytes>[] = [];
  for (const queue of queues.values()) {
    for await (const letter of queue.deadLetters()) {
      const { error } = letter;
      if (error.includes(text) || printable(errorPattern(error)).includes(text)) batch.push(letter);
      if (batch.length === RETRIES_IN_FLIGHT) yield batch.splice(0);
    }
  }
  yield batch;
}

/** Runs `body` with the queue that the command names, or else with all that have jobs. */
async function withQueues(
  parsed: ParsedArgs,
  output: CommandOutput,
  body: (queues: Queues, progress: ProgressLine) => Promise<void>,
): Promise<number> {
  const { positionals, command } = parsed;
  if (positionals.length > 1 || positionals[0] === "") {
    throw new CommandFailure(`${command.name} takes the name of one queue, or none for all`);
  }
  formatOf(parsed);
  const progress = new ProgressLine(output);
  await withClient(parsed, async (client) => {
    const store = await storeOf(client);
    const [named] = positionals;
    if (named !== undefined && (await store.count({ prefix: `${named}/` })) === 0) {
      output.err(
        `The queue ${named} is empty or doesn't exist. \`quorate jobs list\` names all.\n`,
      );
    }
    const names = named === undefined ? await queueNames(client, progress) : [named];
    await body(new Map(names.map((name) => [name, new JobQueue(store, name)])), progress);
  }).finally(() => progress.end());
  return EXIT.done;
}

/** Reads the names of all keys. The console's search is cheaper, but may miss a queue. */
async function queueNames(client: ClusterClient, progress: ProgressLine): Promise<string[]> {
  const names = new Set<string>();
  let read = 0;
  for await (const { kvs } of pagesOf(client, rangeOf([], { isPrefix: true }), {
    keysOnly: true,
  })) {
    for (const { key } of kvs) {
      const job = jobKeyOf(textOf(key));
      if (job !== undefined) names.add(job.queue);
    }
    read += kvs.length;
    progress.show(() => `${read} keys searched for queues`);
  }
  progress.end();
  return [...names];
}
