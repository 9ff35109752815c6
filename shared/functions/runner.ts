/**
 * Runs an app's functions: beside a member, or at an edge in front of Node members. It takes each call
 * through the isolate's scheduler, and `call.ts` performs it.
 *
 * A live run has up to two stages at one revision: the function, and the part that it has passed to
 * `tx.share`. Viewers share the second, and both if the first never reads `tx.caller`. A viewer waits for
 * another's run with a ticket, and without memory. What it keeps between the stages counts as its arguments.
 */
import { RpcError } from "../api/errors.ts";
import * as LIMITS from "../base/link-limits.ts";
import { settledWithin } from "../base/time/timers.ts";
import type { IndexUpkeep } from "../sdk/client/functions/index-upkeep.ts";
import type { LinkRequestOf, LinkResponseOf } from "../wire/link.ts";
import { measureArguments } from "./arguments.ts";
import type { ArgumentSize } from "./arguments.ts";
import { builtInFunctions } from "./built-in.ts";
import { Call } from "./call.ts";
import type { CallHost, CallParts, Declared, RunPort, SharedPart } from "./call.ts";
import { ErrorLog } from "./error-log.ts";
import { LivePort } from "./live/live-port.ts";
import { LiveTurns } from "./live/live-turns.ts";
import { ShareScope } from "./live/share-scope.ts";
import type { NamedPart, SharedStage } from "./live/share-scope.ts";
import type { SharableRun } from "./live/shared-runs.ts";
import { RunCounts } from "./run-counts.ts";
import { OutgrownError, RunMemory, startBytesOf } from "./run-memory.ts";
import { Scheduler, noMemoryInTime } from "./scheduler.ts";
import type { Ticket } from "./scheduler.ts";
import { RUNTIME_TIMERS, scheduleOf } from "./timers.ts";

export interface RunnerOptions extends CallHost {
  /** All runners of an isolate have the same one. */
  readonly scheduler: Scheduler;
  /** The ID of the runner's Durable Object. An object has one runner at a time, so an earlier one was reset. */
  readonly objectId?: string | undefined;
  /** Given if a store has several runners in an isolate, so that they share their live runs. */
  readonly scope?: ShareScope | undefined;
}

/** The longest that a call may take with all its runs, whatever its caller's timeout. */
const CALL_MILLISECONDS_MAX = 60_000;
/** A call waits for memory for this share of its timeout, so that its caller still gets the refusal. */
const WAIT_SHARE = 0.9;
/** How often a waiting call looks for memory that calls of ended requests still hold. */
const WAKE_MILLISECONDS = 1000;
/** A part's arguments are kept by themselves, in its name, and in the key of its run. */
const PART_COPIES = 3;

/** An admitted call. Its times are by the host's monotonic clock. */
interface Admission {
  readonly request: LinkRequestOf<"run">;
  readonly port: RunPort;
  readonly ticket: Ticket;
  readonly args: ArgumentSize;
  readonly waitDeadline: number;
  readonly deadline: number;
}

type Response = LinkResponseOf<"run">;

/** What a `Call` performs for an admitted call. `liveAt` is undefined unless that is live. */
interface Stage extends Pick<CallParts, "part" | "onCaller"> {
  readonly liveAt: number | undefined;
}

interface Performed {
  readonly response: Response;
  /** The shared part that a live run has ended with. It must run at the same revision. */
  readonly handedOver: NamedPart | undefined;
}

export class FunctionRunner {
  readonly #declared: Declared;
  readonly #options: RunnerOptions;
  readonly #liveTurns: LiveTurns;
  #scope: ShareScope;

  /** Without options, it belongs to no host. */
  constructor(
    { functions, queues, upkeep }: Declared & { readonly upkeep: IndexUpkeep },
    options: RunnerOptions = { scheduler: new Scheduler(), timers: RUNTIME_TIMERS },
  ) {
    const { errors = new ErrorLog(), counts = new RunCounts() } = options;
    const builtIn = Object.entries(builtInFunctions(functions, upkeep, { errors, counts }));
    this.#declared = { functions: new Map([...builtIn, ...functions]), queues };
    this.#options = { ...options, errors, counts };
    this.#scope = options.scope ?? new ShareScope();
    this.#liveTurns = new LiveTurns(options.timers);
    if (options.objectId !== undefined) options.scheduler.forgetObject(options.objectId);
  }

  isReadOnly(name: string): boolean {
    return this.#declared.functions.get(name)?.readOnly === true;
  }

  /** The store has another history now, in which a revision may have other data. */
  stateReplaced(): void {
    this.#scope = new ShareScope();
  }

