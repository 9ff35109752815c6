/** worker/auth/jwt: which tokens are accepted, and what they allow. */
import { generateKeyPairSync } from "node:crypto";
import { readFileSync } from "node:fs";
import { join } from "node:path";
import { beforeAll, describe, expect, test, vi } from "vitest";
import { textOf, utf8 } from "../../../../shared/base/bytes.ts";
import { LIMITS } from "../../../../shared/base/limits.ts";
import { JwtSettingsError } from "../../../../worker/auth/jwt-keys.ts";
import {
  JWT_KNOWN_MAX,
  JWT_LEEWAY_MILLISECONDS,
  JwtVerifier,
} from "../../../../worker/auth/jwt.ts";
import { HttpError } from "../../../../worker/http/problem.ts";
import { makeKey } from "../../../support/clients/tokens.ts";
import type { TokenAlgorithm, TokenKey } from "../../../support/clients/tokens.ts";

const NOW = 1_800_000_000;
const CLAIMS = { sub: "app", exp: NOW + 60, quorate: { read: ["a/"], write: ["a/b/"] } };

const keys = new Map<TokenAlgorithm, TokenKey>();
const keyOf = (algorithm: TokenAlgorithm): TokenKey => keys.get(algorithm) as TokenKey;

beforeAll(async () => {
  for (const algorithm of ["HS256", "RS256", "ES256", "EdDSA"] as const) {
    keys.set(algorithm, await makeKey(algorithm, `key-${algorithm}`));
  }
});

function verifier(settings: { issuer?: string; audience?: string; keys?: string } = {}) {
  const set = JSON.stringify({ keys: [...keys.values()].map(({ jwk }) => jwk) });
  const { issuer, audience } = settings;
  const verifying = new JwtVerifier({ keys: settings.keys ?? set, issuer, audience });
  return (token: string, seconds = NOW) => verifying.verify(token, seconds * 1000);
}

const refusal = (promise: Promise<unknown>): Promise<string> =>
  promise.then(
    () => expect.unreachable("it was taken"),
    (error: unknown) => {
      expect(error).toBeInstanceOf(HttpError);
      expect((error as HttpError).status).toBe(401);
      expect((error as HttpError).headers["www-authenticate"]).toContain("invalid_token");
      return (error as HttpError).message;
    },
  );

describe("signatures", () => {
  test.each(["HS256", "RS256", "ES256", "EdDSA"] as const)("%s is accepted", async (algorithm) => {
    const grant = await verifier()(await keyOf(algorithm).sign(CLAIMS));
    expect(grant.read.map(textOf)).toEqual(["a/"]);
    expect(grant.write.map(textOf)).toEqual(["a/b/"]);
    expect([grant.admin, grant.tenant?.name]).toEqual([false, "app"]);
    expect(grant.expiresAt).toBe((NOW + 60) * 1000 + JWT_LEEWAY_MILLISECONDS);
  });

  test.each(["HS256", "RS256", "ES256", "EdDSA"] as const)(
    "%s with a changed claim, signature or key is refused",
    async (algorithm) => {
      const verify = verifier();
      const token = await keyOf(algorithm).sign(CLAIMS);
      const [head, body, signature] = token.split(".");
      const claims = Buffer.from(JSON.stringify({ ...CLAIMS, quorate: { admin: true } })).toString(
        "base64url",
      );
      const flipped = (signature?.startsWith("A") === true ? "B" : "A") + signature?.slice(1);
      const other = await makeKey(algorithm, `key-${algorithm}`);
      for (const wrong of [
        `${head}.${claims}.${signature}`,
        `${head}.${body}.${flipped}`,
        await other.sign(CLAIMS),
      ]) {
        expect(await refusal(verify(wrong))).toContain("matches none of the keys");
      }
    },
  );

  test("no signature, and a public key as a secret, are rejected", async () => {
    const verify = verifier();
    const [, body] = (await keyOf("RS256").sign(CLAIMS)).split(".");
    const none = Buffer.from('{"alg":"none"}').toString("base64url");
    expect(await refusal(verify(`${none}.${body}.`))).toContain("not a signed JWT");
    expect(await refusal(verify(`${none}.${body}.AAAA`))).toContain("none of the keys");
    // Sign with HS256, using the public key's bytes as the secret.
    const secret = Uint8Array.from(utf8(JSON.stringify(keyOf("RS256").jwk)));
    const hmac = { name: "HMAC", hash: "SHA-256" };
    const key = await crypto.subtle.importKey("raw", secret, hmac, false, ["sign"]);
    const head = Buffer.from('{"alg":"HS256","kid":"key-RS256"}').toString("base64url");
    const text = Uint8Array.from(utf8(`${head}.${body}`));
    const signature = Buffer.from(await crypto.subtle.sign(hmac, key, text)).toString("base64url");
    expect(await refusal(verify(`${head}.${body}.${signature}`))).toContain("none of the keys");
  });

  test("EdDSA may be called Ed25519 (RFC 9864)", async () => {
    await verifier()(await keyOf("EdDSA").sign(CLAIMS, { alg: "Ed25519" }));
  });

  test("a key id picks its key; without one all of the algorithm are tried", async () => {
    const verify = verifier();
    const key = keyOf("ES256");
    expect(await refusal(verify(await key.sign(CLAIMS, { kid: "another" })))).toContain("none of");
    await verify(await key.sign(CLAIMS, { kid: undefined }));
    expect(await refusal(verify(await key.sign(CLAIMS, { crit: ["x"] })))).toContain("extensions");
  });
});

