/**
 * The keys that an identity provider publishes at `QUORATE_JWKS_URL`. **A token whose key is here
 * never waits for the provider**: old keys are refreshed in the background. Only a token that no key
 * verifies waits for a fetch. Whatever callers send, at most one fetch starts in a second.
 *
 * `jose`'s own remote key set isn't used: it drops its keys while the provider is down, and then
 * fetches for every request.
 */
import { RpcError } from "../../shared/api/errors.ts";
import { pollWhile } from "../../shared/base/time/poll.ts";
import { textOf } from "../../shared/base/bytes.ts";
import { LIMITS } from "../../shared/base/limits.ts";
import { messageOf } from "../../shared/base/message-of.ts";
import { errorJson, logJson } from "../../shared/base/log-json.ts";
import { within } from "../../shared/base/time/timers.ts";
import { readBody } from "../http/body.ts";
import { importKeys } from "./jwt-keys.ts";
import type { VerifyingKey } from "./jwt-keys.ts";

/** How long keys outlast an outage of the provider, which by then has issued no token for as long. */
const STALE_MILLISECONDS_MAX = 3_600_000;
const TIMEOUT_MILLISECONDS = 5000;
/** How long a fetch's result counts as the provider's current state. */
const COOLDOWN_MILLISECONDS = 5000;
/** A fetch that takes longer may have been stopped with its request, so a waiter starts another. */
const HEDGE_MILLISECONDS = 1000;
const TIMED_OUT = "it timed out";
const POLL = { intervalMilliseconds: 20 };
/** Providers publish a few keys of about 2 KiB each. */
const BYTES_MAX = 256 * 1024;

/** How one app gets the keys. */
export interface KeySource {
  /** Replaces the global `fetch`. */
  readonly fetchKeys?: ((request: Request) => Response | Promise<Response>) | undefined;
  /** Keeps a fetch running after its request has ended, where the runtime would cancel it. */
  readonly waitUntil?: ((work: Promise<void>) => void) | undefined;
}

/**
 * Each time is the start of a fetch, and `#published.at <= #finished.at <= #startedAt`. No field
 * holds a promise: in a Worker, one request's may never settle for another.
 */
export class RemoteKeys {
  /** Rises when the provider has changed its keys. */
  version = 0;
  readonly #url: string;
  #published: { at: number; text?: string; keys: readonly VerifyingKey[] } = {
    at: -Infinity,
    keys: [],
  };
  #finished: { at: number; failure?: string | undefined } = { at: -Infinity };
  #startedAt = -Infinity;

  constructor(url: string) {
    this.#url = url;
  }

  /**
   * Yields the keys to try: the cached ones, and then the provider's current ones. Throws
   * `unavailable` if the provider can't be asked, since it may have the right key.
   */
  async *candidates(now: number, source: KeySource): AsyncGenerator<VerifyingKey, void, void> {
    const isOld = now - this.#published.at >= LIMITS.jwtRecheckMilliseconds;
    if (isOld && now - this.#startedAt >= COOLDOWN_MILLISECONDS) this.#start(now, source);
    const cached = this.#usableKeys(now);
    yield* cached;
    const failure = await this.#awaitFetch(now, source);
    const current = this.#usableKeys(now);
    if (current !== cached) yield* current;
    if (failure === undefined) return;
    throw new RpcError("unavailable", `the keys at QUORATE_JWKS_URL can't be read: ${failure}`, {
      code: "tokenUnavailable",
    });
  }

  #usableKeys(now: number): readonly VerifyingKey[] {
    return now - this.#published.at < STALE_MILLISECONDS_MAX ? this.#published.keys : [];
  }

  /** Waits for the end of a recent fetch, and returns why it failed, if it did. */
  async #awaitFetch(now: number, source: KeySource): Promise<string | undefined> {
    const waited = await pollWhile((passed) => {
      const hasFinished = now - this.#finished.at < COOLDOWN_MILLISECONDS;
      if (hasFinished || passed >= TIMEOUT_MILLISECONDS) return false;
      const time = now + passed;
      if (time - this.#startedAt >= HEDGE_MILLISECONDS) this.#start(time, source);
      return true;
    }, POLL);
    return waited < TIMEOUT_MILLISECONDS ? this.#finished.failure : TIMED_OUT;
  }

  #start(at: number, source: KeySource): void {
    this.#startedAt = at;
    const refreshing = this.#refresh(at, source);
    source.waitUntil?.(refreshing);
  }

  /** Never rejects. Fetches may end in any order, and the one that started last counts. */
  async #refresh(at: number, source: KeySource): Promise<void> {
    let failure: string | undefined;
    try {
      // An app's `fetchKeys` may ignore the request's signal.
      const bounds = { milliseconds: TIMEOUT_MILLISECONDS };
      const text = await within(this.#fetch(source), bounds, () => new Error(TIMED_OUT));
      const keys = await importKeys(text, { isPublished: true });
      if (at < this.#published.at) return;
      if (text !== (this.#published.text ?? text)) this.version += 1;
      this.#published = { at, text, keys };
    } catch (error) {
      failure = messageOf(error);
      console.warn(logJson({ level: "warn", message: `QUORATE_JWKS_URL: ${failure}` }));
    }
    if (at > this.#finished.at) this.#finished = { at, failure };
  }

  async #fetch({ fetchKeys }: KeySource): Promise<string> {
    const init = {
      headers: { accept: "application/json, application/jwk-set+json" },
      // A redirect could lead to plain HTTP.
      redirect: "manual",
      signal: AbortSignal.timeout(TIMEOUT_MILLISECONDS),
    } as const;
    const response = await (fetchKeys === undefined
      ? fetch(this.#url, init)
      : askApp(fetchKeys, new Request(this.#url, init)));
    if (response.status !== 200) {
      await response.body?.cancel();
      throw new Error(`it responded with ${response.status} in place of 200 and a JWK set`);
    }
    return textOf(await readBody(response, BYTES_MAX));
  }
}

/** Callers are told why a fetch failed, so the app's own error goes only to the log. */
async function askApp(
  fetchKeys: NonNullable<KeySource["fetchKeys"]>,
  request: Request,
): Promise<Response> {
  try {
    return await fetchKeys(request);
  } catch (cause) {
    console.error(errorJson("error", "the hook fetchKeys failed", cause));
    throw new Error("the app's hook fetchKeys failed: see the edge's log", { cause });
  }
}
