/**
 * Turns a caller's JSON Web Token (RFC 7519) into a grant. `jose` verifies it with HS256, RS256, ES256 or EdDSA.
 *
 * The key decides the algorithm: a token is tried only with keys of the algorithm that it names, which rules out
 * `none` and a public key used as an HMAC secret. `exp` is required. `nbf` is checked if present, and `iss` and `aud`
 * if configured. The claim `quorate` holds the permissions:
 *
 *   { "sub": "app-7", "exp": 1900000000, "aud": "quorate",
 *     "quorate": { "read": ["config/", "app/7/"], "write": ["app/7/"], "tenant": "acme" } }
 *
 * `permissions.ts` lists its members. An app's hook can derive the permissions from other claims instead.
 */
import type { JWTPayload, JWTVerifyOptions, ProtectedHeaderParameters } from "jose";
import { decodeProtectedHeader } from "jose/decode/protected_header";
import {
  JOSEError,
  JWSSignatureVerificationFailed,
  JWTClaimValidationFailed,
  JWTExpired,
} from "jose/errors";
import { jwtVerify } from "jose/jwt/verify";
import { RpcError } from "../../shared/api/errors.ts";
import { storeNameFault } from "../../shared/api/stores.ts";
import { evictOldest } from "../../shared/base/bounded-map.ts";
import { utf8 } from "../../shared/base/bytes.ts";
import type { Bytes } from "../../shared/base/bytes.ts";
import { LIMITS } from "../../shared/base/limits.ts";
import { messageOf } from "../../shared/base/message-of.ts";
import { errorJson } from "../../shared/base/log-json.ts";
import { checkOptions, invalid, refuse } from "../../shared/api/arguments.ts";
import { HttpError } from "../http/problem.ts";
import { misconfigured } from "../settings/parsers.ts";
import { parseStorePatterns, PATTERNS_EXPECTED } from "./store-patterns.ts";
import { tokenCaller } from "./caller-name.ts";
import { checkExpiry, expiredToken, invalidToken } from "./grant.ts";
import type { Grant } from "./grant.ts";
import { type KeySource, RemoteKeys } from "./jwks.ts";
import { importKeys } from "./jwt-keys.ts";
import type { VerifyingKey } from "./jwt-keys.ts";
import { PERMISSIONS } from "./permissions.ts";
import type { PermissionsHook, RawPermissions, TokenPermissions } from "./permissions.ts";
import { readerOf, tenantOf } from "./tenant.ts";

/** The tolerated skew between the clocks of the edge and of a token's issuer. */
export const JWT_LEEWAY_MILLISECONDS = 30_000;
/** Verified tokens that are cached. At the maximum size they take 16 MiB of an isolate's 128. */
export const JWT_KNOWN_MAX = 1000;

export interface JwtSettings {
  /** A JWK or a JWK set, as JSON. */
  readonly keys: string | undefined;
  /** Where a provider publishes further keys. */
  readonly keysUrl?: string | undefined;
  readonly issuer: string | undefined;
  readonly audience: string | undefined;
}

const WRONG_AUDIENCE = "the token is meant for another audience (aud)";

/** The reason for a 401, by the claim that `jose` rejected. */
const CLAIM_FAILURES: Readonly<Record<string, string>> = {
  exp: "the token has no expiry (exp)",
  nbf: "the token is not valid yet (nbf)",
  iss: "the token is from another issuer (iss)",
  aud: WRONG_AUDIENCE,
};

interface CachedGrant {
  readonly grant: Grant;
  readonly until: number;
  /** The version of the provider's keys before the token was verified. */
  readonly keysVersion: number | undefined;
}

export class JwtVerifier {
  readonly #settings: JwtSettings;
  /** The keys and not a promise of them: in a Worker, one request's promise may never settle for another. */
  #keys: readonly VerifyingKey[] | undefined;
  /**
   * The grants of verified tokens, oldest first, since most requests repeat a token. Other settings get a new
   * verifier, so removing a key also drops its tokens.
   */
  readonly #cache = new Map<string, CachedGrant>();
  readonly #remote: RemoteKeys | undefined;
  readonly #hook: PermissionsHook | undefined;
  readonly #hooked = new WeakMap<PermissionsHook, JwtVerifier>();

