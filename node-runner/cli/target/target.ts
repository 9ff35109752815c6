/**
 * The cluster that a command's flags name: members (`--endpoints`, `--discovery-srv`) or an edge
 * (`--edge`). Every command gets its clients here, so none can ignore one of these flags.
 */
import { storeNameFault, storePath } from "../../../shared/api/stores.ts";
import { hidePasswords } from "../../../shared/base/hide-passwords.ts";
import { OWN_LABELS } from "../../../shared/transport/labeled-caller.ts";
import type { ClusterClient } from "../../network/client/cluster-client.ts";
import { userAndPassword } from "../../network/client/credentials.ts";
import type { Credentials } from "../../network/client/credentials.ts";
import type { EdgeOptions } from "../../network/client/edge-client.ts";
import { parseEndpoint } from "../../network/client/endpoint.ts";
import type { Endpoint } from "../../network/client/endpoint.ts";
import { KEEPALIVE_DEFAULTS } from "../../network/client/keepalive.ts";
import { MemberClient } from "../../network/client/member-client.ts";
import type { MemberOptions } from "../../network/client/member-client.ts";
import type { Member } from "../../network/client/messages.ts";
import { environmentName } from "../input/arguments.ts";
import { CommandFailure, memoized } from "../command.ts";
import type { ParsedArgs } from "../command.ts";

/** Something that a client can be made for. The caller closes the client. */
export interface Address {
  /** It is printed, so it holds no password. */
  readonly name: string;
  connect(): Promise<ClusterClient>;
}

/** `connect` returns a client that fails over between all endpoints. */
export interface Target extends Address {
  readonly isEdge: boolean;
  /** Each endpoint that the flags name, by itself. */
  readonly endpoints: readonly Address[];
  /** How one member is reached: at its client URLs, or through the edge. */
  addressesOf(member: Member): readonly Address[];
}

/** The prefix of the flags: `make-mirror` has a second set for its destination. */
export type Side = "" | "dest-";

export const TARGET_FLAGS = ["endpoints", "discovery-srv", "edge"] as const;

/**
 * Which of `TARGET_FLAGS` names the target; undefined if none does. A flag overrides a variable.
 * Two flags, or two variables, are refused, because either could be meant.
 */
export function targetFlagOf(parsed: ParsedArgs): (typeof TARGET_FLAGS)[number] | undefined {
  const set = TARGET_FLAGS.filter(
    (flag) => parsed.has(flag) && (flag === "endpoints" || parsed.text(flag) !== ""),
  );
  const flags = set.filter((flag) => parsed.isFlag(flag));
  // As in `--edge=$EDGE` with the variable unset.
  if (flags.length === 0 && parsed.isFlag("edge")) throw new CommandFailure(EMPTY_EDGE);
  const chosen = flags.length > 0 ? flags : set;
  if (chosen.length <= 1) return chosen[0];
  const names = chosen.map((flag) => (flags.length > 0 ? `--${flag}` : environmentName(flag)));
  throw new CommandFailure(`${names.join(" and ")} each name a target: keep only one`);
}

export const EMPTY_EDGE = "--edge is empty: pass the edge's URL";

/** Reads the flags once per command, so DNS and the password prompt are asked once. */
export const targetOf = memoized(async (parsed): Promise<Target> => {
  const flag = targetFlagOf(parsed);
  if (flag === "edge") return edgeTarget(parsed, parsed.text("edge"));
  const names =
    flag === "discovery-srv"
      ? await (await import("./discovery.ts")).discover(parsed)
      : splitNames(parsed.list("endpoints").join(","));
  if (names.length === 0) throw new CommandFailure("--endpoints names no member: pass host:port");
  return memberTarget(parsed, names);
});

/** Runs `body` with a client for the command's target, and closes the client afterwards. */
export async function withClient<Result>(
  parsed: ParsedArgs,
  body: (client: ClusterClient) => Promise<Result>,
): Promise<Result> {
  return withClientAt(await targetOf(parsed), body);
}

export async function withClientAt<Result>(
  address: Address,
  body: (client: ClusterClient) => Promise<Result>,
): Promise<Result> {
  const client = await address.connect();
  try {
    return await body(client);
  } finally {
    client.close();
  }
}

export function splitNames(list: string): string[] {
  const names = list.split(",").map((name) => hidePasswords(name.trim()));
  return names.filter((name) => name !== "");
}

/** `overrides` replace options that the flags set. */
export async function memberTarget(
  parsed: ParsedArgs,
  names: readonly string[],
  side: Side = "",
  overrides: Partial<MemberOptions> = {},
): Promise<Target> {
  // A variable counts too: the keys would otherwise be written to another store than intended.
  if (parsed.has(`${side}store`)) {
    throw new CommandFailure(`--${side}store is for an edge: pass its URL with --${side}edge`);
  }
  const credentials = "credentials" in overrides ? undefined : await credentialsOf(parsed, side);
  const secret = credentials === undefined ? memberSecret(parsed, side) : undefined;
  const connect = async (own: readonly string[], more: Partial<MemberOptions> = {}) =>
    new MemberClient({
      ...(await transportOf(
        parsed,
        side,
        own.map((name) => memberEndpoint(parsed, side, name)),
      )),
      token: (side === "" && parsed.text("auth-jwt-token")) || secret,
      credentials,
      ...overrides,
      ...more,
    });
  const signInElsewhere = async (): Promise<string | undefined> => {
    const client = await connect(names);
    return client.signIn().finally(() => client.close());
  };
  const addressOf = (name: string): Address => ({
    name,
    connect: () => connect([name], { signInElsewhere }),
  });
  return {
    name: names.join(", "),
    isEdge: false,
    connect: () => connect(names),
    endpoints: names.map(addressOf),
    addressesOf: ({ clientURLs }) => clientURLs.map(addressOf),
  };
}

