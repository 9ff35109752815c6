/**
 * Authenticates etcd's clients at the edge. Their settings have a user name and a password, and no place for
 * a token. They sign in with those, or send them by Basic authentication. The password is one of these:
 *
 * - The edge's secret or one of its JWTs, with any name.
 * - That of a serverless store's user. Node members have listeners of their own for their users, and the
 *   edge doesn't open those to the internet. Only a voter can check such a password, so the attempts are
 *   limited (`auth/sign-in-limit.ts`), and `QUORATE_ANONYMOUS=off` refuses them.
 *
 * A caller that has the edge's own credential (`auth/access.ts`) signs in at the member instead.
 */
import { AdvisedError } from "../../../shared/api/advised-error.ts";
import { RpcError } from "../../../shared/api/errors.ts";
import { AuthenticateRequestSchema } from "../../../shared/api/gen/etcdserverpb/rpc_pb.js";
import { requestFromJson } from "../../../shared/api/message-json.ts";
import { textOf, utf8 } from "../../../shared/base/bytes.ts";
import { presentedCredentials } from "../../../shared/peer/presented-credentials.ts";
import type { NameAndPassword } from "../../../shared/peer/services.ts";
import { checkOrigin, grantOf, grantOfToken, isOpen, isSecret } from "../../auth/access.ts";
import { isGatewayToken, issueGatewayToken, verifyGatewayToken } from "../../auth/gateway-token.ts";
import { EVERYTHING, type Grant, type SignIn } from "../../auth/grant.ts";
import { SECRET_BYTES_MIN } from "../../auth/jwt-keys.ts";
import { networkOf, StoreRefusedError } from "../../auth/sign-in-limit.ts";
import { ADDRESS_HEADER } from "../../cluster/http-call.ts";
import { readBody } from "../../http/body.ts";
import { HttpError } from "../../http/problem.ts";
import { wantsSocket } from "../../http/upgrade.ts";
import type { EdgeConfig } from "../../upstream/edge-config.ts";
import { requestPeer } from "../../upstream/peer-request.ts";
import type { Exchange } from "../exchange.ts";
import { presentedAuthorization } from "./forwarded-headers.ts";
import { requestedMember } from "./one-member.ts";
import { SIGN_IN_PATH, gatewayPath } from "./paths.ts";

/** The routes that etcd's clients call. */
export const ETCD_ROUTES = /^\/(v3\/|v3beta\/|version$|health$)/;

/** Anybody may send a sign-in. This has room for the longest JWT. */
const SIGN_IN_BYTES_MAX = 16 * 1024;
/** Its header is a JSON object in base64url. */
const JWT_START = /^eyJ[\w-]+\./;

/**
 * Like `grantOf`, for `ETCD_ROUTES`. Returns undefined for a caller that needs no credentials.
 * `countAttempt` charges the rate limit before a password costs a call.
 */
export async function gatewayGrantOf(
  request: Request,
  config: EdgeConfig,
  countAttempt: () => Promise<void>,
): Promise<Grant | undefined> {
  if (isOpen(config) || request.headers.has("x-quorate-secret")) return grantOf(request, config);
  try {
    return await identify(request, config, countAttempt);
  } catch (error) {
    const isUnknown = error instanceof HttpError && error.status === 401;
    if (isUnknown && needsNoCredentials(request, config)) return undefined;
    throw error;
  }
}

async function identify(
  request: Request,
  config: EdgeConfig,
  countAttempt: () => Promise<void>,
): Promise<Grant | undefined> {
  checkOrigin(request, config);
  const authorization = presentedAuthorization(request) ?? "";
  const { token = "", password: basic } = presentedCredentials(authorization);
  if (isGatewayToken(token)) return grantFor(await verifyGatewayToken(token, config));
  if (basic === undefined) return grantOf(request, config);
  const { name, password } = basic;
  if (isSecret(password, config.settings)) return grantFor({ kind: "secret" });
  if (isJwt(password, config)) return grantOfToken(password, config);
  await countAttempt();
  await checkAtVoter(request, config, basic, async (ask) => {
    // A member checks the password for this call, unless it has no users.
    const status = await ask<{ enabled?: boolean }>("/v3/auth/status", {}, { authorization });
    return status?.enabled === true ? status : undefined;
  });
  return grantFor({ kind: "user", name, authorization });
}

/** These are open at a member too. But no stranger may learn which named stores exist. */
function needsNoCredentials(request: Request, config: EdgeConfig): boolean {
  if (requestedMember(request) !== null) return false;
  // A client may send its expired token along with the next sign-in.
  if (isSignIn(request)) return true;
  if (request.headers.has("authorization")) return false;
  const path = gatewayPath(request);
  if (path === "/version") return true;
  return path === "/health" && config.store === undefined && config.settings.servesAnonymous;
}

