/** A limiter and a feature flag use their fallbacks when they should, and only then. */
import { RateLimiter, connect } from "quorate/client";
import { QuorateProvider } from "quorate/openfeature";
import { serveProxy } from "quorate/proxy/node";
import { SECRET, Wrong, show, startMember, times } from "./kit.js";

const member = await startMember();

await show("a caller exceeds the store's own rate", async () => {
  const settings = {
    QUORATE_PEERS: member.url,
    QUORATE_SECRET: SECRET,
    QUORATE_RATE_PER_SECOND: "2",
  };
  const proxy = await serveProxy(settings, { port: 0 });
  const edge = `http://127.0.0.1:${proxy.port}`;
  const store = connect({ edge, token: SECRET, timeoutMilliseconds: 3000 });
  const options = { limit: 20, windowMilliseconds: 3_600_000, onOutage: "allow" };
  const limiter = new RateLimiter(store, "api", options);
  const takes = await Promise.allSettled(times(60, () => limiter.take("ada")));
  store.close();
  await proxy.stop();
  const allowed = takes.filter(({ value }) => value?.allowed).length;
  if (allowed > options.limit) throw new Wrong(`${allowed} requests passed`);
  return allowed > 0;
});

await show("many callers together exceed the store's own rate", async () => {
  const settings = {
    QUORATE_PEERS: member.url,
    QUORATE_SECRET: SECRET,
    QUORATE_RATE_PER_SECOND: "2",
  };
  const proxy = await serveProxy(settings, { port: 0 });
  const store = connect({ edge: `http://127.0.0.1:${proxy.port}`, token: SECRET });
  const options = { limit: 20, windowMilliseconds: 3_600_000, onOutage: "allow" };
  const limiter = new RateLimiter(store, "first", { ...options, timeoutMilliseconds: 3000 });
  const takes = await Promise.allSettled(times(60, (user) => limiter.take(`user ${user}`)));
  store.close();
  await proxy.stop();
  if (!takes.every(({ value }) => value?.allowed)) throw new Wrong("a user's first request failed");
  return takes.length;
});

const store = connect({ endpoints: member.url });
await show("a flag of null", async () => {
  await store.put("flags/limits", "null");
  const provider = new QuorateProvider(store);
  await provider.initialize();
  const { value, errorCode } = await provider.resolveObjectEvaluation("limits", { cart: 3 });
  await provider.onClose();
  if (value === null) throw new Wrong("the caller expects an object, and gets null");
  return { value, errorCode };
});
store.close();
await member.stop();