describe("claims", () => {
  test.each<[string, object, string]>([
    ["no expiry", { exp: undefined }, "no expiry"],
    ["an expiry in the past", { exp: NOW - 31 }, "has expired"],
    ["an expiry that is text", { exp: "2999" }, "no expiry"],
    ["nbf in the future", { nbf: NOW + 31 }, "not valid yet"],
    ["nbf as a string", { nbf: "0" }, "not valid yet"],
    ["another issuer", { iss: "mallory" }, "issuer"],
    ["no issuer", { iss: undefined }, "issuer"],
    ["another audience", { aud: ["x", "y"] }, "another audience"],
    ["no audience", { aud: undefined }, "another audience"],
    ["iat as a string", { iat: "0" }, "iat"],
    ["permissions that are no object", { quorate: [] }, "malformed"],
    ["prefixes that are no text", { quorate: { read: [1] } }, "lists of prefixes"],
    ["too many prefixes", { quorate: { read: Array<string>(65).fill("x") } }, "too many"],
    ["a tenant that is no text", { quorate: { tenant: 5 } }, "tenant"],
    ["admin that is no boolean", { quorate: { admin: "yes" } }, "admin"],
  ])("%s is refused", async (_, claims, text) => {
    const verify = verifier({ issuer: "us", audience: "edge" });
    const whole = { ...CLAIMS, iss: "us", aud: "edge" };
    const key = keyOf("HS256");
    await verify(await key.sign(whole));
    expect(await refusal(verify(await key.sign({ ...whole, ...claims })))).toContain(text);
  });

  test("an expiry with a fraction of a second is exact", async () => {
    const token = await keyOf("HS256").sign({ ...CLAIMS, exp: NOW - 29.5 });
    await verifier()(token, NOW + 0.25);
    expect(await refusal(verifier()(token, NOW + 0.75))).toContain("has expired");
  });

  test("clocks may differ a little", async () => {
    const key = keyOf("HS256");
    await verifier()(await key.sign({ ...CLAIMS, exp: NOW - 29 }));
    await verifier()(await key.sign({ ...CLAIMS, nbf: NOW + 29 }));
  });

  test("a token for an audience is refused where none is configured (RFC 7519, 4.1.3)", async () => {
    const token = await keyOf("HS256").sign({ ...CLAIMS, aud: "another service" });
    expect(await refusal(verifier()(token))).toContain("another audience");
  });

  test("one of several audiences is enough; without permissions nothing is allowed", async () => {
    const token = await keyOf("HS256").sign({ exp: NOW + 1, aud: ["x", "edge"] });
    const grant = await verifier({ audience: "edge" })(token);
    expect(grant).toMatchObject({ admin: false, read: [], write: [], tenant: undefined });
  });
});

test.each(["", "x", "a.b", "a.b.c", "a.b.c.d", "..", "e30.e30.AA", "%.%.%", "W10.e30.AA"])(
  "%j is not a token",
  async (token) => {
    await refusal(verifier()(token));
  },
);

test("a token that is too long is refused before it is parsed", async () => {
  expect(await refusal(verifier()("x".repeat(LIMITS.jwtBytesMax + 1)))).toContain("too long");
});

test("a signature is checked once, and the cached token still expires", async () => {
  const checked = vi.spyOn(crypto.subtle, "verify");
  const verify = verifier();
  const token = await keyOf("ES256").sign(CLAIMS);
  const grant = await verify(token);
  expect(await verify(token, NOW + 59)).toEqual(grant);
  expect(checked).toHaveBeenCalledTimes(1);
  expect(await refusal(verify(token, NOW + 60 + JWT_LEEWAY_MILLISECONDS / 1000))).toBe(
    "the token has expired",
  );
  // A rejected token is verified again each time, and so is every token under other settings.
  const [head, body] = token.split(".");
  for (const _ of [1, 2]) await refusal(verify(`${head}.${body}.AAAA`));
  await refusal(verifier({ keys: JSON.stringify(keyOf("HS256").jwk) })(token));
  await verifier()(token);
  expect(checked).toHaveBeenCalledTimes(5);
  checked.mockRestore();
});