function isSignIn(request: Request): boolean {
  return (
    request.method === "POST" && !wantsSocket(request) && gatewayPath(request) === SIGN_IN_PATH
  );
}

/** The members restrict a user, so the edge doesn't. */
function grantFor(signIn: SignIn): Grant {
  return { ...EVERYTHING, caller: signIn.kind === "user" ? `user ${signIn.name}` : "", signIn };
}

/** Whether this is a sign-in for `serveSignIn`, and not one for a member. */
export function signsInAtEdge({ request, grant }: Exchange): boolean {
  const hasOwnCredential = grant?.admin === true && grant.signIn === undefined;
  return !hasOwnCredential && isSignIn(request);
}

export async function serveSignIn({ request, config }: Exchange): Promise<Response> {
  const body = textOf(await readBody(request, SIGN_IN_BYTES_MAX));
  const credentials = requestFromJson(AuthenticateRequestSchema, body);
  const token = await tokenFor(credentials, request, config);
  return Response.json({ header: {}, token }, { headers: { "cache-control": "no-store" } });
}

async function tokenFor(
  { name, password }: NameAndPassword,
  request: Request,
  config: EdgeConfig,
): Promise<string> {
  // A secret that was read from a file may end with a line break.
  const credential = password.replace(/\r?\n$/, "");
  if (isSecret(credential, config.settings))
    return issueGatewayToken({ kind: "secret" }, credential, config);
  if (isJwt(credential, config)) return checkedJwt(credential, config);
  const signedIn = await checkAtVoter(request, config, { name, password }, (ask) =>
    ask<{ token: string }>(SIGN_IN_PATH, { name, password }),
  );
  const { secret = "" } = config.settings;
  // A token lets its holder guess the secret offline.
  if (utf8(secret).length < SECRET_BYTES_MIN) {
    const text = `users' tokens need a QUORATE_SECRET of at least ${SECRET_BYTES_MIN} random characters`;
    throw new RpcError("failedPrecondition", text, { code: "misconfigured" });
  }
  return issueGatewayToken({ kind: "user", name, authorization: signedIn.token }, secret, config);
}

function isJwt(password: string, { tokens }: EdgeConfig): boolean {
  return tokens !== undefined && JWT_START.test(password);
}

/** A JWT has its own expiry and permissions, so it serves as the token. */
async function checkedJwt(jwt: string, config: EdgeConfig): Promise<string> {
  try {
    await grantOfToken(jwt, config);
    return jwt;
  } catch (error) {
    const isInvalid = error instanceof HttpError && error.status === 401;
    throw isInvalid ? new AdvisedError("authFailed", error.message) : error;
  }
}

/** Calls a voter's gateway. Returns undefined for a refusal, whose reason is not for strangers. */
type AskVoter = <Result>(
  path: string,
  message: object,
  headers?: Record<string, string>,
) => Promise<Result | undefined>;

/** Runs `check`, which is the only call that a stranger's password can cause. Throws if it returns undefined. */
async function checkAtVoter<Result>(
  request: Request,
  config: EdgeConfig,
  credentials: NameAndPassword,
  check: (ask: AskVoter) => Promise<Result | undefined>,
): Promise<Result> {
  if (config.voters === undefined) throw wrongPassword("users sign in at the members");
  if (!config.settings.servesAnonymous) {
    throw wrongPassword("users can't sign in while QUORATE_ANONYMOUS is off");
  }
  const address = networkOf(request);
  const attempt = { ...credentials, address, store: config.store?.name };
  const result = await config.limits.signIns.try(attempt, () => check(askerFor(config, address)));
  if (result === undefined) throw wrongPassword("or sign in as a user of the store");
  return result;
}

function askerFor(config: EdgeConfig, address: string): AskVoter {
  return async <Result>(path: string, message: object, given = {}) => {
    const body = utf8(JSON.stringify(message));
    const headers = { ...given, [ADDRESS_HEADER]: address };
    const { response } = await requestPeer(config, { path, headers, body, write: false });
    const text = await response.text();
    if (response.status === 429 || response.status > 500) {
      const text = "the store can't check the password now: try again";
      throw response.status === 429
        ? new StoreRefusedError("unavailable", text, { code: "rateLimited" })
        : new RpcError("unavailable", text, { code: "unreachable" });
    }
    return response.ok ? (JSON.parse(text) as Result) : undefined;
  };
}

function wrongPassword(users: string): RpcError {
  return new AdvisedError("authFailed", `use the edge's secret or a JWT as the password; ${users}`);
}
