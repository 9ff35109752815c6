/**
 * The Auth service: users, roles and sign-in. Passwords are hashed and compared here, before
 * anything is proposed, so the log contains neither passwords nor tokens. Reads are linearizable,
 * as in etcd.
 */
import { RpcError, rpcError } from "../../../api/errors.ts";
import { ROOT } from "../../../auth/auth-table.ts";
import { describeChange } from "../../../auth/describe-change.ts";
import { bytesOfBase64 } from "../../../base/base64.ts";
import { EMPTY, textOf, utf8 } from "../../../base/bytes.ts";
import type { AuthChange, Permission } from "../../../wire/command.ts";
import { DEFAULT_SIGN_IN } from "../../peer.ts";
import type { SignInConfig } from "../../peer.ts";
import { OWN_CALL } from "../../services.ts";
import type {
  AuthService,
  CallContext,
  Credentials,
  Header,
  NameAndPassword,
  NewPassword,
  PlainAuthChange,
} from "../../services.ts";
import type { Need } from "./access.ts";
import { checkAffordable } from "./bcrypt-budget.ts";
import type { ServiceContext } from "../context.ts";
import { headerOnly } from "../context.ts";
import type { SimpleTokens } from "./simple-tokens.ts";

/** bcrypt ignores further bytes. */
const PASSWORD_BYTES_MAX = 72;
/** The permission of the role `root`, whatever it was granted. */
const ALL_KEYS: Permission = { type: "readWrite", key: EMPTY, rangeEnd: Uint8Array.of(0) };
const LINEARIZABLE = { serializable: false };

export class ReplicatedUsers implements AuthService {
  readonly #context: ServiceContext;
  readonly #tokens: SimpleTokens;
  readonly #config: SignInConfig;

  constructor(context: ServiceContext, tokens: SimpleTokens) {
    this.#context = context;
    this.#tokens = tokens;
    this.#config = context.config.signIn ?? DEFAULT_SIGN_IN;
  }

  get isEnabled(): boolean {
    return this.#context.access.isAuthEnabled;
  }

  opens(caller: Credentials): boolean {
    return this.#context.access.opens(caller);
  }

