/**
 * One poll of a purge (`purge.ts`) across the cluster. The members work one after another, so that only one disk
 * rewrites its database at a time. The client holds all the state, so each poll may go to another member.
 */
import { RpcError } from "../../../api/errors.ts";
import type { Bytes } from "../../../base/bytes.ts";
import { PURGE_TEXTS, type PeerCall, type PeerReply } from "../../../wire/peer-call.ts";
import { CALL_MILLISECONDS } from "../../repair/health-survey.ts";
import type { PurgeProgress, PurgeRequest } from "../../services.ts";
import type { ServiceContext } from "../context.ts";
import { applyNoOp, type Purge } from "./purge.ts";

/** Without texts, it only checks that all members could purge. */
export async function purgeRound(
  context: ServiceContext,
  own: Purge,
  request: PurgeRequest,
): Promise<PurgeProgress> {
  const { texts } = request;
  const { memberId } = context.config;
  const ids = context.state.members.members.map(({ id }) => id);
  checkTexts(texts);
  await Promise.all(ids.filter((id) => id !== memberId).map((id) => checkMember(context, id)));
  if (texts.length === 0) return { index: 0, pending: "" };
  const index = Math.min(request.index, context.state.appliedIndex) || (await applyNoOp(context));
  const call = { kind: "purge", index, texts } as const;
  for (const id of ids) {
    const reply = id === memberId ? own.respond(call) : await ask(context, id, call);
    if (reply.kind !== "purge") throw refusal(id, "has refused the call");
    if (reply.status === "failed") throw refusal(id, `fails as it ${reply.detail}`);
    if (reply.status === "running")
      return { index, pending: `member ${id.toString(16)} ${reply.detail}` };
  }
  return { index, pending: "" };
}

function checkTexts(texts: readonly Bytes[]): void {
  const { countMax, bytesMin, bytesMax } = PURGE_TEXTS;
  const fit = texts.every(({ length }) => length >= bytesMin && length <= bytesMax);
  if (fit && texts.length <= countMax) return;
  const text = `a purge takes at most ${countMax} texts of ${bytesMin} to ${bytesMax} bytes`;
  throw new RpcError("invalidArgument", text, { code: "invalidArgument" });
}

/** A member of 0.5.0 would close its link at a call that it doesn't know. */
async function checkMember(context: ServiceContext, id: bigint): Promise<void> {
  const reply = await ask(context, id, { kind: "database", copyFrom: undefined });
  if (reply.kind !== "database") throw refusal(id, "runs a release before 0.6.0");
  if (reply.health !== "whole") throw refusal(id, "has no whole database");
}

function ask({ host }: ServiceContext, id: bigint, call: PeerCall): Promise<PeerReply> {
  return host.transport.call(String(id), call, CALL_MILLISECONDS).catch(() => {
    throw refusal(id, "doesn't respond");
  });
}

function refusal(id: bigint, reason: string): RpcError {
  const text = `the purge is not done, because member ${id.toString(16)} ${reason}. Mend that, and purge again`;
  return new RpcError("failedPrecondition", text, { code: "notCapable" });
}