test("only so many tokens are remembered, the newest", async () => {
  const verify = verifier({ keys: JSON.stringify(keyOf("HS256").jwk) });
  const tokens = await Promise.all(
    Array.from({ length: JWT_KNOWN_MAX + 1 }, (_, number) =>
      keyOf("HS256").sign({ ...CLAIMS, sub: `app-${number}` }),
    ),
  );
  for (const token of tokens) await verify(token);
  const checked = vi.spyOn(crypto.subtle, "verify");
  await verify(tokens.at(-1) ?? "");
  expect(checked).not.toHaveBeenCalled();
  await verify(tokens[0] ?? "");
  expect(checked).toHaveBeenCalledTimes(1);
  checked.mockRestore();
});

describe("a set with keys that can't be used", () => {
  const secret = Buffer.alloc(32, 1).toString("base64url");
  const unusable: [string, unknown][] = [
    ["of an unknown type", { kty: "AKP", alg: "ML-DSA-44", pub: "AA" }],
    ["of another algorithm", { kty: "RSA", alg: "RS512", n: "AA", e: "AQAB" }],
    ["of another curve", { kty: "EC", crv: "P-384", x: "AA", y: "AA" }],
    [
      "of 1024 bits",
      generateKeyPairSync("rsa", { modulusLength: 1024 }).publicKey.export({ format: "jwk" }),
    ],
    ["for encryption", { kty: "oct", use: "enc", k: secret }],
    ["for wrapping keys", { kty: "oct", key_ops: ["wrapKey"], k: secret }],
    ["whose secret is too short", { kty: "oct", alg: "HS256", k: "c2hvcnQ" }],
    ["whose secret is no base64", { kty: "oct", alg: "HS256", k: "***" }],
    ["that is no object", null],
  ];
  test.each(unusable)("ignores one %s, at any position, and logs it", async (_, jwk) => {
    const warned = vi.spyOn(console, "warn").mockImplementation(() => undefined);
    const good = keyOf("ES256");
    const token = await good.sign(CLAIMS);
    for (const keys of [
      [jwk, good.jwk],
      [good.jwk, jwk],
    ]) {
      const grant = await verifier({ keys: JSON.stringify({ keys }) })(token);
      expect(grant.read.map(textOf)).toEqual(["a/"]);
      expect(warned).toHaveBeenLastCalledWith(
        expect.stringContaining(`key ${keys.indexOf(jwk) + 1}`),
      );
    }
    warned.mockRestore();
    // Without another key nobody could authenticate, which the operator has to fix.
    const alone = verifier({ keys: JSON.stringify({ keys: [jwk] }) })(token);
    await expect(alone).rejects.toBeInstanceOf(JwtSettingsError);
  });
});

test("the sample of .dev.vars.example is a usable key", async () => {
  const file = join(import.meta.dirname, "..", "..", "..", "..", ".dev.vars.example");
  const keys = /^# QUORATE_JWT_KEYS='(.*)'$/m.exec(readFileSync(file, "utf8"))?.[1] ?? "";
  const [jwk] = (JSON.parse(keys) as { keys: { k: string }[] }).keys;
  const hmac = { name: "HMAC", hash: "SHA-256" };
  const secret = Buffer.from(jwk?.k ?? "", "base64url");
  const key = await crypto.subtle.importKey("raw", secret, hmac, false, ["sign"]);
  const part = (value: object): string => Buffer.from(JSON.stringify(value)).toString("base64url");
  const signed = `${part({ alg: "HS256", kid: "1" })}.${part(CLAIMS)}`;
  const signature = await crypto.subtle.sign("HMAC", key, Uint8Array.from(utf8(signed)));
  const token = `${signed}.${Buffer.from(signature).toString("base64url")}`;
  expect((await verifier({ keys })(token)).tenant?.name).toBe("app");
});

test.each([
  ["no JSON", "not JSON"],
  ['{"keys":[]}', "no key"],
  ['{"kty":"oct","k":"c2hvcnQ"}', "32 bytes"],
  ['{"kty":"oct","alg":"HS512","k":"c2hvcnQ"}', "none of"],
  ['{"kty":"EC","crv":"P-256","x":"AA","y":"AA"}', "can't be read"],
])("keys %s are refused to the operator", async (text, message) => {
  const token = await keyOf("HS256").sign(CLAIMS);
  await expect(verifier({ keys: text })(token)).rejects.toThrow(message);
});
