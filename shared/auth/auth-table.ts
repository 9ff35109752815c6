/**
 * The replicated users, roles and permissions, by the rules of etcd's `AuthStore`. They are loaded
 * into memory at start and after a snapshot install, and change only in apply. This file owns the
 * table `auth`:
 *
 *     "enabled"        ->  nothing: authentication is on while the row exists
 *     "revision"       ->  8 bytes: grows with every change; absent: 1
 *     "role/" | name   ->  authpb.Role (`stored-users.ts`)
 *     "user/" | name   ->  authpb.User
 */
import {
  compareBytes,
  concatBytes,
  eightBytes,
  EMPTY,
  equalBytes,
  ownBytes,
  prefixEnd,
  readUint64,
  utf8,
} from "../base/bytes.ts";
import type { Bytes } from "../base/bytes.ts";
import type { BackendReader, BatchWriter } from "../backend/backend.ts";
import type { AuthChange, Author, Permission } from "../wire/command.ts";
import { KeyRanges } from "./key-ranges.ts";
import type { KeyRange } from "../base/key-value.ts";
import { byBytes, decodeRole, decodeUser, encodeRole, encodeUser } from "./stored-users.ts";
import type { Role, User } from "./stored-users.ts";

/** The name of the user and of the role that may do everything. */
export const ROOT = "root";

/** The author of the cluster's own commands. No user can have an empty name. */
export const CLUSTER: Author = { user: "", revision: 0 };

export const ENABLED_ROW = utf8("enabled");
export const REVISION_ROW = utf8("revision");
export const ROLE_PREFIX = utf8("role/");
export const USER_PREFIX = utf8("user/");
/** etcd's auth revision before the first change. */
const FIRST_REVISION = 1;

/** The auth errors, by their names in the error table. */
export type AuthRefusal =
  | "rootUserNotExist"
  | "rootRoleNotExist"
  | "userAlreadyExist"
  | "userEmpty"
  | "userNotFound"
  | "roleAlreadyExist"
  | "roleNotFound"
  | "roleEmpty"
  | "authFailed"
  | "authNotEnabled"
  | "permissionDenied"
  | "roleNotGranted"
  | "permissionNotGranted"
  | "invalidAuthMgmt"
  | "authOldRevision";

interface Granted {
  readonly read: KeyRanges;
  readonly write: KeyRanges;
}

export class AuthTable {
  #isEnabled = false;
  #revision = FIRST_REVISION;
  #users = new Map<string, User>();
  #roles = new Map<string, Role>();
  /** Caches the merged permissions of each user that has made a request since the last change. */
  readonly #granted = new Map<string, Granted>();

  constructor(backend: BackendReader) {
    this.load(backend);
  }

  /** Reloads everything from the backend. */
  load(backend: BackendReader): void {
    this.#isEnabled = backend.get("auth", ENABLED_ROW) !== undefined;
    const revision = backend.get("auth", REVISION_ROW);
    this.#revision = revision === undefined ? FIRST_REVISION : readUint64(revision, 0);
    this.#users = new Map();
    this.#roles = new Map();
    this.#granted.clear();
    eachRow(backend, USER_PREFIX, (value) => {
      const user = decodeUser(value);
      this.#users.set(user.name, user);
    });
    eachRow(backend, ROLE_PREFIX, (value) => {
      const role = decodeRole(value);
      this.#roles.set(role.name, role);
    });
  }

  get isEnabled(): boolean {
    return this.#isEnabled;
  }

  get revision(): number {
    return this.#revision;
  }

  user(name: string): User | undefined {
    return this.#users.get(name);
  }

  role(name: string): Role | undefined {
    return this.#roles.get(name);
  }

