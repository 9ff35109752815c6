/** A Worker whose function alternates its own timers and work, as an app or its libraries may. */
import {
  confirmHeld,
  defineFunction,
  defineFunctions,
  Mutex,
} from "../../../shared/sdk/client/index.ts";
import { createApp, openStore, withFunctions } from "../../../worker/edge.ts";

export { LeaseHub, Replica } from "../../../worker/edge.ts";

/** A library may keep the timer function from the time of its import. */
const keptSetTimeout = setTimeout;

const WAITS = [
  (done: () => void) => setTimeout(done, 0),
  (done: () => void) => keptSetTimeout(done, 1),
  (done: () => void) => {
    const timer = setInterval(() => {
      clearInterval(timer);
      done();
    }, 1);
  },
];

const functions = defineFunctions({
  crunch: defineFunction({
    timeoutMilliseconds: 60_000,
    async run(tx, steps: number) {
      await tx.get("crunched");
      let sum = 0;
      for (let step = 0; step < steps; step += 1) {
        await new Promise<void>((done) => WAITS[step % WAITS.length]?.(done));
        for (let term = 0; term < 100_000; term += 1) sum += Math.sqrt(term);
      }
      tx.put("crunched", String(sum), { ttl: 60 });
    },
  }),
  race: defineFunction({
    timeoutMilliseconds: 60_000,
    async run(tx, steps: number) {
      let sum = 0;
      for (let step = 0; step < steps; step += 1) {
        await Promise.race([tx.get(`step/${step}`), new Promise((done) => setTimeout(done, 1))]);
        // The voter trusts a run's first reads.
        if (step < 16) continue;
        for (let term = 0; term < 2_000_000; term += 1) sum += Math.sqrt(term);
      }
      tx.put("crunched", String(sum), { ttl: 60 });
    },
  }),
});

export class PeerObject extends withFunctions(functions) {}

/** Reports how far a request's clock advances while it holds a lock and computes. */
function compute(env: Parameters<typeof openStore>[0]): Promise<Response> {
  return new Mutex(openStore(env), "computing").run(async (lock) => {
    const began = Date.now();
    for (let step = 0; step < 50; step += 1) await new Promise((done) => setTimeout(done, 0));
    const duringWork = Date.now() - began;
    await confirmHeld(lock);
    return Response.json({ duringWork, hasCaughtUp: Date.now() > began });
  });
}

const app = createApp({ functions });

export default {
  fetch(request: Request, env: Parameters<typeof openStore>[0], context: ExecutionContext) {
    return request.url.endsWith("/compute") ? compute(env) : app.fetch(request, env, context);
  },
};
