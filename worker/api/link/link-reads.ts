/**
 * Serves the authorized reads of a client's link from the nearest replicas. On a WebSocket, a call for each
 * read would use up the request's subrequests, so each replica gets one link, opened at its first read.
 */
import type { Bytes } from "../../../shared/base/bytes.ts";
import { RpcError } from "../../../shared/api/errors.ts";
import { LinkConnection } from "../../../shared/sdk/client/transport/link-connection.ts";
import type { CallFrame } from "../../../shared/sdk/client/transport/unary-call.ts";
import { within } from "../../../shared/sdk/client/platform.ts";
import { decodeReplyBatch, encodeReplyFrame, joinFrames } from "../../../shared/wire/link-codec.ts";
import { LINK_VERSION } from "../../../shared/wire/link.ts";
import type { LinkReplyFrame, LinkResponse } from "../../../shared/wire/link.ts";
import { ClientReads } from "../../upstream/replicas/client-reads.ts";
import type { EdgeConfig } from "../../upstream/edge-config.ts";
import { MemberCaller } from "../../upstream/members/member-caller.ts";
import type { Member } from "../../upstream/members/members.ts";
import type { Exchange } from "../exchange.ts";
import { REPLICA_REST_MILLISECONDS } from "../../upstream/replicas/replica-router.ts";

/** Further reads go to the member, whose link has backpressure. */
const IN_FLIGHT_MAX = 128;
/** The dials of one socket, well within a request's subrequests. Afterwards its reads go to the member. */
const DIALS_MAX = 100;

/** Serves a POST with one read from the nearest replica. Returns undefined if a member must serve it. */
export async function readPosted(
  { config, upstream }: Exchange,
  { id, request, timeoutMilliseconds }: CallFrame,
): Promise<Response | undefined> {
  if (config.followed === undefined) return undefined;
  const reads = new ClientReads(config, upstream.origin.region);
  const near = await reads.read(request, { timeoutMilliseconds: timeoutMilliseconds || undefined });
  if (near === undefined) return undefined;
  // A replica knows no log index. A write that starts from 0 may be refused once, and is then repeated.
  const { clusterId } = near.served;
  const frames: LinkReplyFrame[] = [
    { kind: "welcome", version: LINK_VERSION, clusterId, memberId: 0n, appliedIndex: 0 },
    { kind: "result", id, response: near.response as LinkResponse },
  ];
  upstream.served = near.served;
  const headers = { "content-type": "application/cbor", "cache-control": "no-store" };
  return new Response(new Uint8Array(joinFrames(frames.map(encodeReplyFrame))), { headers });
}

export class LinkReads {
  readonly #config: EdgeConfig;
  readonly #reads: ClientReads;
  /** The links by the replicas' names. */
  readonly #links = new Map<string, Promise<LinkConnection>>();
  /** The cluster that has welcomed the client. */
  #clusterId: bigint | undefined;
  #isFirstBatch = true;
  #inFlight = 0;
  #dials = 0;

  constructor(config: EdgeConfig, region: string | undefined) {
    this.#config = config;
    this.#reads = new ClientReads(config, region);
  }

  /** Takes each batch that the member sends. */
  heard(batch: Bytes): void {
    if (!this.#isFirstBatch) return;
    this.#isFirstBatch = false;
    const [first] = decodeReplyBatch(batch);
    if (first?.kind === "welcome") this.#clusterId = first.clusterId;
  }

  /** Returns undefined, at once or later, if the member must serve the call. */
  read(frame: CallFrame): Promise<LinkResponse | undefined> | undefined {
    if (this.#clusterId === undefined || this.#inFlight >= IN_FLIGHT_MAX) return undefined;
    const replica = this.#reads.replicaFor(frame.request);
    if (replica === undefined) return undefined;
    if (!this.#links.has(replica.name) && this.#dials >= DIALS_MAX) return undefined;
    this.#inFlight += 1;
    return this.#call(replica, frame).finally(() => (this.#inFlight -= 1));
  }

  close(): void {
    this.#dials = DIALS_MAX;
    for (const name of this.#links.keys()) this.#drop(name);
  }

  async #call(replica: Member, frame: CallFrame): Promise<LinkResponse | undefined> {
    const { platform, settings } = this.#config;
    const asked = frame.timeoutMilliseconds || settings.timeoutMilliseconds;
    const milliseconds = Math.min(settings.replicaWaitMilliseconds, asked / 2);
    const deadline = platform.now() + milliseconds;
    const opening = this.#links.get(replica.name) ?? this.#dial(replica);
    this.#links.set(replica.name, opening);
    try {
      const late = () => new RpcError("deadlineExceeded", "the replica did not respond in time");
      const link = await within(opening, { milliseconds }, late);
      if (link.closed) throw new RpcError("unavailable", "the link to the replica has closed");
      if (link.welcome?.clusterId !== this.#clusterId) {
        throw new RpcError("unavailable", "the replica follows another cluster");
      }
      const timeoutMilliseconds = Math.max(1, deadline - platform.now());
      return await link.call(frame.request, { timeoutMilliseconds, requireLeader: true });
    } catch (error) {
      // A refusal concerns only this read.
      if (error instanceof RpcError && !/^(unavailable|deadlineExceeded)$/.test(error.status))
        return undefined;
      if (this.#links.get(replica.name) === opening) this.#drop(replica.name);
      // A caller's short timeout says nothing about the replica.
      if (milliseconds === settings.replicaWaitMilliseconds)
        this.#config.followed?.rest(replica.name, platform.now() + REPLICA_REST_MILLISECONDS);
      return undefined;
    }
  }

  async #dial(replica: Member): Promise<LinkConnection> {
    this.#dials += 1;
    const { greeting } = new MemberCaller(this.#config);
    try {
      return await new LinkConnection(replica, await replica.dial(), greeting).opened;
    } catch (cause) {
      throw new RpcError("unavailable", "the replica can't be reached", { cause });
    }
  }

  #drop(name: string): void {
    const opening = this.#links.get(name);
    this.#links.delete(name);
    opening?.then(
      (link) => link.close(),
      () => undefined,
    );
  }
}