  async run(request: LinkRequestOf<"run">, port: RunPort): Promise<Response> {
    const admission = this.#admit(request, port);
    const { liveAt, resultBytesMax = Infinity } = request;
    try {
      if (liveAt === undefined) return (await this.#runStage(admission, { liveAt })).response;
      const response = await this.#runLive(admission, liveAt);
      if (response.outcome.length <= resultBytesMax) return response;
      const text = `the response is too large: its connection has room for ${resultBytesMax} bytes`;
      throw new RpcError("outOfRange", text, { code: "responseTooLarge" });
    } finally {
      this.#options.scheduler.leave(admission.ticket);
    }
  }

  async #runLive(admission: Admission, liveAt: number): Promise<Response> {
    // A first run learns its revision only from its reads.
    if (liveAt === 0) return this.#runWhole(admission, { liveAt });
    const { sharedPart, args } = admission.request;
    const part = sharedPart && this.#scope.partNamed(sharedPart);
    if (part !== undefined) return this.#runPart(admission, part, liveAt);
    return this.#share(admission, { liveAt, stage: "whole", input: args }, (onCaller) =>
      this.#runWhole(admission, { liveAt, onCaller }),
    );
  }

  async #runWhole(admission: Admission, stage: Stage): Promise<Response> {
    const { response, handedOver } = await this.#runStage(admission, stage);
    if (handedOver === undefined) return response;
    const { header, reads: checked = [] } = response;
    const shared = await this.#runPart(admission, handedOver, header.revision);
    return { ...shared, reads: [...checked, ...(shared.reads ?? [])], checked };
  }

  async #runPart(admission: Admission, part: NamedPart, liveAt: number): Promise<Response> {
    const args = measureArguments(part.args);
    const run = async (): Promise<Response> =>
      (await this.#runStage({ ...admission, args }, { liveAt, part })).response;
    const shared = await this.#share(admission, { liveAt, stage: "part", input: part.name }, run);
    return { ...shared, sharedPart: part.name, checked: [] };
  }

  #share({ request, port }: Admission, what: SharedStage, run: SharableRun): Promise<Response> {
    const { scheduler, timers } = this.#options;
    const key = this.#scope.keyOf(request, what, port.credentials);
    const takeTurn = () => this.#liveTurns.take();
    return scheduler.sharedRuns.share(key, { timers, takeTurn }, run);
  }

  async #runStage(admission: Admission, stage: Stage): Promise<Performed> {
    // Each try reserves more than the one before, up to the limit of a run, which ends the loop.
    for (let bytes = startBytesOf(admission.args); ;) {
      const hasWaited = await this.#takeTurn(admission, bytes);
      try {
        return await this.#perform(admission, stage, hasWaited);
      } catch (error) {
        if (!(error instanceof OutgrownError)) throw error;
        bytes = error.restartBytes;
      }
    }
  }

  #admit(request: LinkRequestOf<"run">, port: RunPort): Admission {
    const { scheduler, timers, storeName, objectId } = this.#options;
    const size = measureArguments(request.args);
    const asked = port.timeoutMilliseconds ?? LIMITS.clientTimeoutMilliseconds;
    const timeoutMilliseconds = Math.min(asked, CALL_MILLISECONDS_MAX);
    const now = timers.now();
    const ticket = scheduler.admit({
      caller: JSON.stringify([storeName, request.caller?.tenant, request.caller?.subject]),
      objectId,
      isLive: request.liveAt !== undefined,
      argumentBytes: size.bytes + PART_COPIES * (request.sharedPart?.length ?? 0),
      arrivedAt: timers.wallClock(),
      timeoutMilliseconds,
    });
    return {
      request,
      port,
      ticket,
      args: size,
      waitDeadline: now + WAIT_SHARE * timeoutMilliseconds,
      deadline: now + timeoutMilliseconds,
    };
  }

  /** Resolves when the call holds `bytes`, and may start a run. It is true if that took a wait. */
  async #takeTurn({ ticket, waitDeadline }: Admission, bytes: number): Promise<boolean> {
    const { scheduler, timers } = this.#options;
    if (ticket.isLive) await this.#liveTurns.take();
    const started = scheduler.reserve(ticket, bytes);
    if (started === undefined) return false;
    while (ticket.standing.kind !== "running") {
      const left = waitDeadline - timers.now();
      if (left <= 0) throw noMemoryInTime();
      await settledWithin(started, {
        milliseconds: Math.min(left, WAKE_MILLISECONDS),
        schedule: scheduleOf(timers),
      });
      scheduler.forgetExpired(timers.wallClock());
    }
    // The end of another run has freed the memory. Without a new turn, such runs would block the event loop.
    if (ticket.isLive) await this.#liveTurns.take();
    return true;
  }

  /** Performs the call like a client's retry of it: only a commit outlasts this. */
  async #perform(admission: Admission, stage: Stage, hasWaited: boolean): Promise<Performed> {
    const { request, port, ticket, args, deadline } = admission;
    const { liveAt, part, onCaller } = stage;
    const { scheduler } = this.#options;
    const memory = new RunMemory(scheduler, ticket, request.name, args);
    const live = liveAt === undefined ? undefined : new LivePort(port, liveAt);
    let handedOver: NamedPart | undefined;
    const handOver = (offered: SharedPart): boolean => {
      if (live === undefined) return false;
      const name = this.#scope.nameOf(offered);
      if (name === undefined) return false;
      if (!scheduler.keep(ticket, live.bytes + PART_COPIES * name.length)) return false;
      handedOver = { ...offered, name };
      return true;
    };
    const parts = { request, port: live ?? port, memory, deadline, hasWaited };
    try {
      const call = new Call({ ...parts, part, handOver, onCaller }, this.#declared, this.#options);
      const response = await (live?.withReads(call.perform()) ?? call.perform());
      return { response, handedOver: call.hasFailed ? undefined : handedOver };
    } finally {
      memory.release();
    }
  }
}
