/**
 * Gathers the calls that one request makes together, as with `Promise.all`, into groups.
 *
 * A Worker may not use one request's I/O for another, and a request that ends takes its calls with it.
 * So a group is open only for a few microtasks: the runtime runs all of those before it turns to
 * another request. A call that is alone waits for no timer.
 */
import type { Bytes } from "../../shared/base/bytes.ts";
import { deferred } from "../../shared/base/deferred.ts";
import type { Deferred } from "../../shared/base/deferred.ts";
import { GROUP_BYTES_MAX, GROUP_CALLS_MAX, packCalls, readParts } from "../cluster/call-group.ts";
import type { GroupedCall, VoterNews } from "../cluster/call-group.ts";
import type { ControlStub } from "../cluster/voter-control.ts";

/** A group leaves after this many microtasks without a new call. Methods differ in their number of `await`s. */
const QUIET_MICROTASKS = 12;
/** A group that is this old has lost its microtasks: the runtime has terminated its request. */
const ORPHANED_MILLISECONDS = 1000;

export interface WaitingCall extends GroupedCall, Omit<Deferred<Bytes | undefined>, "promise"> {}

interface OpenGroup {
  readonly calls: WaitingCall[];
  readonly openedAt: number;
  bytes: number;
}

export class Gatherer {
  readonly #send: (calls: readonly WaitingCall[]) => Promise<void>;
  #open: OpenGroup | undefined;

  /** `send` settles each call. If it rejects, the others fail with its error. */
  constructor(send: (calls: readonly WaitingCall[]) => Promise<void>) {
    this.#send = send;
  }

  add(call: GroupedCall): Promise<Bytes | undefined> {
    const { promise, resolve, reject } = deferred<Bytes | undefined>();
    const group = this.#groupFor(call.batch.length);
    group.calls.push({ ...call, resolve, reject });
    group.bytes += call.batch.length;
    if (group.calls.length === 1) void this.#sendWhenQuiet(group);
    return promise;
  }

  #groupFor(bytes: number): OpenGroup {
    const [open, now] = [this.#open, Date.now()];
    const isUsable =
      open !== undefined &&
      open.calls.length < GROUP_CALLS_MAX &&
      open.bytes + bytes <= GROUP_BYTES_MAX &&
      Math.abs(now - open.openedAt) < ORPHANED_MILLISECONDS;
    return isUsable ? open : (this.#open = { calls: [], openedAt: now, bytes: 0 });
  }

  async #sendWhenQuiet(group: OpenGroup): Promise<void> {
    const { calls } = group;
    for (let quiet = 0; quiet < QUIET_MICROTASKS;) {
      const { length } = calls;
      await Promise.resolve();
      quiet = calls.length === length ? quiet + 1 : 0;
    }
    if (this.#open === group) this.#open = undefined;
    try {
      await this.#send(calls);
    } catch (error) {
      for (const call of calls) call.reject(error);
    }
  }
}

/** Sends reads to a replica or a regional relay, with no deadline. Those that it declines resolve with undefined. */
export async function sendReads(
  calls: readonly WaitingCall[],
  send: ControlStub["linkGroup"],
): Promise<VoterNews> {
  const first = await send({ origins: 1, width: 0, calls: packCalls(calls) });
  if (first === undefined) {
    for (const call of calls) call.resolve(undefined);
    return {};
  }
  await readParts(first, (outcomes) => {
    for (const [position, outcome] of outcomes) {
      calls[position]?.resolve(outcome instanceof Uint8Array ? outcome : undefined);
    }
  });
  return first;
}