  constructor(settings: JwtSettings, hook?: PermissionsHook) {
    this.#settings = settings;
    this.#remote = settings.keysUrl === undefined ? undefined : new RemoteKeys(settings.keysUrl);
    this.#hook = hook;
  }

  /** Returns the verifier that has the same settings, and asks `hook` for a token's permissions. */
  withHook(hook: PermissionsHook): JwtVerifier {
    const verifier = this.#hooked.get(hook) ?? new JwtVerifier(this.#settings, hook);
    this.#hooked.set(hook, verifier);
    return verifier;
  }

  /** Returns what the token allows at this time. Throws a 401, an `RpcError`, or `JwtSettingsError`. */
  async verify(token: string, nowMilliseconds: number, source: KeySource = {}): Promise<Grant> {
    const keysVersion = this.#remote?.version;
    const cached = this.#cache.get(token);
    if (cached !== undefined) {
      if (nowMilliseconds < cached.until && cached.keysVersion === keysVersion) return cached.grant;
      this.#cache.delete(token);
    }
    const claims = await this.#verifiedClaims(token, nowMilliseconds, source);
    // Clerk signs such a token for a user who must still set up MFA or replace a leaked password.
    if (claims["sts"] === "pending") throw invalidToken("the token's session is pending (sts)");
    // RFC 7519 (4.1.3): a token that names an audience is not for a service that has none.
    const hasAudience = this.#settings.audience !== undefined;
    if (!hasAudience && claims.aud !== undefined) throw invalidToken(WRONG_AUDIENCE);
    const quorate = this.#hook ? await askHook(this.#hook, claims) : claims["quorate"];
    const grant = grantOf({ ...claims, quorate });
    // `jose` compares whole seconds, and `exp` may have a fraction.
    checkExpiry(grant, nowMilliseconds);
    const until = Math.min(grant.expiresAt, nowMilliseconds + LIMITS.jwtRecheckMilliseconds);
    this.#cache.set(token, { grant, until, keysVersion });
    evictOldest(this.#cache, JWT_KNOWN_MAX);
    return grant;
  }

  async #verifiedClaims(
    token: string,
    nowMilliseconds: number,
    source: KeySource,
  ): Promise<JWTPayload> {
    const { keys: keysJson, issuer, audience } = this.#settings;
    this.#keys ??= keysJson === undefined ? [] : await importKeys(keysJson);
    const { alg = "", kid } = parseHeader(token);
    const options: JWTVerifyOptions = {
      currentDate: new Date(nowMilliseconds),
      clockTolerance: JWT_LEEWAY_MILLISECONDS / 1000,
      requiredClaims: ["exp"],
      ...(issuer === undefined ? {} : { issuer }),
      ...(audience === undefined ? {} : { audience }),
    };
    for await (const { algorithms, id, key } of this.#candidates(alg, nowMilliseconds, source)) {
      const hasOtherId = id !== undefined && kid !== undefined && id !== kid;
      if (hasOtherId || !algorithms.includes(alg)) continue;
      try {
        return (await jwtVerify(token, key, options)).payload;
      } catch (error) {
        if (!(error instanceof JWSSignatureVerificationFailed)) throw refusalOf(error);
      }
    }
    throw invalidToken("the token's signature matches none of the keys");
  }

  async *#candidates(
    algorithm: string,
    now: number,
    source: KeySource,
  ): AsyncGenerator<VerifyingKey, void, void> {
    yield* this.#keys ?? [];
    // No provider publishes an HMAC secret.
    if (this.#remote === undefined || algorithm === "HS256") return;
    yield* this.#remote.candidates(now, source);
  }
}

/** Returns the claim `quorate` that the app's hook gives a token. */
async function askHook(hook: PermissionsHook, claims: JWTPayload): Promise<object> {
  let permissions: TokenPermissions | undefined;
  try {
    permissions = await hook(claims);
  } catch (error) {
    console.error(errorJson("error", "the hook permissions failed", error));
    throw new RpcError("unavailable", "the app's hook permissions failed: see the edge's log", {
      code: "tokenUnavailable",
    });
  }
  if (!permissions)
    throw new RpcError("permissionDenied", "the app gives this token no access", {
      code: "forbidden",
    });
  try {
    return claimOf(permissions);
  } catch (error) {
    throw misconfigured(`the result of the hook permissions is invalid: ${messageOf(error)}`);
  }
}

/**
 * Returns the claim `quorate` for permissions that an app wrote. It is stricter than a token's
 * parser, because a mistake here could allow more than was meant. Throws `invalidArgument`.
 */
