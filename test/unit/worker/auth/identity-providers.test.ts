/**
 * Runs the recipes of `docs/edge/identity-providers.md` as they are printed, with tokens in the shape
 * that each provider documents. `fetch` is a mock, so nothing leaves the process.
 */
import { readFileSync } from "node:fs";
import { runInThisContext } from "node:vm";
import { transformSync } from "esbuild";
import { parse } from "smol-toml";
import { afterEach, beforeEach, expect, test, vi } from "vitest";
import { textOf } from "../../../../shared/base/bytes.ts";
import { type AppOptions, createApp } from "../../../../worker/app.ts";
import { grantOf } from "../../../../worker/auth/access.ts";
import { problemOf } from "../../../../worker/http/problem.ts";
import { configOf, withHooks } from "../../../../worker/upstream/edge-config.ts";
import { makeKey, secondsFromNow } from "../../../support/clients/tokens.ts";

const PAGE = new URL("../../../../docs/edge/identity-providers.md", import.meta.url);
const APP = "https://app.example.com";
const ROUTE = "http://127.0.0.1/openapi.json";
const sections = readFileSync(PAGE, "utf8").split("\n## ");
const key = await makeKey("RS256", "published");

beforeEach(
  () =>
    void vi.stubGlobal(
      "fetch",
      vi.fn(async () => Response.json({ keys: [key.jwk] })),
    ),
);
afterEach(() => void vi.unstubAllGlobals());

function recipeOf(provider: string): { env: Record<string, string>; options: AppOptions } {
  const section = sections.find((text) => text.startsWith(provider)) ?? "";
  const [, toml = "", code = ""] = /```toml\n(.*?)```.*```ts\n(.*?)```/s.exec(section) ?? [];
  const script = code.replace(/^import .*/, "").replace("export default createApp", "");
  return {
    env: { QUORATE_PEERS: "http://127.0.0.1:1", ...(parse(toml)["vars"] as object) },
    options: runInThisContext(transformSync(script, { loader: "ts" }).code) as AppOptions,
  };
}

interface Provider {
  readonly claims: object;
  readonly header?: string;
  readonly store?: string;
  /** Each of these changes to the claims must be refused. */
  readonly refused: readonly object[];
}

const PROVIDERS: Readonly<Record<string, Provider>> = {
  Auth0: {
    claims: {
      iss: "https://acme.auth0.com/",
      aud: [APP, "https://acme.auth0.com/userinfo"],
      azp: "K1AUPhZq",
      org_id: "org_9ybsU1dN",
    },
    store: "org_9ybsU1dN",
    refused: [{ aud: "K1AUPhZq" }, { org_id: undefined }],
  },
  Clerk: {
    claims: {
      iss: "https://clerk.example.com",
      v: 2,
      azp: APP,
      sts: "active",
      o: { id: "org_2xKq", rol: "admin" },
    },
    store: "org_2xKq",
    refused: [{ sts: "pending" }, { azp: "https://blog.example.com" }, { o: undefined }],
  },
  "Cloudflare Access": {
    claims: { iss: "https://acme.cloudflareaccess.com", aud: ["AUD_TAG"], type: "app" },
    header: "cf-access-jwt-assertion",
    refused: [{ aud: ["OTHER_TAG"] }, { sub: "", common_name: "e367826f.access" }],
  },
  "Amazon Cognito": {
    claims: {
      iss: "https://cognito-idp.eu-west-1.amazonaws.com/POOL_ID",
      client_id: "CLIENT_ID",
      token_use: "access",
    },
    refused: [{ client_id: "OTHER_ID" }, { token_use: "id" }],
  },
  Firebase: {
    claims: { iss: "https://securetoken.google.com/PROJECT_ID", aud: "PROJECT_ID" },
    refused: [{ aud: "OTHER_ID" }],
  },
  Supabase: {
    claims: { iss: "https://acme.supabase.co/auth/v1", aud: "authenticated", is_anonymous: false },
    refused: [{ is_anonymous: true }, { aud: undefined, role: "anon" }],
  },
};

