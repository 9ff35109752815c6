/**
 * Turns a service binding's `props` into its grant. A binding without props may do everything, so a
 * prop that isn't understood fails every call: a typo must not lift the restrictions.
 */
import { RpcError } from "../../../shared/api/errors.ts";
import { utf8 } from "../../../shared/base/bytes.ts";
import type { Bytes } from "../../../shared/base/bytes.ts";
import { refuse } from "../../../shared/api/arguments.ts";
import { bindingCaller } from "../../auth/caller-name.ts";
import { EVERYTHING } from "../../auth/grant.ts";
import type { Grant } from "../../auth/grant.ts";
import { PROP_NAMES } from "../../auth/permissions.ts";
import { tenantOf } from "../../auth/tenant.ts";
import { parseStorePatterns, PATTERNS_EXPECTED } from "../../auth/store-patterns.ts";

/** The binding's permissions. `read` and `write` are key prefixes. */
export interface StoreProps {
  readonly read?: readonly string[];
  readonly write?: readonly string[];
  readonly tenant?: string;
  /** The named store that the binding's methods use, in place of the default store. */
  readonly store?: string;
  /** The patterns of the stores that the binding may use. The default is the one that its methods use. */
  readonly stores?: readonly string[];
}

export function grantOfProps(props: StoreProps = {}): Grant {
  if (typeof props !== "object" || props === null || Array.isArray(props)) {
    throw invalidProps("they must be an object");
  }
  const unknown = Object.keys(props).find((name) => !PROP_NAMES.includes(name));
  if (unknown !== undefined) {
    throw invalidProps(
      `${JSON.stringify(unknown)} is unknown: use ${PROP_NAMES.join(", ")}, or with KVEntrypoint namespace`,
    );
  }
  const { read, write, tenant, store, stores: patterns } = props;
  const stores = parseStorePatterns(patterns ?? store ?? "");
  if (stores === undefined) refuse("the binding's stores", PATTERNS_EXPECTED, patterns ?? store);
  if (read === undefined && write === undefined && tenant === undefined) {
    // A missing value, such as the tenant of a user who has none, must not allow everything.
    const missing = ["read", "write", "tenant"].find((name) => name in props);
    if (missing !== undefined)
      throw invalidProps(`${missing} is undefined: give it a value, or omit it`);
    return (patterns ?? store) === undefined ? EVERYTHING : { ...EVERYTHING, stores };
  }
  if (tenant !== undefined && typeof tenant !== "string") {
    throw invalidProps("tenant must be a string");
  }
  const writable = prefixesOf("write", write);
  return {
    stores,
    caller: bindingCaller(tenant, [read, write]),
    admin: false,
    read: prefixesOf("read", read),
    write: writable,
    tenant: tenant === undefined ? undefined : tenantOf(tenant, writable),
    expiresAt: Number.POSITIVE_INFINITY,
  };
}

function prefixesOf(name: string, value: unknown = []): Bytes[] {
  if (Array.isArray(value) && value.every((each) => typeof each === "string")) {
    return value.map((each) => utf8(each));
  }
  throw invalidProps(`${name} must be a list of key prefixes, such as ["config/"]`);
}

function invalidProps(text: string): RpcError {
  return new RpcError("failedPrecondition", `the binding's props are invalid: ${text}`, {
    code: "misconfigured",
  });
}
