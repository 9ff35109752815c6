/** A request of the Worker under the rule `stopSeed`. It is stopped within one of its events, unless it ends first. */
import { Prng } from "../../../shared/base/prng.ts";
import { Invocation } from "./invocation.ts";
import { STOPPED } from "./rules.ts";
import { noteEnforced } from "./state.ts";

/** Most requests have fewer events, and most events fewer microtasks. */
const EVENTS_MAX = 4;
const MICROTASKS_MAX = 80;

let requests = 0;

export class StoppedRequest extends Invocation {
  readonly #context: ExecutionContext;
  readonly #microtasks: number;
  #eventsLeft: number;
  #hasResponded = false;

  constructor(context: ExecutionContext, seed: number) {
    super();
    requests += 1;
    const prng = new Prng(seed + requests);
    this.#context = context;
    this.#eventsLeft = prng.below(EVENTS_MAX);
    this.#microtasks = prng.below(1 + prng.below(MICROTASKS_MAX));
  }

  async respond(handler: () => Response | Promise<Response>): Promise<Response> {
    this.enter();
    const response = await this.run(handler);
    this.#hasResponded = true;
    return response;
  }

  override enter(): void {
    super.enter();
    if (this.#eventsLeft === 0) void this.#stopSoon();
    this.#eventsLeft -= 1;
  }

  async #stopSoon(): Promise<void> {
    for (let passed = 0; passed < this.#microtasks; passed += 1) await Promise.resolve();
    if (this.#hasResponded) return;
    noteEnforced("stopSeed");
    this.#context.abort(new Error(STOPPED));
  }
}
