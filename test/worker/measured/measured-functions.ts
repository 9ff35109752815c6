/**
 * A Worker that runs `greedy` as an edge does, against a member in the same object. Wherever a run
 * holds the most memory, it collects its garbage and has the test read the heap's size.
 */
import { DurableObject } from "cloudflare:workers";
import { textOf, utf8 } from "../../../shared/base/bytes.ts";
import type { RunPort } from "../../../shared/functions/call.ts";
import { Scheduler } from "../../../shared/functions/scheduler.ts";
import { RUNTIME_TIMERS } from "../../../shared/functions/timers.ts";
import type { FunctionDefinition } from "../../../shared/sdk/client/functions/definitions.ts";
import { decodeOutcome } from "../../../shared/sdk/client/functions/outcome.ts";
import { defineFunctions } from "../../../shared/sdk/client/index.ts";
import type { FunctionTx, Store } from "../../../shared/sdk/client/index.ts";
import { startTestCluster } from "../../../shared/sdk/testing/index.ts";
import type { LinkResponse } from "../../../shared/wire/link.ts";
import { fillGreedy, greedy } from "../../support/greedy-functions.ts";

declare const gc: () => void;

interface Bindings {
  readonly PEER: DurableObjectNamespace;
  /** The test, which takes a sample at each request. It responds "again" to have one repeated. */
  readonly SAMPLE: Fetcher;
}

type Definition = FunctionDefinition<never, unknown>;

/** Returns `greedy`, whose runs call `began` and await `ended`. */
function observed(began: (tx: FunctionTx) => void, ended: () => Promise<void>) {
  const wrap = (definition: Definition): Definition => ({
    ...definition,
    async run(tx, ...args) {
      began(tx);
      const result = await definition.run(tx, ...args);
      await ended();
      return result;
    },
  });
  const all = Object.entries(greedy.definitions) as [string, Definition][];
  return defineFunctions(Object.fromEntries(all.map(([name, each]) => [name, wrap(each)])));
}

export class PeerObject extends DurableObject<Bindings> {
  readonly #store = this.#start();
  /** No read leaves or returns during a sample, so that no garbage is counted. */
  #sampling: Promise<void> = Promise.resolve();

  async #start(): Promise<Store<string>> {
    const store = (await startTestCluster({ members: 1 })).connect({ timeoutMilliseconds: 60_000 });
    await fillGreedy(store, { tinyKeys: 30_000 });
    return store;
  }

  #sample(): Promise<void> {
    this.#sampling = this.#sampling.then(async () => {
      let verdict: string;
      do {
        await scheduler.wait(1);
        gc();
        // The first collection only schedules the release of array buffers.
        gc();
        verdict = await (await this.env.SAMPLE.fetch("http://test/")).text();
      } while (verdict === "again");
    });
    return this.#sampling;
  }

  /** Takes calls as `[name, arguments as JSON]`, makes them at once, and returns their results or errors. */
  override async fetch(request: Request): Promise<Response> {
    const { client } = (await this.#store).scope;
    const texts = await request.json<[string, string][]>();
    const calls = texts.splice(0).map(([name, args]) => ({ name, args: utf8(args) }));
    // A sample takes long, so a crowd gets one at only every fifth occasion.
    const stride = calls.length > 10 ? 5 : 1;
    let occasions = 0;
    const sample = async (): Promise<void> => {
      occasions += 1;
      if (occasions % stride === 0) await this.#sample();
    };
    /** A lone call's transaction and error, which keep its memory alive even if it fails. */
    const kept: unknown[] = [];
    const keep = (value: unknown): void => {
      if (calls.length === 1) kept.push(value);
    };
    let hasRead = false;
    const port: RunPort = {
      timeoutMilliseconds: 60_000,
      call: async (inner) => {
        const receipt = inner.method === "txn" ? inner.op.receipt : undefined;
        if (receipt !== undefined) {
          await sample();
          // A commit would change the member's memory, which is not the run's.
          throw new Error(`committed ${textOf(receipt)}`);
        }
        const isFirst = !hasRead;
        hasRead = true;
        await (isFirst ? this.#sample() : this.#sampling);
        const response = await client.call(inner);
        await this.#sampling;
        return response as LinkResponse;
      },
    };
    const runs = new Scheduler();
    const host = { scheduler: runs, timers: RUNTIME_TIMERS };
    const onError = (_summary: string, error: unknown): void => keep(error);
    const runner = observed(keep, sample).serve({ ...host, onError });
    await this.#sample();
    const pending = calls.map((call) =>
      runner
        .run({ method: "run", ...call }, port)
        .then(({ outcome }) => decodeOutcome(outcome))
        .catch((error: Error) => error.message),
    );
    const outcomes = await Promise.all(pending);
    await this.#sample();
    kept.length = 0;
    return Response.json({ outcomes, left: runs.reservedBytes });
  }
}

export default {
  fetch: (request: Request, { PEER }: Bindings) => PEER.getByName("runs").fetch(request),
};
