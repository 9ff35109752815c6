/**
 * Answers of any size as JSON, in one piece for their reader. Some keys are encoded in each turn of the event loop, and
 * none while the reader has yet to take those before.
 */
import { setImmediate as nextTurn } from "node:timers/promises";
import { toJson, type DescMessage } from "@bufbuild/protobuf";
import type { KeyValue } from "../../shared/api/gen/mvccpb/kv_pb.js";
import { assert } from "../../shared/base/assert.ts";
import type { LongMessage } from "../../shared/peer/proto/method.ts";
import type { HttpResponse } from "../http2/http-handler.ts";

/** They take a millisecond or two. */
const KEYS_PER_TURN = 500;

/** How a list's place in a `LongMessage` reads as JSON. */
const PLACE = "[{}]";

/** Ends the response, unless its reader leaves before. */
export async function sendLongJson<Output extends DescMessage>(
  schema: Output,
  message: LongMessage<Output>,
  response: HttpResponse,
): Promise<void> {
  let wake = (): void => undefined;
  response.onDrain(() => wake());
  response.onAbort(() => wake());
  for (const text of textsOf(schema, message)) {
    if (response.write(text)) await nextTurn();
    else if (!response.isOver) await new Promise<void>((resolve) => (wake = resolve));
    if (response.isOver) return;
  }
  response.end();
}

function* textsOf<Output extends DescMessage>(
  schema: Output,
  { frame, lists }: LongMessage<Output>,
): Iterable<string> {
  const around = JSON.stringify(toJson(schema, frame, { useProtoFieldName: true })).split(PLACE);
  assert(around.length === lists.length + 1, "each list has its place");
  let before = "";
  for (const [position, list] of lists.entries()) {
    before += `${around[position]}[`;
    for (const part of list) {
      for (let from = 0; from < part.length; from += KEYS_PER_TURN) {
        const some = part.slice(from, from + KEYS_PER_TURN);
        yield before + some.map(keyValueText).join(",");
        before = ",";
      }
    }
    before = "]";
  }
  yield `${before}${around.at(-1)}`;
}

/** As `toJson` writes it, which takes four times as long. */
function keyValueText({
  key,
  createRevision,
  modRevision,
  version,
  value,
  lease,
}: KeyValue): string {
  return JSON.stringify({
    key: textOf(key),
    create_revision: numberOf(createRevision),
    mod_revision: numberOf(modRevision),
    version: numberOf(version),
    value: textOf(value),
    lease: numberOf(lease),
  });
}

/** Zero values are left out. */
function textOf(bytes: Uint8Array): string | undefined {
  if (bytes.length === 0) return undefined;
  return Buffer.from(bytes.buffer, bytes.byteOffset, bytes.length).toString("base64");
}

function numberOf(value: bigint): string | undefined {
  return value === 0n ? undefined : value.toString();
}
