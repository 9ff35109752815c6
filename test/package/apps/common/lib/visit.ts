import { RateLimiter, connect, plain } from "quorate/client";
import { signToken } from "quorate/token";

export type Visit = Awaited<ReturnType<typeof visit>>;

export async function visit(env: Env, sessionId = "none") {
  const store = connect({ fetcher: env.STORE, token: env.QUORATE_SECRET, transport: "post" });
  const limiter = new RateLimiter(store, "visits", {
    algorithm: "tokenBucket",
    limit: 3,
    windowMilliseconds: 3_600_000,
    onOutage: "local",
  });
  const [session, { allowed }, flag, banner, posts] = await Promise.all([
    store.get(`sessions/${sessionId}`),
    limiter.take(sessionId),
    store.get("flags/greeting", { consistency: { maxAgeMilliseconds: 10_000 } }),
    store.get("public/banner"),
    store.list({ prefix: "public/posts/" }),
  ]);
  const user = session?.value ?? "guest";
  return {
    greeting: allowed ? `${flag?.value ?? "Hello"}, ${user}` : "Too many visits",
    banner: plain(banner),
    posts: plain(posts),
    edge: env.QUORATE_URL,
    token: await signToken(env, { subject: user, read: ["public/"] }),
  };
}