const sign = (claims: object): Promise<string> =>
  key.sign({ sub: "ada", exp: secondsFromNow(600), ...claims });

test("every recipe of the page is tested", () => {
  const recipes = sections.filter((text) => text.includes("```toml"));
  expect(recipes.map((text) => text.split("\n")[0])).toEqual([
    ...Object.keys(PROVIDERS),
    "better-auth",
  ]);
});

test.each(Object.entries(PROVIDERS))("%s: only the app's users pass", async (name, provider) => {
  const { claims, header, store, refused } = provider;
  const { env, options } = recipeOf(name);
  const named = store === undefined ? {} : { store: { name: store, actAs: () => undefined } };
  const config = { ...withHooks(configOf(env), options), ...named };
  const present = async (change: object): Promise<unknown> => {
    const token = await sign({ ...claims, ...change });
    const headers = header ? { [header]: token } : { authorization: `Bearer ${token}` };
    return grantOf(new Request("http://127.0.0.1/kv", { headers }), config).then(
      (grant) => grant?.read.map(textOf),
      (error: unknown) => problemOf(error).status,
    );
  };
  expect(await present({})).toEqual(store ? ["tasks/", "online/"] : ["users/ada/"]);
  for (const change of [...refused, { iss: "https://other.example.com" }, { exp: 1 }]) {
    expect(await present(change), JSON.stringify(change)).toBeOneOf([401, 403]);
  }
});

test("a proxy's header counts only if it is configured, and for the app's own pages", async () => {
  const { env, options } = recipeOf("Cloudflare Access");
  const token = await sign({ ...PROVIDERS["Cloudflare Access"]?.claims });
  const get = async (more: object, settings: object = {}): Promise<string> => {
    // Only an authenticated caller learns that a route doesn't exist.
    const headers = { "cf-access-jwt-assertion": token, ...more };
    const request = new Request("http://127.0.0.1/nothing", { headers });
    const response = await createApp(options).fetch(request, { ...env, ...settings });
    return response.status === 404 ? "ok" : `${response.status} ${await response.text()}`;
  };
  expect(await get({ origin: "http://127.0.0.1" })).toBe("ok");
  expect(await get({ origin: "https://other.example.com" })).toMatch(/^403/);
  expect(await get({ authorization: "Bearer wrong" })).toMatch(/^401/);
  expect(await get({}, { QUORATE_JWT_HEADER: "" })).toMatch(/^401/);
  expect(await get({}, { QUORATE_ORIGINS: "*" })).toContain("list the origins");
  expect(await get({}, { QUORATE_JWT_HEADER: "a: b" })).toContain("the name of a header");
  expect(await get({}, { QUORATE_JWKS_URL: "" })).toContain("QUORATE_JWT_HEADER needs");
});

test("better-auth: the app's own handler provides the keys, without a fetch", async () => {
  // The library's declarations need other compiler options than these tests have.
  const library: string = "better-auth";
  const { betterAuth } = (await import(library)) as {
    betterAuth: (options: object) => {
      api: { signJWT(input: object): Promise<{ token: string }> };
    };
  };
  const { jwt } = (await import(`${library}/plugins/jwt`)) as { jwt: () => object };
  const auth = betterAuth({
    baseURL: APP,
    secret: crypto.randomUUID(),
    plugins: [jwt()],
    telemetry: { enabled: false },
  });
  vi.stubGlobal("auth", auth);
  const { token } = await auth.api.signJWT({ body: { payload: { sub: "ada" } } });
  const { env, options } = recipeOf("better-auth");
  const request = new Request(ROUTE, { headers: { authorization: `Bearer ${token}` } });
  expect((await createApp(options).fetch(request, env)).status).toBe(200);
  expect(fetch).not.toHaveBeenCalled();
  const unset = await createApp(options).fetch(request, { ...env, QUORATE_JWKS_URL: "" });
  expect(await unset.text()).toContain("fetchKeys needs QUORATE_JWKS_URL");
});
