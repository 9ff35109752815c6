/** worker/kv/listing: a listing's later pages, which need its revision but no leader. */
import { expect, test } from "vitest";
import { rpcError } from "../../../../../shared/api/errors.ts";
import { utf8 } from "../../../../../shared/base/bytes.ts";
import { EVERYTHING } from "../../../../../worker/auth/grant.ts";
import { Params } from "../../../../../worker/http/params.ts";
import { readLevelOf } from "../../../../../worker/http/read-level.ts";
import { listKeys, streamKeys, PAGE_KEYS } from "../../../../../worker/api/kv/listing.ts";
import { Upstream, storeOver } from "../../../../../worker/upstream/upstream.ts";
import { Endpoint, memoryPlatform } from "../../../../support/peers/memory-link.ts";
import { MemoryServices } from "../../../../support/peers/memory-services.ts";
import { configOver } from "../../../../support/peers/edge-config.ts";

test("without a leader a serializable listing is complete, as a stream and by cursors", async () => {
  const services = new MemoryServices();
  const config = configOver(
    "http://peer",
    memoryPlatform({ "http://peer": new Endpoint(services) }),
  );
  const store = storeOver(new Upstream(config, EVERYTHING));
  const count = PAGE_KEYS + 1;
  const keys = Array.from({ length: count }, (_, n) => utf8(`many/${n}`));
  await Promise.all(keys.map((key) => store.put(key, key)));
  services.fault = {
    before: (_method, { requireLeader }) => {
      if (requireLeader) throw rpcError("noLeader");
    },
  };
  const ask = (query: string) => {
    const url = `http://localhost/kv?consistency=serializable${query}`;
    const params = new Params(url, ["consistency", "serializable", "maxAge", "session", "cursor"]);
    return { params, level: readLevelOf(params, new Request(url)) };
  };
  const range = { prefix: utf8("many/") };
  const lines = (await (await streamKeys(store, range, ask(""))).text()).trim().split("\n");
  expect(JSON.parse(lines.at(-1) ?? "")).toEqual({ complete: true, count });
  const page = (await (await listKeys(store, range, ask(""))).json()) as { cursor: string };
  const rest = await (await listKeys(store, range, ask(`&cursor=${page.cursor}`))).json();
  expect(rest).toMatchObject({ count: 1, more: false });
});
