/** Signs the tokens that `jwt.ts` verifies, with a private key of `QUORATE_JWT_KEYS`. */
import type { JWK, JWTPayload } from "jose";
import { SignJWT } from "jose/jwt/sign";
import { importJWK } from "jose/key/import";
import { LIMITS } from "../../shared/base/limits.ts";
import { messageOf } from "../../shared/base/message-of.ts";
import { checkObject, invalid, refuse } from "../../shared/api/arguments.ts";
import { misconfigured } from "../settings/parsers.ts";
import { settingsOf } from "../settings/settings.ts";
import { importKeys, KEY_TYPES, JwtSettingsError, parseKeys } from "./jwt-keys.ts";
import { claimOf } from "./jwt.ts";
import type { TokenPermissions } from "./permissions.ts";

/** Options of `signToken`: who the caller is, for how long, and what it may do. */
export interface TokenOptions extends TokenPermissions {
  /** The user's ID. Limits per caller count by it, and it is the default of `tenant`. */
  readonly subject: string;
  /** The token's lifetime in seconds; 900 by default. A token can't be revoked before that. */
  readonly ttl?: number | undefined;
}

const TTL_SECONDS = 900;

/**
 * Signs a token for a page. `env` is a Worker's `env`, or `process.env`: it holds `QUORATE_JWT_KEYS`,
 * and the issuer and audience if the edge requires them.
 *
 * @example
 * ```ts
 * const token = await signToken(env, { subject: user.id, store: user.team, read: ["tasks/"] });
 * ```
 * @throws {RpcError} `invalidArgument` for options that the edge would refuse, and
 *   `failedPrecondition` if there is no key to sign with.
 */
export async function signToken(env: object, options: TokenOptions): Promise<string> {
  checkObject(options);
  const { subject, ttl = TTL_SECONDS, ...permissions } = options;
  if (typeof subject !== "string" || subject === "") refuse("subject", "the user's ID", subject);
  if (!Number.isSafeInteger(ttl) || ttl < 1) refuse("ttl", "a positive number of seconds", ttl);
  const quorate = claimOf(permissions);
  const { jwtKeys, jwtIssuer: iss, jwtAudience: aud } = settingsOf(env);
  if (jwtKeys === undefined) {
    throw misconfigured("signToken needs QUORATE_JWT_KEYS: `quorate token keygen` makes a key");
  }
  const iat = Math.floor(Date.now() / 1000);
  const claims = { sub: subject, iat, exp: iat + ttl, ...(iss && { iss }), ...(aud && { aud }) };
  const token = await signClaims({ ...claims, quorate }, jwtKeys).catch((error: unknown) => {
    throw misconfigured(`QUORATE_JWT_KEYS can't sign tokens: ${messageOf(error)}`);
  });
  if (token.length <= LIMITS.jwtBytesMax) return token;
  throw invalid(`the token exceeds ${LIMITS.jwtBytesMax} bytes: use fewer or shorter prefixes`);
}

/** Signs with the first private key of a JWK or JWK set. Throws an error that says what is wrong with it. */
export async function signClaims(claims: JWTPayload, keys: string): Promise<string> {
  const { jwk, algorithm } = signingKeyIn(parseKeys(keys));
  // The edge's own check rejects a key that it wouldn't verify with.
  await importKeys(JSON.stringify(jwk));
  const header = { alg: algorithm, ...(jwk.kid !== undefined && { kid: jwk.kid }) };
  return new SignJWT(claims).setProtectedHeader(header).sign(await importJWK(jwk, algorithm));
}

function signingKeyIn(keys: readonly JWK[]): { readonly jwk: JWK; readonly algorithm: string } {
  for (const jwk of keys) {
    const algorithm = KEY_TYPES.find(({ kty }) => kty === jwk.kty)?.algorithms[0];
    const isPrivate = typeof (jwk.kty === "oct" ? jwk.k : jwk.d) === "string";
    if (algorithm !== undefined && isPrivate && jwk.use !== "enc") return { jwk, algorithm };
  }
  throw new JwtSettingsError("it has no private key, which signing needs");
}
