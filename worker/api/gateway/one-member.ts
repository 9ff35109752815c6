/**
 * Routes an operator's request to one particular member, without failover. The header
 * `x-quorate-member` or the query parameter `member` names it, by its id in hexadecimal or by its name.
 */
import { RpcError, rpcError } from "../../../shared/api/errors.ts";
import { utf8 } from "../../../shared/base/bytes.ts";
import { FixedRing } from "../../../shared/transport/endpoints.ts";
import type { EdgeConfig } from "../../upstream/edge-config.ts";
import { voterLabel, voterName } from "../../cluster/roster.ts";
import { voterId } from "../../cluster/voter-ids.ts";
import type { Exchange } from "../exchange.ts";
import { HttpError } from "../../http/problem.ts";
import { requestPeer } from "../../upstream/peer-request.ts";
import type { VoterRing } from "../../upstream/voters/voter-ring.ts";
import { forwardedHeaders } from "./forwarded-headers.ts";
import { MEMBER_LIST_PATH } from "./paths.ts";
import type { Member } from "../../upstream/members/members.ts";

/** How far beyond the voters that the edge knows it looks for one that has joined since. */
const UNSEEN_VOTERS_MAX = 256;

interface MemberList {
  readonly header: { readonly member_id: string };
  readonly members: readonly { readonly ID: string; readonly name?: string }[];
}

/** Returns the edge's configuration, narrowed to the requested member if the request names one. */
export async function configForMember(exchange: Exchange): Promise<EdgeConfig> {
  const { request, config, grant } = exchange;
  const wanted = requestedMember(request);
  if (wanted === null) return config;
  if (grant?.admin !== true) throw rpcError("permissionDenied");
  const { voters, members } = config;
  if (voters !== undefined) return narrowed(config, voterNamed(voters, wanted));
  try {
    const searches = Array.from({ length: members.count }, (_, offset) =>
      findThrough(exchange, members.at(offset), wanted),
    );
    return narrowed(config, await Promise.any(searches));
  } catch (error) {
    const { errors } = error as AggregateError;
    const refusal = errors.find((each) => each instanceof HttpError);
    const text = `member ${wanted} doesn't respond, or is not among the edge's QUORATE_PEERS`;
    throw refusal ?? new RpcError("unavailable", text, { code: "unreachable" });
  }
}

export function requestedMember({ headers, url }: Request): string | null {
  return headers.get("x-quorate-member") ?? new URL(url).searchParams.get("member");
}

function narrowed(config: EdgeConfig, member: Member): EdgeConfig {
  return { ...config, members: new FixedRing([member]) };
}

function isNamed(wanted: string, id: bigint, name: string | undefined): boolean {
  return wanted === name || wanted.toLowerCase().replace(/^0+/, "") === id.toString(16);
}

function unknownMember(wanted: string): HttpError {
  return new HttpError(404, `no member has the id or name "${wanted}": see "quorate member list"`);
}

/** A voter's id is derived from its name, so this needs no call. */
function voterNamed({ numbers, objects }: VoterRing, wanted: string): Member {
  for (let number = 0; number <= Math.max(...numbers) + UNSEEN_VOTERS_MAX; number += 1) {
    const name = voterName(objects.cluster, number);
    const isWanted =
      isNamed(wanted, voterId(name), name) || wanted === voterLabel(objects.cluster, number);
    if (isWanted) return objects.member(number);
  }
  throw unknownMember(wanted);
}

/** Resolves with `endpoint` if it is the wanted member's. */
async function findThrough(exchange: Exchange, endpoint: Member, wanted: string): Promise<Member> {
  const { response } = await requestPeer(narrowed(exchange.config, endpoint), {
    path: MEMBER_LIST_PATH,
    headers: forwardedHeaders(exchange, MEMBER_LIST_PATH),
    body: utf8("{}"),
    write: false,
  });
  const body = JSON.parse(await response.text()) as MemberList & { readonly message?: string };
  if (response.status >= 500) throw new Error(`${endpoint.name} is unavailable`);
  if (!response.ok) throw new HttpError(response.status, `can't list the members: ${body.message}`);
  const member = body.members.find(({ ID, name }) => isNamed(wanted, BigInt(ID), name));
  if (member === undefined) throw unknownMember(wanted);
  if (member.ID !== body.header.member_id) throw new Error(`${endpoint.name} is another member`);
  return endpoint;
}
