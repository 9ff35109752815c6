/**
 * The outcome of a function's call, as the link and a receipt carry it. It is JSON:
 *
 *   { "value": RESULT }, or {} for a result that is undefined
 *   { "error": { "status": STATUS, "message": TEXT, "code": CODE, "data": DATA } }, where the last two may be absent
 */
import { RpcError } from "../../../api/errors.ts";
import type { ErrorCode, StatusName } from "../../../api/errors.ts";
import { LimitError } from "../../../api/limit-error.ts";
import type { Bytes } from "../../../base/bytes.ts";
import { messageOf } from "../../../base/message-of.ts";
import { RECEIPT_BYTES_MAX } from "../../../wire/receipt.ts";
import { ArgumentError, checkOptions, kindOf } from "../../../api/arguments.ts";
import { ISSUES_MAX, ValueError, encodeValue, issuesText, json } from "../data/values.ts";
import type { SchemaIssue } from "../data/values.ts";

interface Failure {
  readonly status?: StatusName | undefined;
  readonly message: string;
  readonly code?: ErrorCode | undefined;
  readonly data?: unknown;
}

interface FunctionOutcome {
  readonly value?: unknown;
  readonly error?: Failure;
}

/** A character takes up to six bytes in JSON, and the error must fit a receipt. */
const MESSAGE_CHARACTERS_MAX = 600;

/**
 * A function has failed, and has written nothing. The message is that of the error that it threw,
 * except that a token's holder gets only an id for an accident, such as a `TypeError`.
 * The status is `unknown`, unless that was an `RpcError`.
 *
 * @example
 * ```ts
 * throw new FunctionError({ message: "the seat is taken", data: { free: ["7A", "7B"] } });
 * ```
 */
export class FunctionError extends RpcError {
  /**
   * The `data` of a thrown `FunctionError`, or a thrown plain object. For a `UniqueError` it is
   * `{ index, id }`, and for a rejected argument `{ argument, issues }`.
   */
  readonly data?: unknown;

  constructor(failure: Failure) {
    checkOptions(failure, ["message", "data", "status", "code"], []);
    super(failure.status ?? "unknown", failure.message, { code: failure.code });
    this.data = failure.data;
  }
}

/** Returns the error for an argument that its schema rejects. `argument` counts from 1. */
export function argumentError(
  name: string,
  argument: number,
  all: readonly SchemaIssue[],
): FunctionError {
  const issues = all.slice(0, ISSUES_MAX).map(({ message, path = [] }) => ({
    message,
    path: path.map((part) => (typeof part === "object" ? part.key : part)),
  }));
  const message = `argument ${argument} of ${name} is invalid: ${issuesText(all)}`;
  return new FunctionError({
    status: "invalidArgument",
    code: "invalidArgument",
    message,
    data: { argument, issues },
  });
}

/** Throws `ValueError` if the value has no JSON form. */
export function encodeResult(value: unknown): Bytes {
  return encodeValue(json<FunctionOutcome>(), { value });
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

/** The stack and the cause stay on the server. So do the message and the data, if a `substitute` is given. */
export function encodeError(error: unknown, substitute?: string): Bytes {
  const { status = "unknown", code } = error instanceof RpcError ? error : {};
  const message = (substitute ?? textOf(error)).slice(0, MESSAGE_CHARACTERS_MAX);
  const data = substitute === undefined ? dataOf(error) : undefined;
  let fault = "is too large";
  try {
    const outcome = encodeValue(json<FunctionOutcome>(), {
      error: { status, message, code, data },
    });
    if (outcome.length <= RECEIPT_BYTES_MAX) return outcome;
  } catch {
    fault = "has no JSON form";
  }
  return json<FunctionOutcome>().encode({
    error: { status, message: `${message} (its data ${fault})`, code },
  });
}

function textOf(error: unknown): string {
  if (error instanceof LimitError) return error.fullMessage;
  if (!isPlainObject(error)) return messageOf(error);
  return typeof error.message === "string"
    ? error.message
    : "the function threw an object: see the error's data";
}

/** The fields of other errors stay on the server: a library's may hold a whole response. */
function dataOf(error: unknown): unknown {
  if (error instanceof RpcError) return (error as { readonly data?: unknown }).data;
  return isPlainObject(error) ? error : undefined;
}

function isPlainObject(value: unknown): value is { readonly message?: unknown } {
  return kindOf(value) === "Object" && Object.getPrototypeOf(value) === Object.prototype;
}

/** Returns the result, or throws the `FunctionError`. */
export function decodeOutcome(outcome: Bytes): unknown {
  const { value, error } = json<FunctionOutcome>().decode(outcome);
  if (error === undefined) return value;
  const { status, message, code, data } = error;
  throw new FunctionError({ status, message, code, data });
}
