/** A gateway stream on its way through the edge: its chunks, and how it ends when its member fails. */
import { afterEach, beforeEach, expect, test, vi } from "vitest";
import { rpcError } from "../../../../../shared/api/errors.ts";
import { textOf, utf8, type Bytes } from "../../../../../shared/base/bytes.ts";
import { streamError } from "../../../../../worker/api/gateway/etcd-errors.ts";
import {
  SILENCE_MILLISECONDS,
  StreamMonitor,
} from "../../../../../worker/api/gateway/stream-monitor.ts";
import { pipeStream } from "../../../../../worker/api/gateway/stream-pipe.ts";
import { EVERYTHING } from "../../../../../worker/auth/grant.ts";
import { memberOver } from "../../../../../worker/upstream/members/members.ts";

beforeEach(() => void vi.useFakeTimers());
afterEach(() => void vi.useRealTimers());

function piped({ isUnary = false } = {}) {
  const { readable, writable } = new TransformStream<Bytes, Bytes>({}, {}, { highWaterMark: 100 });
  const member = writable.getWriter();
  const leave = vi.fn();
  const ended = vi.fn();
  const monitor = new StreamMonitor({ leave }, memberOver("m1", vi.fn()));
  const client = pipeStream(readable, { grant: EVERYTHING, monitor, isUnary, ended }).getReader();
  const send = (text: string): Promise<void> => member.write(utf8(text));
  const read = async (): Promise<string | undefined> => {
    const { value } = await client.read();
    return value && textOf(value);
  };
  return { member, client, send, read, leave, ended };
}

test("each line is one chunk, however it arrives", async () => {
  const { member, send, read } = piped();
  for (const text of [" one\ntwo\nthr", " ee", "\n ", "last"]) await send(text);
  await member.close();
  for (const chunk of ["one\n", "two\n", "thr ee\n", " ", "last", undefined]) {
    expect(await read()).toBe(chunk);
  }
});

test("a long line isn't held until its end", async () => {
  const { send, read } = piped();
  await send("x".repeat(300_000));
  expect(await read()).toHaveLength(300_000);
});

test.each(["is silent", "disconnects"])("a member that %s is left", async (fault) => {
  const { member, send, read, leave, ended } = piped();
  await send(" created\nhalf a li");
  await read();
  const last = read();
  await (fault === "is silent"
    ? vi.advanceTimersByTimeAsync(SILENCE_MILLISECONDS)
    : member.abort());
  expect(JSON.parse((await last) ?? "")).toMatchObject({ error: { code: 14 } });
  expect(await read()).toBeUndefined();
  expect(leave).toHaveBeenCalledOnce();
  expect(ended).toHaveBeenCalledOnce();
});

test("a member without a leader is left", async () => {
  const { send, read, leave } = piped();
  await send(`${streamError(rpcError("noLeader"))}\n`);
  expect(await read()).toContain("no leader");
  expect(leave).toHaveBeenCalledOnce();
});

test("a wait for a lock at a silent member breaks, and doesn't look like a success", async () => {
  const { send, read } = piped({ isUnary: true });
  await send(" ");
  await read();
  const outcome = read().catch((error: Error) => error.message);
  await vi.advanceTimersByTimeAsync(SILENCE_MILLISECONDS);
  expect(await outcome).toBe("m1 stopped responding");
});

test("the error for a silent member doesn't show its URL", () => {
  const monitor = new StreamMonitor({ leave: vi.fn() }, memberOver("http://m1.invalid", vi.fn()));
  expect(monitor.fail().message).toBe("the member stopped responding");
});

test("neither a slow client nor a member without heartbeats counts as silence", async () => {
  const slow = piped();
  await slow.send(" created\n");
  await slow.read();
  const older = piped();
  await older.send("created\n");
  await older.read();
  void older.read();
  await vi.advanceTimersByTimeAsync(10 * SILENCE_MILLISECONDS);
  for (const { ended } of [slow, older]) expect(ended).not.toHaveBeenCalled();
});

test("a client that leaves ends the member's stream and the timer", async () => {
  const { client, send, read, leave } = piped();
  await send(" created\n");
  await read();
  void read();
  await vi.advanceTimersByTimeAsync(1);
  await client.cancel(new Error("gone"));
  await vi.advanceTimersByTimeAsync(SILENCE_MILLISECONDS);
  await expect(send("more")).rejects.toBeUndefined();
  expect(leave).not.toHaveBeenCalled();
});
