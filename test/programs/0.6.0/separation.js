/** A server keeps its visitors, its tenants and its clusters apart. */
import { AsyncLocalStorage } from "node:async_hooks";
import { connect } from "quorate/client";
import { startQuorate } from "quorate/node";
import { Wrong, show, until } from "./kit.js";

const ports = process.env.PROGRAM_PORTS.split(",");
const [stray, ours] = ports.map((port) => `http://127.0.0.1:${port}`);

/** Starts a cluster of one member, whose key "name" has its name. */
async function start(name, url) {
  const peerUrl = `unix://${name}:0`;
  const flags = [
    `--data-dir=${name}`,
    `--listen-client-urls=${url}`,
    // Our member advertises both URLs, so that it accounts for the whole list as a larger cluster would.
    `--advertise-client-urls=${url === ours ? [stray, ours].join() : url}`,
    `--listen-peer-urls=${peerUrl}`,
    `--initial-advertise-peer-urls=${peerUrl}`,
    `--initial-cluster=default=${peerUrl}`,
  ];
  const member = await startQuorate(flags, { log: () => undefined });
  await connect({ endpoints: url, transport: "post" }).put("name", name);
  return member;
}

const nameAt = async (store, options) => (await store.get("name", options)).value;
const strayMember = await start("stray", stray);
const early = connect({ endpoints: [stray, ours] });
await nameAt(early);
const ourMember = await start("ours", ours);

const tenant = new AsyncLocalStorage();
const fetcher = { fetch: (_, init) => fetch(`${tenant.getStore()}/link`, init) };
const client = () => connect({ fetcher, token: "app", transport: "post" });

async function asBothTenants(read) {
  const names = await Promise.all([stray, ours].map((url) => tenant.run(url, read)));
  if (names[0] === names[1]) throw new Wrong("a tenant has got the other's value");
  return names;
}

await show("two tenants call together", () => {
  const store = client();
  return asBothTenants(() => nameAt(store));
});

await show("two tenants read a cached key", async () => {
  const read = () => nameAt(client(), { consistency: { maxAgeMilliseconds: 600_000 } });
  await tenant.run(ours, read);
  return asBothTenants(read);
});

await show("a socket after the right member returns", () =>
  until(async () => (await nameAt(early)) === "ours", 500).catch(() => {
    throw new Wrong("the socket stays with the stray member");
  }),
);
early.close();

await show("an outage beside an outvoted member", async () => {
  const store = connect({ endpoints: [stray, ours], transport: "post" });
  const before = await nameAt(store);
  await ourMember.stop();
  const during = await nameAt(store).catch(() => "fails");
  if (during === "stray") throw new Wrong("the stray member serves the call");
  return [before, during];
});
await strayMember.stop();
