/**
 * Parses a read's `consistency=`:
 *
 * - linearizable, the default;
 * - session: at least as new as the token of an earlier response, given in `session=` or
 *   X-Quorate-Session;
 * - bounded: at most `maxAge=` milliseconds behind the cluster;
 * - serializable: whatever the member has.
 */
import { readLevel } from "../../shared/sdk/client/data/consistency.ts";
import type { Consistency } from "../../shared/sdk/client/data/consistency.ts";
import type { LinkRequestOf } from "../../shared/wire/link.ts";
import type { Params } from "./params.ts";
import { HttpError } from "./problem.ts";
import { sessionOf } from "./response-headers.ts";
import type { SessionToken } from "./response-headers.ts";

export const LEVELS = ["linearizable", "session", "bounded", "serializable"] as const;
export const SESSION_HEADER = "x-quorate-session";

export interface ReadLevel {
  readonly name: (typeof LEVELS)[number];
  readonly options: { readonly consistency: Consistency };
  /** What the session has seen. Undefined for a new session. */
  readonly token: SessionToken | undefined;
}

export function readLevelOf(params: Params, request: Request): ReadLevel {
  const flag = params.flag("serializable") ? "serializable" : undefined;
  const named = params.oneOf("consistency", LEVELS);
  if (flag !== undefined && named !== undefined && named !== flag) {
    throw new HttpError(400, `serializable and consistency=${named} contradict each other`);
  }
  const name = named ?? flag ?? "linearizable";
  const maxAgeMilliseconds = params.count("maxAge");
  if ((name === "bounded") !== (maxAgeMilliseconds !== undefined)) {
    throw new HttpError(400, "consistency=bounded and maxAge=<milliseconds> go together");
  }
  const given = params.text("session");
  if (given !== undefined && name !== "session") {
    throw new HttpError(400, "session=<token> needs consistency=session");
  }
  switch (name) {
    case "linearizable":
    case "serializable":
      return { name, options: { consistency: name }, token: undefined };
    case "bounded": {
      const consistency = { maxAgeMilliseconds: maxAgeMilliseconds ?? 0 };
      return { name, options: { consistency }, token: undefined };
    }
    case "session": {
      const text = given ?? request.headers.get(SESSION_HEADER) ?? "";
      const token = text === "" ? undefined : sessionOf(text);
      return { name, options: { consistency: name }, token };
    }
  }
}

/** Converts the level to the fields of a link request. */
export function freshnessOf({
  options,
  token,
}: ReadLevel): Pick<LinkRequestOf<"range">, "serializable" | "fresh"> {
  return readLevel(options.consistency, { revision: token?.revision ?? 0 });
}
