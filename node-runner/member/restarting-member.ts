/**
 * Starts a member again in the same process whenever it stops for a repair
 * (`shared/peer/repair/repair-record.ts`), so that a repair needs no supervisor. The caller holds one
 * handle across all starts.
 */
import { RestartForRepair } from "../../shared/peer/repair/repair-record.ts";
import type { Logger } from "../system/logging/logger.ts";
import type { RunningMember } from "./running-member.ts";

export interface MemberEvents {
  /** Called when the member has failed and must stop serving. */
  readonly onFatal: (error: Error) => void;
  /** Called once the member runs and can be stopped, though it may not be ready yet. */
  readonly onRunning?: (member: RunningMember) => void;
}

/** One start of a member whose ports are open. */
export interface OpenMember extends RunningMember {
  readonly ready: Promise<void>;
}

/** Opens a member, or rejects and leaves nothing open. `isAttended` is false once it has run. */
export type Open = (start: {
  readonly onFatal: (error: Error) => void;
  readonly isAttended: boolean;
}) => Promise<OpenMember>;

/** A process's first start may find a damaged log, and its second a damaged database. */
const ATTENDED_STARTS_MAX = 3;

export class RestartingMember implements RunningMember {
  readonly #open: Open;
  readonly #events: MemberEvents;
  readonly #logger: Logger;
  /** The latest start. It resolves to undefined if it has failed. */
  #current: Promise<OpenMember | undefined> = Promise.resolve(undefined);
  #phase: "opening" | "running" | "ready" | "stopped" = "opening";

  constructor(open: Open, events: MemberEvents, logger: Logger) {
    this.#open = open;
    this.#events = events;
    this.#logger = logger;
  }

  /** Resolves when the member is first ready. Until then, a start that fails rejects it. */
  start(): Promise<void> {
    return new Promise((resolve, reject) => {
      this.#run(resolve).catch((error: Error) => {
        if (this.#phase === "ready") this.#events.onFatal(error);
        else reject(error);
      });
    });
  }

  readonly leaveSet = async (): Promise<void> => {
    const member = await this.#current;
    await member?.leaveSet();
  };

  readonly stop = async (): Promise<void> => {
    this.#phase = "stopped";
    const member = await this.#current;
    await member?.stop();
  };

  /** The limit of repairs per hour ends this loop, because a start beyond it fails. */
  async #run(onReady: () => void): Promise<void> {
    for (let starts = 0; this.#phase !== "stopped"; starts += 1) {
      const isAttended = this.#phase === "opening" && starts < ATTENDED_STARTS_MAX;
      const restart = await this.#runOnce(isAttended, onReady);
      this.#logger.report("error", restart.message);
      const member = await this.#current;
      await member?.stop();
    }
  }

  /** Resolves if this start ends in a repair, and rejects if the member can't be opened. */
  #runOnce(isAttended: boolean, onReady: () => void): Promise<RestartForRepair> {
    return new Promise((resolve, reject) => {
      const unlessRepair = (otherwise: (error: Error) => void) => (error: Error) =>
        error instanceof RestartForRepair ? resolve(error) : otherwise(error);
      const opening = this.#open({ isAttended, onFatal: unlessRepair(this.#events.onFatal) });
      this.#current = opening.catch(() => undefined);
      opening.then((member) => this.#announce(member, onReady)).catch(unlessRepair(reject));
    });
  }

  async #announce(member: OpenMember, onReady: () => void): Promise<void> {
    if (this.#phase === "opening") {
      this.#phase = "running";
      this.#events.onRunning?.(this);
    }
    await member.ready;
    if (this.#phase === "running") this.#phase = "ready";
    onReady();
  }
}
