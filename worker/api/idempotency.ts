/**
 * The `Idempotency-Key` header (draft-ietf-httpapi-idempotency-key-header), on top of the members'
 * deduplication table (`shared/peer/state/dedup-table.ts`). The edge stores nothing, so a retry may
 * arrive at any edge. A request with a key takes two log entries:
 *
 * 1. The claim is an empty transaction whose receipt is the request's fingerprint. Its client id is a
 *    hash of the caller and the key, so every later claim gets the first one's fingerprint back. If
 *    that differs, the request is refused.
 * 2. The write's client id is a hash of the caller, the key and the fingerprint. A retry gets the
 *    stored outcome, from which the route builds the same response.
 *
 * A claim is not a lock. The log orders concurrent copies, and a retry completes a request whose edge
 * died between the two entries. A key expires when the table evicts its rows.
 */
import { RpcError } from "../../shared/api/errors.ts";
import { assert } from "../../shared/base/assert.ts";
import { EMPTY, concatBytes, equalBytes, hexOf, utf8 } from "../../shared/base/bytes.ts";
import type { Bytes } from "../../shared/base/bytes.ts";
import { clientIdBytes } from "../../shared/base/link-limits.ts";
import type { SendOptions } from "../../shared/transport/retry-loop.ts";
import type { CallOptions, Caller } from "../../shared/transport/caller.ts";
import type { ClientPlatform } from "../../shared/transport/platform.ts";
import type { TxnOp, WriteIdentity } from "../../shared/wire/command.ts";
import { isLinkWrite } from "../../shared/wire/link.ts";
import type { LinkRequest, LinkResponse } from "../../shared/wire/link.ts";
import { receiptIn } from "../../shared/wire/receipt.ts";
import { authorize } from "../auth/grant.ts";
import { scopedIdentity } from "../auth/scoped-identity.ts";
import { routedPath } from "../http/base-path.ts";
import { KeyReusedError, idempotencyKeyOf } from "../http/idempotency-key.ts";
import type { Exchange } from "./exchange.ts";

/** A claim has no effect that must not be repeated, so it needs no handshake to learn a floor. */
const CLAIM_FLOOR = Number.MAX_SAFE_INTEGER;
/** The attempts of a write whose TTL's lease id keeps being taken by another client. */
const LEASE_ATTEMPTS_MAX = 3;

export type Writer = Caller & { readonly platform: ClientPlatform };

/**
 * Returns the caller through which a route writes. `body` is the request's body, as bytes or parsed
 * JSON. The route's writes must depend only on the request and on the responses to its earlier writes.
 */
export function writerOf(exchange: Exchange, body: unknown = EMPTY): Writer {
  const { request, upstream } = exchange;
  const key = idempotencyKeyOf(request);
  const keyed = key === undefined ? undefined : new KeyedRequest(exchange, key, body);
  const call = (sent: LinkRequest, options: CallOptions = {}): Promise<LinkResponse> =>
    keyed !== undefined && isLinkWrite(sent)
      ? keyed.write(sent, options)
      : (upstream.call(sent, options) as Promise<LinkResponse>);
  return {
    platform: upstream.platform,
    call: call as Caller["call"],
    watch: (create, listener) => upstream.watch(create, listener),
    close: () => upstream.close(),
  };
}

/** One copy of a request with a key. Every copy gives its n-th write the same client id. */
class KeyedRequest {
  readonly #exchange: Exchange;
  readonly #key: string;
  readonly #body: unknown;
  /** The request's fingerprint, once the key is claimed for it. No write is sent before that. */
  #fingerprint: Bytes | undefined;
  #writesSent = 0;

  constructor(exchange: Exchange, key: string, body: unknown) {
    this.#exchange = exchange;
    this.#key = key;
    this.#body = body;
  }

  async write(request: LinkRequest, options: CallOptions): Promise<LinkResponse> {
    const { config, upstream } = this.#exchange;
    const { platform, settings } = config;
    const deadline = platform.now() + (options.timeoutMilliseconds ?? settings.timeoutMilliseconds);
    const grant = upstream.gate.validGrant();
    // A forbidden request must neither use up its key nor create a store.
    authorize(grant, request);
    this.#fingerprint ??= await this.#claim(options);
    for (let attempt = 1; ; attempt += 1) {
      const identity = await this.#nextIdentity();
      // A tenant's new lease gets its id from the identity, so that every copy reports the same one.
      const authorized = authorize(grant, request, identity);
      const timeoutMilliseconds = Math.max(1, deadline - platform.now());
      try {
        const sent = { ...options, timeoutMilliseconds, identity };
        return (await upstream.call(authorized, sent)) as LinkResponse;
      } catch (error) {
        // This refusal is stored too, so every copy moves on to the same next client id.
        if (!isTtlLeaseTaken(request, error) || attempt === LEASE_ATTEMPTS_MAX) throw error;
      }
    }
  }

  /** Binds the key to this request, and returns its fingerprint. Throws 422 if another has the key. */
  async #claim(options: CallOptions): Promise<Bytes> {
    const { config, upstream } = this.#exchange;
    const receipt = await fingerprintOf(this.#exchange, this.#body);
    await config.store?.ensureCreated();
    const op: TxnOp = { kind: "txn", compares: [], success: [], failure: [], receipt };
    const sent: SendOptions = { ...options, identity: await this.#identity("claim", CLAIM_FLOOR) };
    const { results } = await upstream.call({ method: "txn", op, serializable: false }, sent);
    const first = receiptIn(results);
    assert(first !== undefined, "only claims use a claim's client id");
    if (!equalBytes(first, receipt)) throw new KeyReusedError();
    return receipt;
  }

  #nextIdentity(): Promise<WriteIdentity> {
    const { lanes } = this.#exchange.config;
    assert(this.#fingerprint !== undefined, "a write follows the claim");
    // The edge's current floor keeps its own retries safe, even if the row is evicted between them.
    const lane = lanes.begin();
    assert(lane !== undefined, "the claim's response has reported a floor");
    lanes.end(lane);
    this.#writesSent += 1;
    return this.#identity(`${hexOf(this.#fingerprint)}/${this.#writesSent}`, lane.floor);
  }

  async #identity(row: string, floor: number): Promise<WriteIdentity> {
    const grant = this.#exchange.upstream.gate.validGrant();
    const client = await digest(utf8(JSON.stringify([grant.caller, this.#key, row])));
    const identity = { client, sequence: 1, floor };
    return grant.admin ? identity : scopedIdentity(grant, identity);
  }
}

/** Whether another client has just granted the lease id that the member chose for a TTL. */
function isTtlLeaseTaken({ method }: LinkRequest, error: unknown): boolean {
  return method !== "leaseGrant" && error instanceof RpcError && error.code === "leaseExist";
}

/** Hashes what decides a request's effect. Changing this refuses the retries that span a deployment. */
function fingerprintOf({ request, params }: Exchange, body: unknown): Promise<Bytes> {
  const query = params.sorted.filter(([name]) => name !== "timeout");
  const head = JSON.stringify([
    request.method,
    routedPath(request),
    query.map(([name, value]) => [name, hexOf(value)]),
    request.headers.get("if-match"),
    request.headers.get("if-none-match"),
  ]);
  const bytes = body instanceof Uint8Array ? body : utf8(JSON.stringify(body));
  return digest(concatBytes(utf8(head), bytes));
}

async function digest(bytes: Bytes): Promise<Bytes> {
  const hash = await crypto.subtle.digest("SHA-256", new Uint8Array(bytes));
  return new Uint8Array(hash).slice(0, clientIdBytes);
}
