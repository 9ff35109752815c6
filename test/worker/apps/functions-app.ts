/** A Worker with the bank's functions and a schedule. The routes below `/own/` use `openStore`. */
import {
  LiveFunction,
  defineFunctions,
  defineJob,
  defineSchedule,
  functionsOf,
} from "../../../shared/sdk/client/index.ts";
import type { Job, JobContext } from "../../../shared/sdk/client/index.ts";
import { createApp, openStore, withFunctions } from "../../../worker/edge.ts";
import type { StoreEnv } from "../../../worker/edge.ts";
import type { EdgeEnv } from "../../../worker/upstream/bindings.ts";
import { bank } from "../../support/bank-functions.ts";
import { club } from "../../support/club-functions.ts";
import { cardFunctions } from "../../support/card-functions.ts";
import { reports } from "../../support/report-functions.ts";
import { scores } from "../../support/scores.ts";
import type { Score } from "../../support/scores.ts";

export { LeaseHub, Replica } from "../../../worker/edge.ts";

const YEAR = 365 * 86_400_000;

const functions = defineFunctions({
  ...bank.definitions,
  ...club.definitions,
  ...cardFunctions.definitions,
  ...reports.definitions,
  score: (tx, id: string, score: Score) => scores.in(tx).put(id, score),
  // It records its runs in the default store, so a test sees them without a request to their own.
  turns: defineJob({
    run: ({ value }: Job<string>, { env, storeName }: JobContext<StoreEnv>) =>
      openStore(env).increment(`turns/${storeName}/${value}`),
  }),
  yearly: defineSchedule({
    times: { nextRun: (after) => new Date((Math.floor(after.getTime() / YEAR) + 1) * YEAR) },
    run: (_tick, { store }) => store.increment("years"),
  }),
});

export class PeerObject extends withFunctions(functions) {}

const edge = createApp({ functions });

/** Follows a club while it adds itself and a note, and returns what it has seen. */
async function followClub(env: StoreEnv, name: string | undefined): Promise<unknown[]> {
  const store = openStore(env, { functions, store: name });
  const { clubNotes } = functionsOf<typeof functions>(store);
  const keys = ["own/members/staff", "own/notes/1"];
  const seen: unknown[] = [];
  for await (const { value, error } of new LiveFunction(clubNotes, "own")) {
    seen.push(value ?? error?.message);
    const key = keys.shift();
    if (key === undefined) break;
    await store.put(key, "hello");
  }
  return seen;
}

export default {
  async fetch(request: Request, env: EdgeEnv & StoreEnv): Promise<Response> {
    const { pathname, searchParams } = new URL(request.url);
    if (pathname === "/own/live") {
      return Response.json(await followClub(env, searchParams.get("store") ?? undefined));
    }
    if (pathname === "/own/labeled") {
      return Response.json(await openStore(env, { label: "checkout" }).increment("checkouts"));
    }
    if (pathname !== "/own/transfer") return edge.fetch(request, env);
    const args = await request.json<[string, string, number]>();
    const api = functionsOf<typeof functions>(openStore(env, { functions }));
    return Response.json(await api.transfer(...args));
  },
};
