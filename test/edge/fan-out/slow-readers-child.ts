/**
 * A program that runs the edge's app on Node with thousands of server-sent event readers that stop
 * reading, and some that don't. `slow-readers.test.ts` runs it as its own process, so that its
 * memory is the edge's alone. It prints a `SlowReadersReport` as one line of JSON.
 */
import { createApp } from "../../../worker/app.ts";
import { configOf } from "../../../worker/upstream/edge-config.ts";
import { EventSourceReader } from "../event-source.ts";

export interface SlowReadersTask {
  readonly peer: string;
  readonly slow: number;
  readonly healthy: number;
  readonly writes: number;
  readonly valueBytes: number;
}

export interface SlowReadersReport {
  /** The peak memory above what the open watches took. */
  readonly grownMib: number;
  /** What the edge had buffered after the last write, and for how many readers. */
  readonly heldMib: number;
  readonly waiting: number;
  /**
   * The revisions of the writes, those that each healthy reader saw, and those that some slow
   * readers saw.
   */
  readonly written: readonly number[];
  readonly healthy: readonly (readonly number[])[];
  readonly resumed: readonly (readonly number[])[];
}

const WAVE = 100;
const { gc } = globalThis as { gc?: () => void };
const task = JSON.parse(process.env["SLOW_READERS"] ?? "") as SlowReadersTask;
const env = { QUORATE_PEERS: task.peer, QUORATE_TIMEOUT_MS: "60000" };
const app = createApp();

async function ask(path: string, init: RequestInit = {}): Promise<Response> {
  const response = await app.fetch(new Request(`http://127.0.0.1:8787${path}`, init), env);
  if (!response.ok) throw new Error(`${path}: ${response.status} ${await response.text()}`);
  return response;
}

const watch = (id?: string): Promise<Response> =>
  ask("/watch?prefix=slow/", id === undefined ? {} : { headers: { "last-event-id": id } });

/** A reader that stops reading after "ready". */
interface Stopped {
  readonly body: ReadableStreamDefaultReader<Uint8Array>;
  readonly id: string;
}

async function stopped(): Promise<Stopped> {
  const { body } = await watch();
  if (body === null) throw new Error("a watch has a body");
  const reader = body.getReader();
  let text = "";
  while (!text.includes("event: ready")) {
    const { value } = await reader.read();
    text += new TextDecoder().decode(value);
  }
  return { body: reader, id: /id: (\S+)/.exec(text)?.[1] ?? "" };
}

/** Continues reading, and resumes by id whenever the stream ends. */
async function readOn({ body, id }: Stopped): Promise<number[]> {
  const revisions: number[] = [];
  const rest = new ReadableStream<Uint8Array>({
    pull: async (controller) => {
      const { done, value } = await body.read();
      if (done) controller.close();
      else controller.enqueue(value);
    },
  });
  let lastId = id;
  let events = new EventSourceReader(new Response(rest));
  while (revisions.length < task.writes) {
    // A broken stream is handled like one that ended.
    const event = await events.next().catch(() => undefined);
    lastId = event?.id ?? lastId;
    if (event?.event === "put") revisions.push(Number(event.data["revision"]));
    if (event === undefined) events = new EventSourceReader(await watch(lastId));
  }
  await events.close();
  return revisions;
}

async function healthyReader(): Promise<{ seen: Promise<number[]> }> {
  const events = new EventSourceReader(await watch());
  await events.take(1);
  const seen = async (): Promise<number[]> => {
    const taken = await events.take(task.writes);
    await events.close();
    return taken.map(({ data }) => Number(data["revision"]));
  };
  return { seen: seen() };
}

const MIB = 1024 * 1024;
const slow: Stopped[] = [];
while (slow.length < task.slow) {
  slow.push(...(await Promise.all(Array.from({ length: WAVE }, stopped))));
}
const healthy = await Promise.all(Array.from({ length: task.healthy }, healthyReader));
gc?.();
const before = process.memoryUsage().rss;
let most = before;
const value = "x".repeat(task.valueBytes);
const written: number[] = [];
for (let each = 0; each < task.writes; each += 1) {
  const answer = await ask(`/kv/slow/${each}`, { method: "PUT", body: value });
  written.push(((await answer.json()) as { revision: number }).revision);
  most = Math.max(most, process.memoryUsage().rss);
}
const seen = await Promise.all(healthy.map((reader) => reader.seen));
most = Math.max(most, process.memoryUsage().rss);
const { readers } = configOf(env);
const { bytes, waiting } = readers;
// The earliest readers were disconnected first. The last ones may still be connected.
const some = [slow.at(0), slow.at(task.slow / 2), slow.at(-1)].filter((one) => one !== undefined);
const rest = await Promise.all(some.map(readOn));
const report: SlowReadersReport = {
  grownMib: Math.round((most - before) / MIB),
  heldMib: Math.round(bytes / MIB),
  waiting,
  written,
  healthy: seen,
  resumed: rest,
};
console.log(`report ${JSON.stringify(report)} end`);
process.exit(0);
