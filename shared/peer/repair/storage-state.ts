/** What operators and tools see of a member's reaction to damage (`damage-policy.ts`). */
import type { Reaction } from "./damage-policy.ts";

export type StorageState =
  | { readonly kind: "healthy" }
  /** The member has stopped. Its host sets the damaged data aside, and starts it again. */
  | { readonly kind: "damaged"; readonly reason: string }
  /** The member's data may be the last copy. It keeps them, and refuses the requests that meet damage. */
  | { readonly kind: "unrepairable"; readonly reason: string }
  /** The member replicates, but serves no client. */
  | { readonly kind: "refilling"; readonly reason: string; readonly step: RefillStep };

export type RefillStep =
  | "waiting for a leader"
  | "receiving a snapshot"
  | "catching up"
  | "waiting for an intact database";

export interface StorageDetails {
  readonly reason: string;
  /** What the operator can do. It is undefined while another member may still help. */
  readonly remedy: string | undefined;
  readonly logStep: RefillStep | undefined;
}

export function storageStateOf(reaction: Reaction, details: StorageDetails): StorageState {
  const { reason, remedy, logStep = "catching up" } = details;
  const outlook =
    remedy === undefined
      ? "It asks the other members for a copy"
      : `No intact member can be reached to repair it. ${remedy}`;
  const serving = (what: string): StorageState => ({
    kind: "unrepairable",
    reason: `the database is damaged, and this member serves ${what}: ${reason}. ${outlook}`,
  });
  switch (reaction) {
    case "serveAll":
      return { kind: "healthy" };
    case "serveIntact":
      return serving("only its intact keys");
    case "serveReads":
      return serving(
        "only reads, and perhaps only serializable ones, because it can't apply a write",
      );
    case "standBy":
      return { kind: "refilling", reason, step: "waiting for an intact database" };
    case "replaceDatabase":
      return { kind: "refilling", reason, step: "receiving a snapshot" };
    case "refillLog":
      return { kind: "refilling", reason, step: logStep };
    default:
      return { kind: "damaged", reason };
  }
}

/** Each description of a state begins with this text, by which tools find it among a status's errors. */
export const STORAGE_PROBLEM = "storage: ";

/** Describes a state for an operator. Returns undefined for a healthy one. */
export function describeStorage(state: StorageState): string | undefined {
  if (state.kind === "healthy") return undefined;
  if (state.kind === "unrepairable") return `${STORAGE_PROBLEM}${state.reason}`;
  if (state.kind === "damaged") return `${STORAGE_PROBLEM}damaged: ${state.reason}`;
  return `${STORAGE_PROBLEM}refilling from the other members (${state.step}): ${state.reason}`;
}
