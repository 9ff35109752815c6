/**
 * The caller's side of a binding to `KVEntrypoint`. Cloudflare allows a request 32 calls on service
 * bindings, so calls that start together share one.
 */
import type { Bytes } from "../../../shared/base/bytes.ts";
import { messageOf } from "../../../shared/base/message-of.ts";
import { shortened } from "../../../shared/base/shortened.ts";
import { RequestBatcher } from "../../../shared/transport/request-batcher.ts";
import { withLocalAdvice } from "../../../shared/transport/unreachable.ts";
import { CONTENT_TYPE, encodeChunks, encodeMessage, framesOf } from "./binding-protocol.ts";
import { readChunks, readMessage, resultOf } from "./binding-protocol.ts";
import type { Call, Frames, BindingOutcome } from "./binding-protocol.ts";
import { KvFailure } from "./kv-storage.ts";
import type { KeyPage, KvBody, KvStorage, LargeValue, PageQuery } from "./kv-storage.ts";
import type { Stored, Wanted, Write } from "./kv-storage.ts";
import { streamOf } from "./streams.ts";

/** Keys of one batch. The store's Worker may need a few of its 1000 subrequests for each. */
const BATCH_KEYS_MAX = 200;
/** Bytes of a batch's values, which both Workers hold several times. */
const BATCH_BYTES_MAX = 4 * 1024 * 1024;

/** What the wrapper needs of a service binding. */
export interface KvService {
  fetch(url: string, init: RequestInit): Promise<Response>;
}

interface WaitingCall {
  readonly call: Call;
  resolve(outcome: BindingOutcome): void;
  reject(error: unknown): void;
}

/** All wrappers of one binding share its batches. */
const batchers = new WeakMap<KvService, RequestBatcher<WaitingCall>>();

export class BindingStorage implements KvStorage {
  readonly #service: KvService;
  readonly #batcher: RequestBatcher<WaitingCall>;

  constructor(service: KvService) {
    this.#service = service;
    const sizeMax = { count: BATCH_KEYS_MAX, bytes: BATCH_BYTES_MAX };
    this.#batcher =
      batchers.get(service) ?? new RequestBatcher(sizeMax, (calls) => this.#send(calls));
    batchers.set(service, this.#batcher);
  }

  async read(keys: readonly string[], wanted: Wanted): Promise<readonly Stored[]> {
    return (await this.#call(["read", keys, wanted], { keys: keys.length })) as Stored[];
  }

  async *chunks(key: string, value: LargeValue): AsyncGenerator<Bytes> {
    yield* readChunks(await this.#post("chunks", encodeMessage([key, value])));
  }

  async put(key: string, body: KvBody, write: Write): Promise<boolean> {
    if (body instanceof Uint8Array) {
      return (await this.#call(["put", key, body, write], { bytes: body.length })) as boolean;
    }
    const outcome = await this.#ask("put", streamOf(encodeChunks(body, [key, write])));
    return resultOf(outcome as BindingOutcome) as boolean;
  }

  async delete(key: string, write: Pick<Write, "role">): Promise<void> {
    await this.#call(["delete", key, write]);
  }

  async list(query: PageQuery): Promise<KeyPage> {
    return (await this.#call(["list", query])) as KeyPage;
  }

  async finishMove(): Promise<void> {
    await this.#call(["finishMove"]);
  }

  async #call(call: Call, { keys = 1, bytes = 0 } = {}): Promise<unknown> {
    const outcome = await new Promise<BindingOutcome>((resolve, reject) => {
      this.#batcher.add({ call, resolve, reject }, { count: keys, bytes });
    });
    return resultOf(outcome);
  }

  async #send(waiting: readonly WaitingCall[]): Promise<void> {
    const calls = waiting.map(({ call }) => call);
    const outcomes = (await this.#ask("calls", encodeMessage(calls))) as BindingOutcome[];
    for (const [position, each] of waiting.entries())
      each.resolve(outcomes[position] as BindingOutcome);
  }

  /** Reads the response to its end, so that it holds none of the Worker's six connections. */
  async #ask(path: string, body: Bytes | ReadableStream): Promise<unknown> {
    const frames = await this.#post(path, body);
    const message = await readMessage(frames);
    await frames.next();
    return message;
  }

  async #post(path: string, body: Bytes | ReadableStream): Promise<Frames> {
    const init = { method: "POST", headers: { "content-type": CONTENT_TYPE }, body };
    const advice = 'Bind a Worker of Quorate 0.2.0 or later, with entrypoint = "KVEntrypoint".';
    let response: Response;
    try {
      response = await this.#service.fetch(`https://kv.invalid/${path}`, init);
    } catch (cause) {
      const text = messageOf(cause);
      // A `KVEntrypoint` of an earlier release has no `fetch`.
      const hint = text.includes("fetch()") ? ` ${advice}` : "";
      throw new KvFailure(503, `The service binding failed: ${text}${hint}`, { cause });
    }
    if (response.headers.get("content-type") === CONTENT_TYPE) return framesOf(response.body);
    if (response.status === 503) {
      // The binding may well be right: wrangler responds so while the store's Worker isn't running.
      const reason = shortened((await response.text()).trim());
      throw new KvFailure(502, withLocalAdvice(`The store's Worker is unavailable: ${reason}`));
    }
    await response.body?.cancel();
    throw new KvFailure(502, `The service responded with status ${response.status}. ${advice}`);
  }
}
