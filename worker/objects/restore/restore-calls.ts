/**
 * The calls between the voters during a restore. They go to `PARTICIPANT_PATH`, which the edge never
 * forwards: a call's fields are JSON in the query, and a piece is the body.
 */
import { EMPTY } from "../../../shared/base/bytes.ts";
import type { Bytes } from "../../../shared/base/bytes.ts";
import { messageOf } from "../../../shared/base/message-of.ts";
import { RESTORE_PATH } from "../../../shared/peer/backup/restore-protocol.ts";
import { headWithin } from "../../cluster/head-within.ts";
import type { StoreObjects } from "../../upstream/voters/store-objects.ts";
import { HttpError } from "../../http/problem.ts";

export const PARTICIPANT_PATH = `${RESTORE_PATH}/participant`;

/** Covers writing one piece, or stopping a member that first hands over its leadership. */
const CALL_MILLISECONDS = 30_000;

/** The state that all voters start from after a restore. */
export interface RestorePoint {
  readonly pieces: number;
  /** Beyond every voter's last log index and term, so that all discard their logs. */
  readonly index: number;
  readonly term: number;
  /** The coordinator's view of the members, as JSON. */
  readonly membership: string;
}

export type RestoreCall = { readonly session: string } & (
  | { readonly kind: "open" | "discard" | "outcome" }
  | { readonly kind: "rows"; readonly piece: number }
  /** The body holds the rows that describe the cluster itself. */
  | { readonly kind: "prepare"; readonly point: RestorePoint }
);

/**
 * The response to `outcome`: whether the voter knows the session as committed. It is "unknown" if the
 * object has lost or erased its storage. Voters up to 0.2.0 take that for false.
 */
export type RestoreOutcome = boolean | "unknown";

/** Makes a call at the voter with this number. Throws `HttpError` with the voter's name. */
export type CallVoter = (number: number, call: RestoreCall, body?: Bytes) => Promise<unknown>;

/** `depth` is the position of these calls in their chain of calls (`call-depth.ts`). */
export function callerOf(objects: StoreObjects, depth: number): CallVoter {
  return async (number, call, body = EMPTY) => {
    const voter = objects.member(number);
    const { name } = voter;
    const path = `${PARTICIPANT_PATH}?depth=${depth}&call=${encodeURIComponent(JSON.stringify(call))}`;
    let response: Response;
    try {
      response = await headWithin(
        voter,
        path,
        { method: "POST", body: new Uint8Array(body) },
        CALL_MILLISECONDS,
        objects.schedule,
      );
    } catch (error) {
      throw new HttpError(
        503,
        `a restore needs all voters, and ${name} doesn't respond: ${messageOf(error)}`,
      );
    }
    const result: unknown = await response.json();
    if (response.ok) return result;
    throw new HttpError(response.status, `${(result as { title: string }).title} (at ${name})`);
  };
}

/** A session's id starts with its coordinator's number. */
export function newSession(coordinator: number): string {
  return `${coordinator}_${crypto.randomUUID()}`;
}

export function coordinatorOf(session: string | null): number {
  const number = /^(\d{1,9})_[\da-f-]{36}$/.exec(session ?? "")?.[1];
  if (number === undefined) throw new HttpError(400, "session must be the one that begin returned");
  return Number(number);
}
