/** The edge's calls of three voters that have asked for relays. */
import { expect, test } from "vitest";
import { exchangeLink } from "../../../../../shared/peer/link/link-exchange.ts";
import { joinBatches } from "../../../../../shared/wire/link-codec.ts";
import { openStore } from "../../../../../worker/api/binding/open-store.ts";
import { createApp } from "../../../../../worker/app.ts";
import { signToken } from "../../../../../worker/auth/sign-token.ts";
import {
  RPC_DECLINED,
  packOutcomes,
  unpackCalls,
} from "../../../../../worker/cluster/call-group.ts";
import type {
  CallGroup,
  GroupedCall,
  CallOutcome,
} from "../../../../../worker/cluster/call-group.ts";
import { packResponse } from "../../../../../worker/cluster/http-call.ts";
import { makeKey } from "../../../../support/clients/tokens.ts";
import { MemoryServices } from "../../../../support/peers/memory-services.ts";

const TOP = "relay:quorate/0:0.0";

/** The relay has the given outcomes first, and throws those that are errors. */
async function start(faults: (CallOutcome | Error | "none")[], variables = {}) {
  const services = new MemoryServices();
  const link = { clusterId: 1n, memberId: 2n, accepts: () => true, defer: setImmediate };
  const serve = async (batch: Uint8Array) =>
    joinBatches(await exchangeLink(services, batch, link).response);
  const [called, tenants] = [[] as string[], [] as number[]];
  const getByName = (name: string) => ({
    fetch: async () => {
      called.push(`POST ${name}`);
      return Response.json({});
    },
    link: async (batch: Uint8Array) => {
      called.push(name);
      return [await serve(batch), undefined, 1];
    },
    linkGroup: async (group: CallGroup) => {
      called.push(name);
      const [{ batch, tenant, http }] = unpackCalls(group.calls) as [GroupedCall];
      tenants.push(tenant);
      const reply = () => (http === undefined ? serve(batch) : packResponse(Response.json({})));
      const fault = faults.shift() ?? "none";
      const outcome = fault === "none" ? await reply() : fault;
      if (outcome instanceof Error) throw outcome;
      return { outcomes: packOutcomes([[0, outcome]]), width: 1 };
    },
  });
  const env = { PEER: { getByName }, QUORATE_VOTERS: "3", ...variables };
  const store = openStore(env);
  await store.get("the first call");
  called.length = 0;
  return { env, store, called, tenants };
}

const failure = (at: "voter" | "relay" | "queue"): CallOutcome => ({
  at,
  message: "",
  isOverloaded: false,
});

test.each<[string, CallOutcome | Error, string]>([
  ["its own failure", new Error("Network connection lost."), TOP],
  ["its parent's failure", failure("relay"), TOP],
  ["its full queue", failure("queue"), TOP],
  ["the voter's failure", failure("voter"), "quorate/1"],
])("after a relay reports %s, a write is sent again the right way", async (_, fault, next) => {
  const { store, called } = await start([fault]);
  await store.put("key", "value");
  expect(called).toEqual([TOP, next]);
});

const OLD = new TypeError('The RPC receiver does not implement the method "linkGroup".');

test.each<[string, CallOutcome | Error, string | undefined, string[]]>([
  ["a relay's own failure", new Error("Network connection lost."), "unknown", []],
  ["its parent's failure", failure("relay"), "unknown", []],
  ["the voter's failure", failure("voter"), "unknown", []],
  ["a full queue", failure("queue"), "none", []],
  ["a relay of an earlier release", OLD, undefined, [TOP]],
  ["a voter that declines, as one of dba6851 does", RPC_DECLINED, undefined, ["POST quorate/0"]],
])(
  "after %s, a gateway's write is sent again only if it can't have run",
  async (_, fault, outcome, next) => {
    // The first call is the probe.
    const { env, called } = await start(["none", fault]);
    const init = { method: "POST", body: '{"key":"YQ=="}' };
    const response = await createApp().fetch(new Request("http://localhost/v3/kv/put", init), env);
    expect(((await response.json()) as { outcome?: string }).outcome).toBe(outcome);
    expect(called).toEqual([TOP, TOP, ...next]);
  },
);

test.each([
  ["/kv/key", {}],
  ["/v3/kv/range", { method: "POST", body: '{"key":"a2V5"}' }],
])("each tenant's reads of %s carry a tag of their own", async (path, init) => {
  const keys = JSON.stringify((await makeKey("HS256", "own")).jwk);
  const { env, tenants } = await start([], { QUORATE_JWT_KEYS: keys });
  for (const subject of ["ada", "grace", "ada"]) {
    const headers = { authorization: `Bearer ${await signToken(env, { subject, read: ["key"] })}` };
    await createApp().fetch(new Request(`http://localhost${path}`, { ...init, headers }), env);
  }
  expect([new Set(tenants).size, tenants[0]]).toEqual([2, tenants[2]]);
  expect(tenants).not.toContain(0);
});