/** Returns `--token`, unless it is a variable that belongs to the edge of another variable. */
function memberSecret(parsed: ParsedArgs, side: Side): string | undefined {
  const flag = `${side}token`;
  if (!parsed.has(flag) || (!parsed.isFlag(flag) && parsed.has(`${side}edge`))) return undefined;
  return tokenOf(parsed, side) || undefined;
}

export function tokenOf(parsed: ParsedArgs, side: Side): string {
  // A secret that was read from a file may end with a line break.
  const token = parsed.text(`${side}token`).trim();
  if (/[^\t -~\u0080-\u00ff]/.test(token)) {
    throw new CommandFailure(`--${side}token has characters that an HTTP header can't carry`);
  }
  return token;
}

/** An endpoint without a scheme uses TLS if any TLS flag is set. */
function memberEndpoint(parsed: ParsedArgs, side: Side, name: string): Endpoint {
  const isSecure =
    ["cacert", "cert"].some((flag) => parsed.text(`${side}${flag}`) !== "") ||
    parsed.boolean(`${side}insecure-skip-tls-verify`) ||
    !parsed.boolean(`${side}insecure-transport`);
  const endpoint = parseEndpoint(name, isSecure);
  if (!("problem" in endpoint)) return endpoint;
  throw new CommandFailure(`--endpoints: "${name}" ${endpoint.problem}`);
}

/** `store` is the name of one of the edge's stores, or empty for its default store. */
export async function edgeTarget(
  parsed: ParsedArgs,
  urls: string,
  side: Side = "",
  store = parsed.has(`${side}store`) ? parsed.text(`${side}store`) : "",
): Promise<Target & { readonly options: EdgeOptions }> {
  const signIn = [`${side}user`, ...(side === "" ? ["auth-jwt-token"] : [])];
  const unused = signIn.find((flag) => parsed.has(flag) && parsed.text(flag) !== "");
  if (unused !== undefined) {
    throw new CommandFailure(`--${unused} is for members: an edge takes --${side}token`);
  }
  const endpoints = edgeEndpoints(parsed, urls, side, store);
  const { EdgeClient } = await import("../../network/client/edge-client.ts");
  const token = tokenOf(parsed, side);
  const options = {
    ...(await transportOf(parsed, side, endpoints)),
    token,
    label: OWN_LABELS.commands,
  };
  const name = endpoints.map((each) => each.name).join(",");
  const edge = { name, connect: () => Promise.resolve(new EdgeClient(options)) };
  return {
    ...edge,
    options,
    isEdge: true,
    endpoints: [edge],
    addressesOf: ({ ID: memberId, name: member }) => [
      {
        name: `${name}#${member || memberId.toString(16)}`,
        connect: () => Promise.resolve(new EdgeClient({ ...options, memberId })),
      },
    ],
  };
}

/** Returns the URLs of an edge, each with the path of `store` if that is not empty. */
export function edgeEndpoints(
  parsed: ParsedArgs,
  urls: string,
  side: Side,
  store: string,
): Endpoint[] {
  const isNamed = store !== "" || parsed.isFlag(`${side}store`);
  const fault = isNamed ? storeNameFault(store) : undefined;
  if (fault !== undefined) throw new CommandFailure(`--${side}store: ${fault}`);
  const endpoints = splitNames(urls).map((name) => {
    const url = isNamed ? name.replace(/\/+$/, "") + storePath(store) : name;
    const isUrl = /^(http|ws)s?:\/\/[^?#]+$/.test(name);
    const endpoint = isUrl ? parseEndpoint(url.replace(/^ws/, "http"), false) : undefined;
    if (endpoint !== undefined && !("problem" in endpoint)) return endpoint;
    throw new CommandFailure(
      `--${side}edge is "${name}": it must be a URL, such as https://edge.example.com`,
    );
  });
  if (endpoints.length === 0) throw new CommandFailure(EMPTY_EDGE);
  return endpoints;
}

async function transportOf(parsed: ParsedArgs, side: Side, endpoints: readonly Endpoint[]) {
  const callMilliseconds = parsed.milliseconds("command-timeout");
  const hasTls = endpoints.some(({ isSecure }) => isSecure);
  return {
    endpoints,
    tls: hasTls ? (await import("./tls-options.ts")).tlsOptions(parsed, side) : {},
    // As with etcdctl, 0 leaves only the limit of the call.
    dialMilliseconds: parsed.milliseconds("dial-timeout") || callMilliseconds,
    callMilliseconds,
    keepalive: {
      // etcd disconnects a client that pings more often than every 5 s.
      intervalMilliseconds: Math.max(
        parsed.milliseconds("keepalive-time"),
        KEEPALIVE_DEFAULTS.intervalMilliseconds,
      ),
      timeoutMilliseconds:
        parsed.milliseconds("keepalive-timeout") || KEEPALIVE_DEFAULTS.timeoutMilliseconds,
    },
  };
}

/** Prompts for the password if no flag has it. */
async function credentialsOf(parsed: ParsedArgs, side: Side): Promise<Credentials | undefined> {
  const user = parsed.text(`${side}user`);
  if (user === "") return undefined;
  const { name, password } = userAndPassword(user, parsed.text(`${side}password`));
  if (name === "") throw new CommandFailure(`--${side}user has no name before the colon`);
  if (password !== undefined) return { name, password };
  const { askPassword } = await import("../input/password.ts");
  return {
    name,
    password: await askPassword(side === "" ? "Password: " : "Destination Password: "),
  };
}