  get userNames(): readonly string[] {
    return [...this.#users.keys()].sort(byBytes);
  }

  get roleNames(): readonly string[] {
    return [...this.#roles.keys()].sort(byBytes);
  }

  // Authorization. While authentication is off, everybody may do everything.

  /** Returns why the author may not act as `root`, or undefined. */
  rootRefusal(author: Author | undefined): AuthRefusal | undefined {
    if (!this.#isEnabled || author === CLUSTER || author?.user === "") return undefined;
    if (author === undefined) return "userEmpty";
    const user = this.#users.get(author.user);
    if (user === undefined) return "userNotFound";
    return user.roles.includes(ROOT) ? undefined : "permissionDenied";
  }

  /** Whether users or roles have changed since the author was authenticated. */
  isStale(author: Author | undefined): boolean {
    return author !== undefined && author.user !== "" && author.revision < this.#revision;
  }

  /** Returns why the author may not read or write the whole range, or undefined. */
  rangeRefusal(
    author: Author | undefined,
    access: "read" | "write",
    range: KeyRange,
  ): AuthRefusal | undefined {
    if (!this.#isEnabled || author?.user === "") return undefined;
    if (author === undefined) return "userEmpty";
    if (this.isStale(author)) return "authOldRevision";
    return this.mayAccess(author.user, access, range) ? undefined : "permissionDenied";
  }

  /** Checks a range for a user who is already authenticated. */
  mayAccess(name: string, access: "read" | "write", range: KeyRange): boolean {
    const user = this.#users.get(name);
    if (user === undefined) return false;
    return user.roles.includes(ROOT) || this.#grantedTo(user)[access].covers(range);
  }

  /** Returns the end of the permitted range that contains `key`; undefined if it is unbounded. */
  accessEnd(name: string, access: "read" | "write", key: Bytes): Bytes | undefined {
    const user = this.#users.get(name);
    return user && this.#grantedTo(user)[access].endFrom(key);
  }

  #grantedTo(user: User): Granted {
    const known = this.#granted.get(user.name);
    if (known !== undefined) return known;
    const all = user.roles.flatMap((role) => this.#roles.get(role)?.permissions ?? []);
    const granted = {
      read: new KeyRanges(all.filter(({ type }) => type !== "write")),
      write: new KeyRanges(all.filter(({ type }) => type !== "read")),
    };
    this.#granted.set(user.name, granted);
    return granted;
  }

  // Changes, called inside `Backend.apply`. A refused change has no effect.

  change(change: AuthChange, to: BatchWriter): AuthRefusal | undefined {
    switch (change.kind) {
      case "enable":
        return this.#enable(to);
      case "disable":
        if (!this.#isEnabled) return undefined;
        this.#isEnabled = false;
        to.delete("auth", ENABLED_ROW);
        return this.#changed(to);
      case "signIn":
        if (!this.#isEnabled) return "authNotEnabled";
        return change.revision === this.#revision ? undefined : "authOldRevision";
      case "roleAdd":
      case "roleDelete":
      case "roleGrant":
      case "roleRevoke":
        return this.#changeRole(change, to);
      default:
        return this.#changeUser(change, to);
    }
  }

  #enable(to: BatchWriter): AuthRefusal | undefined {
    if (this.#isEnabled) return undefined;
    const root = this.#users.get(ROOT);
    if (root === undefined) return "rootUserNotExist";
    if (!root.roles.includes(ROOT)) return "rootRoleNotExist";
    this.#isEnabled = true;
    to.put("auth", ENABLED_ROW, EMPTY);
    return undefined;
  }

  #changeUser(
    change: Extract<AuthChange, { kind: `user${string}` }>,
    to: BatchWriter,
  ): AuthRefusal | undefined {
    const { user: name } = change;
    const user = this.#users.get(name);
    if (change.kind === "userAdd") {
      if (name === "") return "userEmpty";
      if (user !== undefined) return "userAlreadyExist";
      this.#setUser({ name, passwordHash: change.passwordHash, roles: [] }, to);
      return this.#changed(to);
    }
    if (change.kind === "userDelete" && this.#isEnabled && name === ROOT) return "invalidAuthMgmt";
    if (change.kind === "userRevoke" && this.#isEnabled && name === ROOT && change.role === ROOT) {
      return "invalidAuthMgmt";
    }
    if (user === undefined) return "userNotFound";
    switch (change.kind) {
      case "userDelete":
        this.#users.delete(name);
        to.delete("auth", rowOf(USER_PREFIX, name));
        break;
      case "userPassword":
        // A user that was created without a password never gets one.
        if (user.passwordHash !== undefined) {
          this.#setUser({ ...user, passwordHash: change.passwordHash }, to);
        }
        break;
      case "userGrant":
        if (change.role !== ROOT && !this.#roles.has(change.role)) return "roleNotFound";
        if (user.roles.includes(change.role)) return undefined;
        this.#setUser({ ...user, roles: [...user.roles, change.role].sort(byBytes) }, to);
        break;
      default:
        if (!user.roles.includes(change.role)) return "roleNotGranted";
        this.#setUser(without(user, change.role), to);
    }
    return this.#changed(to);
  }

  #changeRole(
    change: Extract<AuthChange, { kind: `role${string}` }>,
    to: BatchWriter,
  ): AuthRefusal | undefined {
    const { role: name } = change;
    const role = this.#roles.get(name);
    if (change.kind === "roleAdd") {
      if (name === "") return "roleEmpty";
      if (role !== undefined) return "roleAlreadyExist";
      this.#setRole({ name, permissions: [] }, to);
      return this.#changed(to);
    }
    if (change.kind === "roleDelete" && this.#isEnabled && name === ROOT) return "invalidAuthMgmt";
    if (change.kind === "roleGrant" && !isValid(change.permission)) return "invalidAuthMgmt";
    if (role === undefined) return "roleNotFound";
    if (change.kind === "roleDelete") {
      this.#roles.delete(name);
      to.delete("auth", rowOf(ROLE_PREFIX, name));
      for (const user of this.#users.values()) {
        if (user.roles.includes(name)) this.#setUser(without(user, name), to);
      }
      return this.#changed(to);
    }
    const range = change.kind === "roleGrant" ? change.permission : change;
    const others = role.permissions.filter((each) => !isSameRange(each, range));
    const isKnown = others.length < role.permissions.length;
    if (change.kind === "roleRevoke") {
      if (!isKnown) return "permissionNotGranted";
      this.#setRole({ name, permissions: others }, to);
    } else {
      const { permission } = change;
      const permissions = isKnown
        ? role.permissions.map((each) => (isSameRange(each, range) ? permission : each))
        : [...others, permission].sort(byKey);
      this.#setRole({ name, permissions }, to);
    }
    return this.#changed(to);
  }

  #changed(to: BatchWriter): undefined {
    this.#revision += 1;
    this.#granted.clear();
    to.put("auth", REVISION_ROW, eightBytes(this.#revision));
  }

  #setUser(user: User, to: BatchWriter): void {
    // A command's bytes are views, which would keep a whole message of the log in memory.
    const passwordHash = user.passwordHash && ownBytes(user.passwordHash);
    this.#users.set(user.name, { ...user, passwordHash });
    to.put("auth", rowOf(USER_PREFIX, user.name), encodeUser(user));
  }

  #setRole(role: Role, to: BatchWriter): void {
    const permissions = role.permissions.map(({ type, key, rangeEnd }) => ({
      type,
      key: ownBytes(key),
      rangeEnd: ownBytes(rangeEnd),
    }));
    this.#roles.set(role.name, { ...role, permissions });
    to.put("auth", rowOf(ROLE_PREFIX, role.name), encodeRole(role));
  }
}

/** Writes another cluster's users and roles as rows of the table, for a snapshot restore. */
export function writeAuth(
  to: BatchWriter,
  state: {
    readonly isEnabled: boolean;
    readonly revision: number;
    readonly users: readonly User[];
    readonly roles: readonly Role[];
  },
): void {
  to.put("auth", REVISION_ROW, eightBytes(Math.max(FIRST_REVISION, state.revision)));
  if (state.isEnabled) to.put("auth", ENABLED_ROW, EMPTY);
  for (const user of state.users) to.put("auth", rowOf(USER_PREFIX, user.name), encodeUser(user));
  for (const role of state.roles) to.put("auth", rowOf(ROLE_PREFIX, role.name), encodeRole(role));
}

function eachRow(backend: BackendReader, prefix: Bytes, visit: (value: Bytes) => void): void {
  backend.scan("auth", { start: prefix, end: prefixEnd(prefix) }, (_key, value) => {
    visit(value);
    return true;
  });
}

function rowOf(prefix: Bytes, name: string): Bytes {
  return concatBytes(prefix, utf8(name));
}

function without(user: User, role: string): User {
  return { ...user, roles: user.roles.filter((each) => each !== role) };
}

function isSameRange(a: KeyRange, b: KeyRange): boolean {
  return equalBytes(a.key, b.key) && equalBytes(a.rangeEnd, b.rangeEnd);
}

/** Orders permissions as etcd does. Those with the same start key keep the order of their grants. */
function byKey(a: Permission, b: Permission): number {
  return compareBytes(a.key, b.key);
}

function isValid({ key, rangeEnd }: Permission): boolean {
  if (key.length === 0) return false;
  const isOpen = rangeEnd.length === 1 && rangeEnd[0] === 0;
  return rangeEnd.length === 0 || isOpen || compareBytes(key, rangeEnd) < 0;
}
