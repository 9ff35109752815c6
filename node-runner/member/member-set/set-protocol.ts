/**
 * The requests between the members of a set, on the peer port and under the peer secret. Ids are
 * hexadecimal. Only the leader accepts a POST; any refusal is a 503 with the reason as text.
 *
 *   GET  /quorate/set                          -> Standing
 *   POST /quorate/set/join?ordinal=N&version=V -> Running, whose `member` is the caller's new id
 *   POST /quorate/set/leave?member=ID          -> Running
 */
import { Hono } from "hono";
import { messageOf } from "../../../shared/base/message-of.ts";
import type { MemberTable } from "../../../shared/peer/state/member-table.ts";
import { sameSecret } from "../../network/same-secret.ts";
import { sameUrls } from "../discovery/first-start-flags.ts";
import { askPeer } from "../peer-transport/peer-request.ts";
import type { PeerRequestOptions } from "../peer-transport/peer-request.ts";

export const SET_PATH = "/quorate/set";

/** Releases up to 0.5.0 join without naming their protocol version. This is the newest that they speak. */
const UNNAMED_VERSION = "9";

export type Change =
  | `join?ordinal=${number}${"" | `&version=${number}`}`
  | `leave?member=${string}`;

export interface Membership {
  readonly members: readonly {
    readonly id: string;
    readonly name: string;
    readonly peerUrls: readonly string[];
    readonly isLearner: boolean;
  }[];
  /** The ids of all former members. */
  readonly removed: readonly string[];
  /** True if the member that reports these lists must refill its storage before it can vote. */
  readonly isUnderRepair?: boolean;
}

interface Signed {
  /** The peer URL of the member that responds. A stale DNS name may lead to another than was asked. */
  readonly from: string;
}

/** A member that belongs to a cluster. */
export interface Running extends Signed, Membership {
  readonly state: "running";
  readonly cluster: string;
  readonly member: string;
  /** True if this is the leader, and a quorum has just confirmed its list. */
  readonly isCurrent: boolean;
}

/** A member that has data, and doesn't know yet whether it may start from them. */
export interface Starting extends Signed, Membership {
  readonly state: "starting";
  readonly cluster: string;
  readonly member: string;
  /** True if it may be about to force a new cluster. */
  readonly recovers: boolean;
}

/** A member that waits to join. It is "removed" if it still has data from before its removal. */
export interface Waiting extends Signed {
  readonly state: "empty" | "removed";
}

export type Standing = Running | Starting | Waiting;

/** One member's response, or why there was none. */
export type Reply = { readonly url: string } & (Standing | { state: "silent"; reason: string });

export function membershipOf(table: Pick<MemberTable, "members" | "removed">): Membership {
  return {
    members: table.members.map(({ id, name, peerUrls, isLearner }) => {
      return { id: id.toString(16), name, peerUrls, isLearner };
    }),
    removed: table.removed.map((id) => id.toString(16)),
  };
}

/** Takes a response as that of the member at `url`, unless another member gave it. */
export function replyOf(url: string, standing: Standing): Reply {
  // Members of 0.1.0 send neither `from` nor `removed`.
  const { from = url, removed = [] } = standing as Partial<Running>;
  if (sameUrls([from], [url])) return { removed, ...standing, url } as Reply;
  return { url, state: "silent", reason: `the name leads to ${from}` };
}

export function describeReply(reply: Reply): string {
  if (reply.state === "silent") return `${reply.url}: ${reply.reason}`;
  if (reply.state === "running") return `${reply.url} runs as member ${reply.member}`;
  if (reply.state === "starting") return `${reply.url} has the data of member ${reply.member}`;
  return `${reply.url} ${reply.state === "empty" ? "is empty" : "has a removed member's data"}`;
}

/** Sends a request to one member. It never rejects. */
export async function askSet(
  url: string,
  options: PeerRequestOptions,
  change?: Change,
): Promise<Reply> {
  try {
    const { status, body } =
      change === undefined
        ? await askPeer(url, SET_PATH, options)
        : await askPeer(url, `${SET_PATH}/${change}`, { ...options, method: "POST" });
    if (status === 404) throw new Error("it runs without --member-set-url");
    if (status !== 200) throw new Error(body.trim().slice(0, 200));
    return replyOf(url, JSON.parse(body) as Standing);
  } catch (error) {
    return { url, state: "silent", reason: messageOf(error) };
  }
}

export interface Joiner {
  readonly ordinal: number;
  /** The newest protocol version that it speaks. */
  readonly version: number;
}

export interface SetHandlers {
  standing(): Promise<Standing> | Standing;
  join?(joiner: Joiner): Promise<Running>;
  leave?(member: bigint): Promise<Running>;
}

/** The routes. `secrets` are the accepted peer secrets; it is empty if none is required. */
export function setRoutes(handlers: SetHandlers, secrets: readonly string[]): Hono {
  const app = new Hono();
  app.onError((error, context) => context.text(messageOf(error), 503));
  app.use(`${SET_PATH}/*`, async (context, next) => {
    const presented = context.req.header("authorization") ?? "";
    if (secrets.length > 0 && !secrets.some((each) => sameSecret(presented, `Bearer ${each}`))) {
      return context.text("the members' QUORATE_PEER_SECRET is needed", 401);
    }
    // A page may send a POST to any address, and always names its origin.
    if (context.req.header("origin") !== undefined) return context.text("for members only", 403);
    return next();
  });
  app.get(SET_PATH, async (context) => context.json(await handlers.standing()));
  app.post(`${SET_PATH}/:change{join|leave}`, async (context) => {
    if (handlers.join === undefined || handlers.leave === undefined) throw new Error("not running");
    const { ordinal = "", member = "", version = UNNAMED_VERSION } = context.req.query();
    const isJoin = context.req.param("change") === "join";
    if (isJoin && /^\d$/.test(ordinal) && /^\d{1,9}$/.test(version)) {
      const joiner = { ordinal: Number(ordinal), version: Number(version) };
      return context.json(await handlers.join(joiner));
    }
    if (!isJoin && /^[\da-f]{1,16}$/.test(member)) {
      return context.json(await handlers.leave(BigInt(`0x${member}`)));
    }
    return context.text("join needs ordinal=N&version=V, and leave needs member=ID", 400);
  });
  return app;
}