  status(call: CallContext): Promise<{ header: Header; isEnabled: boolean; revision: number }> {
    // A caller without credentials gets a response too. An invalid token gets an error.
    const isValid: Need = () => undefined;
    return this.#context.atReadPoint(LINEARIZABLE, call, isValid, () => {
      const { isEnabled, revision } = this.#context.state.users;
      return { header: this.#context.header(), isEnabled, revision };
    });
  }

  async authenticate(
    credentials: NameAndPassword,
    call: CallContext,
  ): Promise<{ header: Header; token: string }> {
    // The password may have changed a moment ago.
    await this.#context.atReadPoint(LINEARIZABLE, call, "nothing", () => undefined);
    if (!this.#context.access.isAuthEnabled) throw rpcError("authNotEnabled");
    const { host, passwords } = this.#context;
    const { name } = credentials;
    const deadline = host.now() + this.#context.consensus.requestMilliseconds;
    for (;;) {
      const revision = await passwords.check(credentials, call);
      try {
        return await this.#signIn({ name, revision }, call);
      } catch (error) {
        // The users have changed since the password was verified, possibly the password itself.
        const isStale = error instanceof RpcError && error.code === "authOldRevision";
        if (!isStale || host.now() > deadline) throw error;
      }
    }
  }

  async addUser(
    {
      name,
      password,
      hashedPassword,
    }: Omit<NewPassword, "password"> & { readonly password: string | undefined },
    call: CallContext,
  ): Promise<{ header: Header }> {
    await this.#context.admit(call, "root");
    // etcd ignores `hashedPassword` here, which would leave this user with an empty password.
    if (password === "" && hashedPassword) {
      return this.#propose(
        { kind: "userAdd", user: name, passwordHash: this.#givenHash(hashedPassword) },
        call,
      );
    }
    const passwordHash = password === undefined ? undefined : await this.#hash(password);
    return this.#propose({ kind: "userAdd", user: name, passwordHash }, call);
  }

  async changePassword(
    { name, password, hashedPassword }: NewPassword,
    call: CallContext,
  ): Promise<{ header: Header }> {
    await this.#context.admit(call, "root");
    // As in etcd, a hash takes precedence, and without either the user can't sign in.
    let passwordHash: Uint8Array = EMPTY;
    if (hashedPassword) passwordHash = this.#givenHash(hashedPassword);
    else if (password !== "") passwordHash = await this.#hash(password);
    return this.#propose({ kind: "userPassword", user: name, passwordHash }, call);
  }

  change(change: PlainAuthChange, call: CallContext): Promise<{ header: Header }> {
    return this.#propose(change, call);
  }

  user(name: string, call: CallContext): Promise<{ header: Header; roles: readonly string[] }> {
    const isOwn: Need = ({ users, author }) =>
      author?.user === name ? undefined : users.rootRefusal(author);
    return this.#context.atReadPoint(LINEARIZABLE, call, isOwn, () => {
      const user = this.#context.state.users.user(name);
      if (user === undefined) throw rpcError("userNotFound");
      return { header: this.#context.header(), roles: user.roles };
    });
  }

  role(
    name: string,
    call: CallContext,
  ): Promise<{ header: Header; permissions: readonly Permission[] }> {
    const hasIt: Need = ({ users, author }) => {
      const roles = author === undefined ? undefined : users.user(author.user)?.roles;
      return roles?.includes(name) === true ? undefined : users.rootRefusal(author);
    };
    return this.#context.atReadPoint(LINEARIZABLE, call, hasIt, () => {
      const role = this.#context.state.users.role(name);
      if (role === undefined) throw rpcError("roleNotFound");
      const permissions = name === ROOT ? [ALL_KEYS] : role.permissions;
      return { header: this.#context.header(), permissions };
    });
  }

  users(call: CallContext): Promise<{ header: Header; names: readonly string[] }> {
    return this.#names(call, "userNames");
  }

  roles(call: CallContext): Promise<{ header: Header; names: readonly string[] }> {
    return this.#names(call, "roleNames");
  }

  #names(call: CallContext, which: "userNames" | "roleNames") {
    return this.#context.atReadPoint(LINEARIZABLE, call, "root", () => ({
      header: this.#context.header(),
      names: this.#context.state.users[which],
    }));
  }

  async #propose(change: AuthChange, call: CallContext): Promise<{ header: Header }> {
    const response = await this.#context.write({ kind: "auth", change }, call, headerOnly);
    const described = describeChange(change);
    if (described !== undefined) {
      const { request, user, role, permission, key, rangeEnd } = described;
      this.#context.host.report("info", "changed users or roles", {
        request,
        "user-name": user,
        "role-name": role,
        permission,
        key: key && textOf(key),
        "range-end": rangeEnd && textOf(rangeEnd),
        from: call.from,
      });
    }
    return response;
  }

  async #signIn(
    { name, revision }: { readonly name: string; readonly revision: number },
    call: CallContext,
  ): Promise<{ header: Header; token: string }> {
    const { signedTokens } = this.#config;
    if (signedTokens !== undefined) {
      const token = await signedTokens.sign({ user: name, revision });
      if (token === undefined) throw rpcError("tokenVerifyOnly");
      return { header: this.#context.header(), token };
    }
    const secret = this.#tokens.create();
    const tokenHash = this.#tokens.hashOf(secret);
    const change = { kind: "signIn", user: name, revision, tokenHash } as const;
    // The member proposes this in its own name, because the caller has no token yet.
    const { timeoutMilliseconds, requireLeader } = call;
    const own = { ...OWN_CALL, timeoutMilliseconds, requireLeader };
    const { header } = await this.#propose(change, own);
    return { header, token: `${secret}.${this.#context.state.appliedIndex}` };
  }

  #givenHash(base64: string): Uint8Array {
    const hash = decodeHash(base64);
    if (this.#config.blocksEventLoop === true) checkAffordable(textOf(hash));
    return hash;
  }

  async #hash(password: string): Promise<Uint8Array> {
    if (utf8(password).length > PASSWORD_BYTES_MAX) throw rpcError("passwordTooLong");
    return utf8(await this.#context.host.passwords.hash(password, this.#config.bcryptCost));
  }
}

/** The modular crypt format of bcrypt: version, cost from 4 to 31, salt and hash. */
const BCRYPT_HASH = /^\$2[aby]\$(0[4-9]|[12]\d|3[01])\$[./A-Za-z0-9]{53}$/;

/** Refuses anything but a bcrypt hash, because no password could match it. */
function decodeHash(base64: string): Uint8Array {
  const hash = bytesOfBase64(base64);
  if (hash !== undefined && BCRYPT_HASH.test(textOf(hash))) return hash;
  throw new RpcError("invalidArgument", "hashedPassword must be a bcrypt hash in base64", {
    code: "invalidArgument",
  });
}
