/** The store behind other projects' interfaces. */
import { OpenFeature } from "@openfeature/server-sdk";
import { secondaryStorage } from "quorate/better-auth";
import { rateLimits } from "quorate/hono-rate-limiter";
import { QuorateProvider } from "quorate/openfeature";
import { startTestCluster } from "quorate/testing";
import quorate from "quorate/unstorage";
import { createStorage } from "unstorage";
import { show } from "./kit.js";

const cluster = await startTestCluster();
const store = cluster.connect();
await show("unstorage", async () => {
  const storage = createStorage({ driver: quorate({ store, base: "app" }) });
  await storage.setItem("cart:ada", { items: 2 });
  const before = [
    await storage.getKeys(),
    await storage.getItem("cart:ada"),
    await store.get("app:cart:ada"),
  ];
  await storage.clear();
  return [before, await storage.getKeys()];
});
await show("Better Auth", async () => {
  const storage = secondaryStorage(store);
  await storage.set("session", "ada", 60);
  return [
    await storage.get("session"),
    await storage.delete("session"),
    await storage.get("session"),
  ];
});
await show("OpenFeature", async () => {
  await store.put("flags/new", "true");
  await OpenFeature.setProviderAndWait(new QuorateProvider(store));
  const flags = OpenFeature.getClient();
  const values = [
    await flags.getBooleanValue("new", false),
    (await flags.getStringDetails("new", "")).errorCode,
  ];
  await OpenFeature.close();
  return values;
});
await show("another server resets a rate limit", async () => {
  const [first, second] = [rateLimits(store), rateLimits(cluster.connect())];
  for (const server of [first, second]) server.init({ windowMs: 600_000, limit: 1 });
  const hit = async () => (await first.increment("ada")).totalHits;
  return [await hit(), await hit(), await second.resetKey("ada"), await hit()];
});
await cluster.stop();
