/**
 * Runs `idle-leases.ts` in a Durable Object, with hibernating WebSockets, the auto-response to
 * pings, and an alarm. The object hibernates between rounds.
 */
import { RpcError } from "../../../shared/api/errors.ts";
import { LIMITS } from "../../../shared/base/limits.ts";
import { CLOSE_POLICY_VIOLATION, CLOSE_TRY_AGAIN_LATER } from "../../../shared/wire/close-codes.ts";
import { CLOSE_GIVEN_UP, PING, pongText } from "../../../shared/wire/idle-lease.ts";
import { admitIdleLease, type AdmittedLease } from "../../cluster/idle-admission.ts";
import { EVERYTHING } from "../../auth/grant.ts";
import type { EdgeEnv } from "../../upstream/bindings.ts";
import { LinkGuard } from "../../auth/link-guard.ts";
import { hubConfig } from "../../upstream/named-stores/store-config.ts";
import { Upstream } from "../../upstream/upstream.ts";
import { IdleLeases } from "./idle-leases.ts";
import type { ObjectName } from "../object-name.ts";

/** The auto-response before the first round. */
const NO_ROUND = pongText({ round: "none", granted: false });
const OPEN = 1;

export class IdleSockets {
  readonly #context: DurableObjectState;
  readonly #env: EdgeEnv;
  readonly #name: ObjectName;
  readonly #leases: IdleLeases<WebSocket>;

  constructor(context: DurableObjectState, env: EdgeEnv, name: ObjectName) {
    this.#name = name;
    this.#context = context;
    this.#env = env;
    this.#leases = new IdleLeases({
      sockets: () => context.getWebSockets().filter(({ readyState }) => readyState === OPEN),
      pingedAt: (socket) => context.getWebSocketAutoResponseTimestamp(socket)?.getTime(),
      get pong() {
        return context.getWebSocketAutoResponse()?.response ?? NO_ROUND;
      },
      set pong(text) {
        context.setWebSocketAutoResponse(new WebSocketRequestResponsePair(PING, text));
      },
      now: () => Date.now(),
      newRound: () => crypto.randomUUID(),
      renew: async (ids) => {
        const { ttlSeconds } = await this.#upstream().call({ method: "leaseKeepAlive", ids });
        return ttlSeconds;
      },
    });
  }

  #upstream(): Upstream {
    return new Upstream(hubConfig(this.#env, this.#name.value), EVERYTHING);
  }

  /** Accepts a WebSocket upgrade. Unless the edge has authorized its lease, its first message must name one. */
  async accept(admitted: AdmittedLease | undefined): Promise<Response> {
    const { 0: client, 1: server } = new WebSocketPair();
    this.#context.acceptWebSocket(server);
    if (!this.#leases.accept(server)) {
      server.close(CLOSE_TRY_AGAIN_LATER, "this hub has reached its limit of idle leases");
    } else if (admitted !== undefined) {
      this.#leases.attach(server, admitted.lease, admitted.expiresAt);
    }
    if (this.#context.getWebSocketAutoResponse() === null) {
      this.#context.setWebSocketAutoResponse(new WebSocketRequestResponsePair(PING, NO_ROUND));
    }
    if ((await this.#context.storage.getAlarm()) === null) {
      await this.#wakeIn(LIMITS.idleRoundMilliseconds);
    }
    return new Response(null, { status: 101, webSocket: client });
  }

  /** Handles the first message, which names the lease and presents the token. Pings never get here. */
  async heard(socket: WebSocket, message: string | ArrayBuffer): Promise<void> {
    const guard = new LinkGuard(hubConfig(this.#env, this.#name.value), undefined);
    const admission = await admitIdleLease(message, guard);
    if (admission.kind === "admitted") {
      this.#leases.attach(socket, admission.lease, admission.expiresAt);
    } else {
      socket.send(admission.reply);
      socket.close(CLOSE_POLICY_VIOLATION, "refused");
    }
  }

  /**
   * Revokes a lease that its client has released. The lease of a client that merely disconnected
   * expires by its TTL.
   */
  async closed(socket: WebSocket, code: number): Promise<void> {
    const id = this.#leases.leaseOf(socket);
    if (code !== CLOSE_GIVEN_UP || id === undefined) return;
    try {
      await this.#upstream().call({ method: "leaseRevoke", id });
    } catch (error) {
      // If the revocation fails, the lease still expires.
      if (!(error instanceof RpcError)) throw error;
    }
  }

  async round(): Promise<void> {
    const next = await this.#leases.round();
    if (next !== undefined) await this.#wakeIn(next);
  }

  #wakeIn(milliseconds: number): Promise<void> {
    return this.#context.storage.setAlarm(Date.now() + milliseconds);
  }
}
