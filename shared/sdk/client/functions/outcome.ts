/**
 * The outcome of a function's call, as the link and a receipt carry it. It is JSON:
 *
 *   { "value": RESULT }, or {} for a result that is undefined
 *   { "error": { "status": STATUS, "message": TEXT, "code": CODE } }, where CODE may be absent
 */
import { RpcError } from "../../../api/errors.ts";
import type { ErrorCode, StatusName } from "../../../api/errors.ts";
import { LimitError } from "../../../api/limit-error.ts";
import type { Bytes } from "../../../base/bytes.ts";
import { messageOf } from "../../../base/message-of.ts";
import { ArgumentError, kindOf } from "../arguments.ts";
import { ValueError, encodeValue, json } from "../values.ts";

interface Failure {
  readonly status: StatusName;
  readonly message: string;
  readonly code?: ErrorCode | undefined;
}

interface Outcome {
  readonly value?: unknown;
  readonly error?: Failure;
}

/** A character takes up to six bytes in JSON, and the error must fit a receipt. */
const MESSAGE_CHARACTERS_MAX = 600;

/**
 * A function has failed, and has written nothing. The message is that of the error that it threw,
 * except that a token's holder gets only an id for an accident, such as a `TypeError`.
 * The status is `unknown`, unless that was an `RpcError`.
 */
export class FunctionError extends RpcError {
  constructor({ status, message, code }: Failure) {
    super(status, message, { code });
  }
}

/** Throws `ValueError` if the value has no JSON form. */
export function encodeResult(value: unknown): Bytes {
  return encodeValue(json<Outcome>(), { value });
}

/**
 * Whether the error is the runtime's, a codec's, a schema's or an argument check's. Their messages
 * quote the data that they failed on, which the caller may have no permission to read.
 */
export function isAccident(error: unknown): boolean {
  if (error instanceof RpcError)
    return error instanceof ValueError || error instanceof ArgumentError;
  if (kindOf(error) === "DOMException") return true;
  // Names also match the errors of another realm. Schema libraries list their `issues`.
  const { name, issues } = Object(error) as { name?: unknown; issues?: unknown };
  return (
    /^(Aggregate|Eval|Range|Reference|Syntax|Type|URI)Error$/.test(String(name)) ||
    Array.isArray(issues)
  );
}

/** The stack and the cause stay on the server. So does the message, if a `substitute` is given. */
export function encodeError(error: unknown, substitute?: string): Bytes {
  const { status = "unknown", code } = error instanceof RpcError ? error : {};
  const text = substitute ?? (error instanceof LimitError ? error.fullMessage : messageOf(error));
  const message = text.slice(0, MESSAGE_CHARACTERS_MAX);
  return json<Outcome>().encode({ error: { status, message, code } });
}

/** Returns the result, or throws the `FunctionError`. */
export function decodeOutcome(outcome: Bytes): unknown {
  const { value, error } = json<Outcome>().decode(outcome);
  if (error !== undefined) throw new FunctionError(error);
  return value;
}
