/** The syntax and the errors of the `Idempotency-Key` header. `api/idempotency.ts` implements it. */
import { HttpError } from "./problem.ts";

export const IDEMPOTENCY_KEY = "idempotency-key";

/**
 * The IETF draft puts a key in quotes, and most clients don't. Only a quoted key may have spaces, so
 * a repeated header, whose values are joined by ", ", doesn't match.
 */
export const KEY_SYNTAX = /^(?:"([ !#-~]{1,255})"|([!#-~]{1,255}))$/;

/** Returns the request's key without its quotes, if it has one. Throws 400. */
export function idempotencyKeyOf({ headers }: Request): string | undefined {
  const value = headers.get(IDEMPOTENCY_KEY);
  if (value === null) return undefined;
  const [, quoted, bare] = KEY_SYNTAX.exec(value) ?? [];
  const key = quoted ?? bare;
  if (key !== undefined) return key;
  const text = "send one Idempotency-Key of 1 to 255 visible ASCII characters, such as a UUID";
  throw new HttpError(400, text);
}

/** Throws 400 for a key on a write that can't be deduplicated, whose caller would think a retry safe. */
export function refuseIdempotencyKey({ headers }: Request): void {
  if (!headers.has(IDEMPOTENCY_KEY)) return;
  const remedy = "leave it out, or write through /kv, /txn or /lease";
  throw new HttpError(400, `this route does not support Idempotency-Key: ${remedy}`);
}

/** A function that throws is a 422 too, so this problem has a type of its own. */
export class KeyReusedError extends HttpError {
  override readonly type = "urn:quorate:error:idempotencyKeyReused";

  constructor() {
    super(422, "this Idempotency-Key was used for another request: give each write a new key");
  }
}
