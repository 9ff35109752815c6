/**
 * A client link to a member with simulated latency, on a manual clock. It uses the member's real
 * session (`link-service.ts`) and keeps frames in order. As on a real link, a call's frame is sent
 * a few microtasks after the call, and a watch's at once.
 */
import { RpcError } from "../../../shared/api/errors.ts";
import type { Bytes } from "../../../shared/base/bytes.ts";
import { errorOf } from "../../../shared/transport/caller.ts";
import type { Caller, WatchHandle, WatchListener } from "../../../shared/transport/caller.ts";
import { serveLink } from "../../../shared/peer/link/link-service.ts";
import type { LinkSession } from "../../../shared/peer/link/link-service.ts";
import type { Services } from "../../../shared/peer/services.ts";
import { decodeReplyBatch, encodeCallFrame, joinFrames } from "../../../shared/wire/link-codec.ts";
import { LINK_VERSION } from "../../../shared/wire/link.ts";
import type {
  LinkResponse,
  LinkResponseOf,
  LinkCallFrame,
  LinkMethod,
  LinkReplyFrame,
  LinkRequest,
  LinkRequestOf,
  WatchCreate,
  LinkWelcome,
} from "../../../shared/wire/link.ts";
import type { Clock } from "./clocks.ts";

export interface Distance {
  readonly clock: Clock;
  /** The latency of every frame in either direction. */
  readonly oneWayMilliseconds: number;
  /** An extra delay before calls are sent, so that later frames overtake them. */
  readonly callDelayMilliseconds?: number;
}

interface Pending {
  resolve(answer: LinkResponse): void;
  reject(error: RpcError): void;
}

export class DistantLink implements Caller {
  readonly #distance: Distance;
  readonly #session: LinkSession;
  readonly #calls = new Map<number, Pending>();
  readonly #streams = new Map<number, WatchListener>();
  readonly #welcomed: (welcome: LinkWelcome) => void;
  #nextNumber = 1;
  #isOver = false;

  constructor(services: Services, distance: Distance, welcomed: (welcome: LinkWelcome) => void) {
    this.#distance = distance;
    this.#welcomed = welcomed;
    const { clock, oneWayMilliseconds } = distance;
    this.#session = serveLink(
      services,
      {
        send: (batch) => {
          clock.schedule(oneWayMilliseconds, () => this.#receive(batch));
          return true;
        },
        close: () => clock.schedule(oneWayMilliseconds, () => this.close()),
        defer: (callback) => clock.defer(callback),
      },
      { clusterId: 1n, memberId: 2n, push: true, accepts: () => true },
    );
    this.#send({ kind: "hello", version: LINK_VERSION, role: "edge", token: "" });
  }

  async call<Method extends LinkMethod>(
    request: LinkRequestOf<Method>,
  ): Promise<LinkResponseOf<Method>> {
    const { clock, callDelayMilliseconds } = this.#distance;
    for (let turn = 0; turn < 5; turn += 1) await Promise.resolve();
    const id = this.#nextNumber++;
    const asked = request as LinkRequest;
    const frame = { kind: "call", id, timeoutMilliseconds: 0, requireLeader: true } as const;
    const answer = new Promise<LinkResponse>((resolve, reject) => {
      this.#calls.set(id, { resolve, reject });
    });
    const send = (): void => this.#send({ ...frame, request: asked });
    if (callDelayMilliseconds === undefined) send();
    else clock.schedule(callDelayMilliseconds, send);
    return (await answer) as LinkResponseOf<Method>;
  }

  async watch(create: WatchCreate, listener: WatchListener): Promise<WatchHandle> {
    const stream = this.#nextNumber++;
    this.#streams.set(stream, listener);
    this.#send({ kind: "watchOpen", stream, requireLeader: true });
    this.#send({ kind: "watchCreate", stream, create });
    return {
      close: () => this.#send({ kind: "watchClose", stream }),
      progress: () => this.#send({ kind: "watchProgress", stream }),
    };
  }

  close(): void {
    this.#end(new RpcError("canceled", "the link was closed"));
  }

  #end(error: RpcError): void {
    if (this.#isOver) return;
    this.#isOver = true;
    this.#session.closed();
    for (const pending of this.#calls.values()) pending.reject(error);
    for (const listener of this.#streams.values()) listener.end(error);
    this.#calls.clear();
    this.#streams.clear();
  }

  #send(frame: LinkCallFrame): void {
    const { clock, oneWayMilliseconds } = this.#distance;
    const batch = joinFrames([encodeCallFrame(frame)]);
    clock.schedule(oneWayMilliseconds, () => {
      if (!this.#isOver) this.#session.receive(batch);
    });
  }

  #receive(batch: Bytes): void {
    if (this.#isOver) return;
    for (const frame of decodeReplyBatch(batch)) this.#handle(frame);
  }

  #handle(frame: LinkReplyFrame): void {
    switch (frame.kind) {
      case "welcome":
        this.#welcomed(frame);
        return;
      case "result":
        this.#take(frame.id)?.resolve(frame.response);
        return;
      case "error":
        this.#take(frame.id)?.reject(errorOf(frame.failure));
        return;
      case "watchResponse":
        this.#streams.get(frame.stream)?.response(frame.response);
        return;
      case "watchEnd":
        this.#streams.get(frame.stream)?.end(errorOf(frame.failure));
        return;
      case "sync":
        // This link goes straight to a member, and only an edge sends syncs.
        return;
      case "bye":
        this.#end(errorOf(frame.failure));
    }
  }

  #take(id: number): Pending | undefined {
    const pending = this.#calls.get(id);
    this.#calls.delete(id);
    return pending;
  }
}
