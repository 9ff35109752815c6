/**
 * The role of a store's job runner: the object `<cluster>/jobs`, which runs the app's job handlers.
 * It stores nothing. When a voter's alarm calls it, it starts an ordinary worker for each queue with
 * a due job, which stops when the queue is empty. To the store it is a client like any Node worker.
 *
 * Handlers don't run in a voter, because an object has one clock, six connections and one CPU limit:
 * a handler that hangs in `fetch` would hold up Raft, and one that is aborted would reset the store.
 *
 * A pending timer or call keeps an object in memory for up to 15 minutes. With a compatibility date
 * before 2026-10-01, only incoming events do. While a job runs, the voters' checks are such events.
 */
import { parseStoreCluster } from "../../../shared/api/stores.ts";
import { assert } from "../../../shared/base/assert.ts";
import { shortened } from "../../../shared/base/shortened.ts";
import { messageOf } from "../../../shared/base/message-of.ts";
import { logFrames } from "../../../shared/sdk/client/jobs/log-frames.ts";
import { within } from "../../../shared/base/time/timers.ts";
import { rootStore } from "../../../shared/sdk/client/store/connect.ts";
import type { Functions, QueueDefinition } from "../../../shared/sdk/client/functions/functions.ts";
import { UPKEEP_QUEUE } from "../../../shared/sdk/client/functions/index-upkeep.ts";
import { planJobs, work } from "../../../shared/sdk/client/functions/run-jobs.ts";
import { get } from "../../../shared/sdk/client/data/operations.ts";
import { JobError } from "../../../shared/sdk/client/jobs/job.ts";
import { formatTime, parseJobName } from "../../../shared/sdk/client/jobs/job-layout.ts";
import { folder, isQueueKey, scanQueue } from "../../../shared/sdk/client/jobs/job-scan.ts";
import { bytes } from "../../../shared/sdk/client/data/values.ts";
import type { Store } from "../../../shared/sdk/client/store/store.ts";
import { OWN_LABELS, labeledCaller } from "../../../shared/transport/labeled-caller.ts";
import type { EdgeConfig } from "../../upstream/edge-config.ts";
import { MemberCaller } from "../../upstream/members/member-caller.ts";
import { followerConfig } from "../../upstream/named-stores/store-config.ts";
import { Role, type RoleParts } from "../role.ts";
import type { CheckRequest, QueueState } from "./job-checks.ts";
import { runnerCaller } from "./runner-caller.ts";
import { declarationOf } from "./declaration.ts";

/** A check waits this long for a worker that it has started. If that is done, no second check is needed. */
const SHORT_RUN_MILLISECONDS = 500;

interface Running {
  readonly worker: Pick<ReturnType<typeof work>, "lookAgain">;
  /** Whether a job fell due when the worker had begun to stop. */
  needsSuccessor: boolean;
}

export class JobRunnerRole extends Role {
  protected readonly refusal = "the object runs a store's jobs";
  readonly #parts: RoleParts;
  readonly #functions: Functions;
  readonly #planners: ReadonlyMap<string, string>;
  /** It leads to one generation of a named store, so a late job never creates a deleted one again. */
  readonly #config: EdgeConfig;
  readonly #storeName: string | undefined;
  /** Each queue has at most one worker here. Its successor starts once it has ended. */
  readonly #running = new Map<string, Running>();
  /** Why each queue's last worker has failed, if it has. */
  readonly #workerFailures = new Map<string, string>();

  constructor(parts: RoleParts, cluster: string, functions: Functions) {
    super();
    this.#parts = parts;
    this.#functions = functions;
    this.#planners = declarationOf(functions).planners;
    this.#config = followerConfig(parts.env, cluster);
    this.#storeName = parseStoreCluster(cluster)?.name;
  }

