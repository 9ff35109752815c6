/**
 * One method of etcd's API as the doors see it: descriptors for JSON and reflection, a codec for
 * the wire, and the handler. The gRPC server and the JSON gateway both serve these.
 */
import {
  create,
  fromBinary,
  toBinary,
  type DescMessage,
  type DescMethod,
  type MessageInitShape,
  type MessageShape,
} from "@bufbuild/protobuf";
import type { KeyValue as KeyValueMessage } from "../../api/gen/mvccpb/kv_pb.js";
import type { Bytes, BytesInParts } from "../../base/bytes.ts";
import { LIMITS } from "../../base/limits.ts";
import type { CallContext } from "../services.ts";

interface Common<Input extends DescMessage, Output extends DescMessage, Answer> {
  readonly input: Input;
  readonly output: Output;
  /** Throws on malformed bytes. */
  decode(bytes: Bytes): MessageShape<Input>;
  encode(answer: Answer): BytesInParts;
  /** The answer as a message, for JSON. */
  message(answer: Answer): MessageShape<Output>;
  /** Undefined: the answer is short, and `message` has it. */
  longMessage?(answer: Answer): LongMessage<Output> | undefined;
}

/** A long answer whose lists of key-values are read bit by bit. */
export interface LongMessage<Output extends DescMessage> {
  /** The answer with one empty key-value in place of each list. No real key is empty. */
  readonly frame: MessageShape<Output>;
  /** In the order of their places; none is empty. */
  readonly lists: readonly Iterable<readonly KeyValueMessage[]>[];
}

export interface UnaryMethod<
  Input extends DescMessage,
  Output extends DescMessage,
  Answer,
> extends Common<Input, Output, Answer> {
  readonly kind: "unary";
  handle(request: MessageShape<Input>, call: CallContext): Promise<Answer>;
}

/** How a streaming handler answers. */
export interface AnswerSink<Answer> {
  /** False: full; the handler hears of it by `StreamHandler.drained`. The answer was taken. */
  send(answer: Answer): boolean;
  /** Several at once, which costs less than one by one. Absent: this door has nothing to gain. */
  sendRow?(answers: readonly Answer[]): boolean;
  /** True: what can wait should, for other calls have much to send. Absent: this door doesn't know. */
  isCrowded?(): boolean;
  /** Ends the call, with an error or well. */
  end(error?: unknown): void;
  /** No more requests until `resume`. */
  pause(): void;
  resume(): void;
}

/** A streaming call as its handler is told of it. */
export interface StreamHandler<Request> {
  receive(request: Request): void;
  halfClose(): void;
  drained(): void;
  /** The call is over, whatever the reason; nothing follows. */
  closed(): void;
}

export interface StreamMethod<
  Input extends DescMessage,
  Output extends DescMessage,
  Answer,
> extends Common<Input, Output, Answer> {
  readonly kind: "serverStream" | "bidi";
  open(sink: AnswerSink<Answer>, call: CallContext): StreamHandler<MessageShape<Input>>;
  /** Answers as gRPC sends them in a row, each behind its prefix. */
  encodeRow?(answers: readonly Answer[]): Bytes;
}

// The parameters of a method's functions are checked bivariantly, so each concrete one is a
// `ProtoMethod`.
export type ProtoMethod =
  | UnaryMethod<DescMessage, DescMessage, unknown>
  | StreamMethod<DescMessage, DescMessage, unknown>;

/** Methods by name, by full service name. */
export type MethodTable = Readonly<Record<string, Readonly<Record<string, ProtoMethod>>>>;

/** The same table with each method replaced; `path` is `package.Service/Method`. */
export function mapMethods<Method>(
  table: MethodTable,
  replace: (path: string, method: ProtoMethod) => Method,
): Readonly<Record<string, Readonly<Record<string, Method>>>> {
  const services = Object.entries(table).map(([service, methods]) => {
    const entries = Object.entries(methods).map(
      ([name, method]) => [name, replace(`${service}/${name}`, method)] as const,
    );
    return [service, Object.fromEntries(entries)] as const;
  });
  return Object.fromEntries(services);
}

interface Shape<Input extends DescMessage, Output extends DescMessage, Answer> {
  readonly message: (answer: Answer) => MessageInitShape<Output>;
  readonly longMessage?: (answer: Answer) => LongMessage<Output> | undefined;
  /** A lean encoder, where protobuf-es is too slow. */
  readonly encode?: (answer: Answer) => BytesInParts;
  /** A lean decoder; undefined: these bytes are left to protobuf-es. */
  readonly decode?: (bytes: Bytes) => MessageShape<Input> | undefined;
}

interface StreamShape<Input extends DescMessage, Output extends DescMessage, Answer> extends Shape<
  Input,
  Output,
  Answer
> {
  readonly encodeRow?: (answers: readonly Answer[]) => Bytes;
}

function codec<Input extends DescMessage, Output extends DescMessage, Answer>(
  descriptor: DescMethod & { input: Input; output: Output },
  shape: Shape<Input, Output, Answer>,
): Common<Input, Output, Answer> {
  const { input, output } = descriptor;
  const message = (answer: Answer): MessageShape<Output> => create(output, shape.message(answer));
  const whole = (bytes: Bytes): MessageShape<Input> =>
    fromBinary(input, bytes, { recursionLimit: LIMITS.messageDepthMax });
  return {
    input,
    output,
    decode: (bytes) => shape.decode?.(bytes) ?? whole(bytes),
    encode: shape.encode ?? ((answer) => toBinary(output, message(answer))),
    message,
    ...(shape.longMessage === undefined ? {} : { longMessage: shape.longMessage }),
  };
}

export function unary<Input extends DescMessage, Output extends DescMessage, Answer>(
  descriptor: DescMethod & { input: Input; output: Output },
  handle: (request: MessageShape<Input>, call: CallContext) => Promise<Answer>,
  shape: Shape<Input, Output, Answer>,
): UnaryMethod<Input, Output, Answer> {
  return { kind: "unary", ...codec(descriptor, shape), handle };
}

export function streaming<Input extends DescMessage, Output extends DescMessage, Answer>(
  kind: "serverStream" | "bidi",
  descriptor: DescMethod & { input: Input; output: Output },
  open: (sink: AnswerSink<Answer>, call: CallContext) => StreamHandler<MessageShape<Input>>,
  shape: StreamShape<Input, Output, Answer>,
): StreamMethod<Input, Output, Answer> {
  const { encodeRow } = shape;
  return {
    kind,
    ...codec(descriptor, shape),
    open,
    ...(encodeRow === undefined ? {} : { encodeRow }),
  };
}