export function claimOf(permissions: TokenPermissions): object {
  checkOptions(permissions, Object.keys(PERMISSIONS) as (keyof TokenPermissions)[], []);
  const { store, ...claim } = permissions;
  if ("store" in permissions) {
    // An undefined name, as of a user without a team, must not select the default store.
    const fault = "stores" in claim ? "set store or stores, not both" : storeNameFault(store);
    if (fault !== undefined) throw invalid(fault);
    claim.stores = [store as string];
  } else if ("stores" in claim && claim.stores === undefined) {
    refuse("stores", PATTERNS_EXPECTED, claim.stores);
  }
  try {
    grantOf({ quorate: claim });
  } catch (error) {
    throw error instanceof HttpError ? invalid(error.message) : error;
  }
  return claim;
}

function parseHeader(token: string): ProtectedHeaderParameters {
  if (token.length > LIMITS.jwtBytesMax) throw invalidToken("the token is too long");
  if (!/^[\w-]+\.[\w-]+\.[\w-]+$/.test(token)) throw invalidToken("the token is not a signed JWT");
  let header: ProtectedHeaderParameters;
  try {
    header = decodeProtectedHeader(token);
  } catch {
    throw invalidToken("the token is malformed: its header is not a JSON object");
  }
  if (header.crit !== undefined) throw invalidToken("the token requires unknown extensions (crit)");
  return header;
}

/** The 401 for an error of `jose`. Its own messages are not used: their quotes would break `WWW-Authenticate`. */
function refusalOf(error: unknown): unknown {
  if (error instanceof JWTExpired) return expiredToken();
  if (error instanceof JWTClaimValidationFailed) {
    return invalidToken(CLAIM_FAILURES[error.claim] ?? `the token's ${error.claim} is invalid`);
  }
  return error instanceof JOSEError ? invalidToken("the token is malformed") : error;
}

function grantOf({ exp = 0, sub, quorate }: JWTPayload): Grant {
  if (sub !== undefined && typeof sub !== "string") throw invalidToken("sub must be a string");
  const permissions = quorate ?? {};
  if (typeof permissions !== "object" || Array.isArray(permissions)) {
    throw invalidToken("the token is malformed: the claim quorate must be an object");
  }
  const { read, write, tenant = sub, admin = false, stores } = permissions as RawPermissions;
  if (tenant !== undefined && typeof tenant !== "string") {
    throw invalidToken("tenant must be a string");
  }
  if (typeof admin !== "boolean") throw invalidToken("admin must be a boolean");
  const writable = parsePrefixes(write);
  const presence = parsePrefixes((permissions as RawPermissions).presence);
  // A caller that is only present must not be able to revoke the leases of its tenant's writers.
  const isOnlyPresent = presence.length > 0 && writable.length === 0;
  const owner = (name: string) => (isOnlyPresent ? readerOf(name) : tenantOf(name, writable));
  return {
    caller: tokenCaller(sub, tenant),
    admin,
    read: [...parsePrefixes(read), ...presence],
    write: writable,
    presence,
    tenant: tenant === undefined || tenant === "" ? undefined : owner(tenant),
    subject: sub,
    functions: parseFunctions((permissions as RawPermissions).functions),
    stores: stores === undefined ? undefined : parseStores(stores),
    expiresAt: exp * 1000 + JWT_LEEWAY_MILLISECONDS,
  };
}

function parseFunctions(value: unknown = []): readonly string[] {
  const list: readonly unknown[] = Array.isArray(value) ? value : [value];
  if (list.every((name) => typeof name === "string")) return list;
  throw invalidToken("functions must be a list of names");
}

function parseStores(value: unknown): readonly string[] {
  const patterns = parseStorePatterns(value);
  if (patterns === undefined) throw invalidToken(`stores must be ${PATTERNS_EXPECTED}`);
  return patterns;
}

function parsePrefixes(value: unknown): Bytes[] {
  if (value === undefined) return [];
  const list: readonly unknown[] = Array.isArray(value) ? value : [value];
  if (list.length > LIMITS.jwtPrefixesMax) throw invalidToken("the token names too many prefixes");
  return list.map((prefix) => {
    if (typeof prefix !== "string")
      throw invalidToken("read, write and presence must be lists of prefixes");
    return utf8(prefix);
  });
}