  override async fetch(request: Request): Promise<Response> {
    const { queues, now, review } = await request.json<CheckRequest>();
    // One queue's failure, such as a quota that refuses its tick, must not hold up the others.
    const failed = (name: string, error: unknown): QueueState => {
      this.#parts.report("warn", `the queue ${name} can't be checked: ${messageOf(error)}`);
      return { state: "waiting", failure: shortened(messageOf(error)) };
    };
    const check = async (name: string): Promise<QueueState> => {
      // A client that only POSTs holds nothing that must be closed.
      const store = this.#connect(name, "post");
      const found = await this.#check(store, name, now);
      const mayReview = name === UPKEEP_QUEUE && found.state === "idle";
      // The voters see the jobs that this adds, and check again.
      if (mayReview && review !== undefined) await this.#functions.upkeep.review(store, review);
      return found;
    };
    const states = queues.map(async (name): Promise<QueueState> => {
      const state = await check(name).catch((error: unknown) => failed(name, error));
      return { ...state, planner: this.#planners.get(name) };
    });
    return Response.json(await Promise.all(states));
  }

  async #check(store: Store<string>, name: string, now: number): Promise<QueueState> {
    const definition = this.#functions.queues.get(name);
    const premise = definition && (await planJobs({ store, name, definition }));
    const keys = store.namespace(`${name}/`);
    const { isDue, head, hasWorker, nextAt } = await peek(keys, now);
    if (head === undefined) return { state: "idle", nextAt, premise };
    const workerFailure = this.#workerFailures.get(name);
    // A worker that starts also requeues the jobs of dead ones.
    const needsWorker = definition !== undefined && (isDue || !hasWorker);
    if (needsWorker && (await this.#runDueJobs(name, definition)) === "ended") {
      const after = await peek(keys, now);
      if (after.head === undefined) return { state: "idle", nextAt: after.nextAt, premise };
    }
    return { state: hasWorker ? "working" : "waiting", nextAt, head, workerFailure, premise };
  }

  async #runDueJobs(name: string, definition: QueueDefinition): Promise<"ended" | "running"> {
    const earlier = this.#running.get(name);
    if (earlier !== undefined) {
      earlier.needsSuccessor = !earlier.worker.lookAgain();
      return "running";
    }
    const ended = this.#start(name, definition);
    try {
      await within(ended, { milliseconds: SHORT_RUN_MILLISECONDS });
      return "ended";
    } catch {
      return "running";
    }
  }

  /** Starts the queue's worker, and resolves when that has ended. */
  #start(name: string, definition: QueueDefinition): Promise<void> {
    assert(!this.#running.has(name), "a queue has at most one worker here");
    const { env, context, report } = this.#parts;
    const log = (error: unknown): void => {
      const { stack } = Object(Object(error).cause) as Partial<Error>;
      report("warn", messageOf(error), { stack });
      if (error instanceof JobError) logFrames(error.message, error.cause);
    };
    const stopped = new AbortController();
    const fail = (error: unknown): void => {
      this.#workerFailures.set(name, shortened(messageOf(error)));
      stopped.abort();
    };
    this.#workerFailures.delete(name);
    const onError = (error: Error): void => {
      // A worker that the store refuses would retry for ever. The voters' checks back off instead.
      if (!(error instanceof JobError)) fail(error);
      (definition.onError ?? log)(error);
    };
    const store = this.#connect(name, "socket");
    const queue = { store, name, definition: { ...definition, onError } };
    const worker = work(queue, { env, untilEmpty: true, signal: stopped.signal });
    const running = { worker, needsSuccessor: false };
    this.#running.set(name, running);
    worker.done.catch(fail);
    const ended = worker.done.catch(log).finally(() => {
      store.close();
      assert(this.#running.get(name) === running, "a worker is replaced only after its end");
      this.#running.delete(name);
      if (running.needsSuccessor) void this.#start(name, definition);
    });
    context.waitUntil(ended);
    return ended;
  }

  #connect(queue: string, transport: "socket" | "post"): Store<string> {
    const client = new MemberCaller(this.#config, { storeName: this.#storeName });
    const caller = transport === "socket" ? runnerCaller(client) : client;
    const label = queue === UPKEEP_QUEUE ? OWN_LABELS.upkeep : OWN_LABELS.jobs;
    return rootStore(client.core(labeledCaller(caller, label)), {});
  }
}

interface Peeked {
  readonly isDue: boolean;
  /** See `QueueState.head`. */
  readonly head: string | undefined;
  readonly hasWorker: boolean;
  readonly nextAt: number | undefined;
}

/** Reads the state of a queue at one revision, so that it misses no job that moves meanwhile. */
async function peek(keys: Store<string>, now: number): Promise<Peeked> {
  const notDue = `later/${formatTime(now * 1000 + 1)}`;
  const jobRanges = [
    folder("ready"),
    { from: "later/", to: notDue },
    { from: notDue, to: "later0" },
    folder("held"),
  ];
  const reads = [
    ...jobRanges.map((range) => ({ range, how: { limit: 1, keysOnly: true } })),
    { range: folder("alive"), how: { limit: 1 } },
  ];
  const { results, revision } = await keys.txn({
    do: reads.map(({ range, how }) => get(range, how)),
  });
  const firstKeys = reads.map(async ({ range, how }, position) => {
    const entry = results[position]?.entry;
    if (entry === undefined || isQueueKey(entry)) return entry?.key;
    const { entries } = await scanQueue(keys.as(bytes), range, { ...how, revision });
    return entries[0]?.key;
  });
  const [ready, due, next, held, alive] = await Promise.all(firstKeys);
  return {
    isDue: ready !== undefined || due !== undefined,
    head: ready ?? due ?? held,
    hasWorker: alive !== undefined,
    nextAt: next === undefined ? undefined : Math.ceil(parseJobName(next).time / 1000),
  };
}
