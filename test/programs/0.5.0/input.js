/** Input that changes a call's meaning is honored or refused, and harmless input keeps working. */
import { connect } from "quorate/client";
import { serveProxy } from "quorate/proxy/node";
import { Wrong, runCommand, show, startMember } from "./kit.js";

const member = await startMember();
const proxy = await serveProxy({ QUORATE_PEERS: member.url }, { port: 0 });
const store = connect({ endpoints: member.url });

async function send(line, body, headers) {
  const [method, path] = line.split(" ");
  const response = await fetch(`http://127.0.0.1:${proxy.port}${path}`, { method, body, headers });
  await response.arrayBuffer();
  return response.status;
}

/** A case in which the key `n` starts at 100. `headersOf` gets its ETag. */
function showWrite(title, expected, line, body, headersOf = () => ({})) {
  return show(title, async () => {
    const { revision } = await store.put("n", "100");
    const status = await send(line, body, headersOf(`"${revision}"`));
    const result = `${status} ${(await store.get("n"))?.value}`;
    if (result !== expected) throw new Wrong(result);
    return result;
  });
}

const ADD = "POST /increment?key=n";
const TXN = '{"do":[{"put":{"key":"n","value":"0"}}]}';
const stale = () => ({ "if-match": '"1"' });

await showWrite("an amount in JSON", "200 70", ADD, '{"by":-30}');
await showWrite("an amount in a form", "200 70", ADD, "by=-30");
await showWrite("an amount alone", "200 70", ADD, "-30");
await showWrite("an amount by another name", "400 100", ADD, '{"delta":-30}');
await showWrite("two amounts", "400 100", `${ADD}&by=2`, '{"by":3}');
await showWrite("one amount twice", "200 102", `${ADD}&by=2`, '{"by":2}');
await showWrite("a comment", "200 101", ADD, '{"reason":"a visit"}');
await showWrite("a stale increment", "412 100", ADD, undefined, stale);
await showWrite("a current increment", "200 101", ADD, undefined, (tag) => ({ "if-match": tag }));
await showWrite("a stale transaction", "400 100", "POST /txn", TXN, stale);
await showWrite("a range's end in the body", "200 100", "DELETE /kv?from=a", '{"to":"b"}');
await showWrite("a delete with its record", "200 undefined", "DELETE /kv/n", '{"to":"ada"}');

await show("a get with countOnly", async () => {
  await store.put("n", "1");
  const entry = await store.get("n", { countOnly: true });
  if (entry === undefined) throw new Wrong("the key is reported as missing");
  return entry.key;
});

await show("a pasted lease ID", async () => {
  const id = 0x694d77aa9e38260fn;
  await send("POST /lease", JSON.stringify({ ttl: 600, id: `${id}` }));
  const status = await send(`GET /lease/${id.toString(16)}`);
  const [code] = await runCommand(`lease revoke ${id} --endpoints=${member.url}`);
  if (status !== 200 || code !== 0) throw new Wrong("a lease's ID is taken for none");
  return send(`GET /lease/${id}`);
});

store.close();
await proxy.stop();
await member.stop();
