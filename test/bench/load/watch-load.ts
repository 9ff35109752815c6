/**
 * The watch fan-out load: N watchers in a few streams on a few keys. Each key has one writer, which
 * puts again once all its watchers have received the previous put. A call is one event delivered to
 * one watcher, timed from the put. Every watcher must receive every put once and in order.
 */
import { GrpcConnection, type Call } from "./grpc-connection.ts";
import {
  KEY_BYTES,
  KEY_OFFSET,
  putTemplate,
  revisionOfReply,
  VALUE_BYTES,
  watchReply,
  watchRequest,
  writeKey,
} from "./messages.ts";
import { Run, type LoadResult, type Windows } from "./run.ts";

export const WATCH_STREAMS = 20;
export const WATCHED_KEYS = 10;
const WATCHERS_PER_STREAM_MAX = 100;

export interface WatchLoadOptions extends Windows {
  readonly addresses: readonly string[];
  /** The number of watchers. */
  readonly clients: number;
  readonly connections: number;
  readonly seed: number;
}

/** Puts one key again and again. */
class Writer implements Call {
  readonly path = "/etcdserverpb.KV/Put";
  readonly message = putTemplate(new Uint8Array(VALUE_BYTES).fill(7));
  readonly unary = true;
  readonly #run: Run;
  readonly #connection: GrpcConnection;
  watchers = 0;
  startedAt = 0;
  puts = 0;
  #heard = 0;
  #answered = false;

  constructor(run: Run, connection: GrpcConnection, key: number) {
    this.#run = run;
    this.#connection = connection;
    writeKey(this.message, KEY_OFFSET, run.seed, key);
  }

  get key(): Buffer {
    return this.message.subarray(KEY_OFFSET, KEY_OFFSET + KEY_BYTES);
  }

  put(): void {
    if (this.#run.stopping) return this.#run.clientEnded();
    [this.#heard, this.#answered] = [0, false];
    this.puts += 1;
    this.startedAt = performance.now();
    this.#connection.start(this);
    this.#connection.flush();
  }

  heard(): void {
    this.#heard += 1;
    this.#run.done(this.startedAt);
    this.#next();
  }

  #next(): void {
    if (this.#answered && this.#heard >= this.watchers) this.put();
  }

  onMessage(source: Buffer, start: number, end: number): void {
    if (revisionOfReply(source, start, end) === 0) this.#run.fail("a put has no revision");
  }

  onEnd(status: number, text: string): void {
    this.#answered = true;
    if (status === 0) return this.#next();
    this.#run.fail(`a put failed: status ${status} ${text}`);
    this.#run.clientEnded();
  }
}

interface Watcher {
  readonly writer: Writer;
  events: number;
  lastRevision: number;
}

/** One stream with its watchers, whose ids count from 1. */
class WatchStream implements Call {
  readonly path = "/etcdserverpb.Watch/Watch";
  readonly unary = false;
  readonly message: Buffer;
  readonly #run: Run;
  readonly #watchers: readonly Watcher[];
  readonly #ready: () => void;
  #created = 0;

  constructor(run: Run, writers: readonly Writer[], ready: () => void) {
    this.#run = run;
    this.#ready = ready;
    this.#watchers = writers.map((writer) => ({ writer, events: 0, lastRevision: 0 }));
    this.message = Buffer.concat(
      writers.map((writer, index) => watchRequest(writer.key, index + 1)),
    );
  }

  onMessage(source: Buffer, start: number, end: number): void {
    const { watchId, created, canceled, revisions } = watchReply(source, start, end);
    const watcher = this.#watchers[watchId - 1];
    if (watcher === undefined || canceled) return this.#run.fail(`watch ${watchId} was refused`);
    if (created) {
      this.#created += 1;
      if (this.#created === this.#watchers.length) this.#ready();
    }
    for (const revision of revisions) {
      watcher.events += 1;
      if (revision <= watcher.lastRevision || watcher.events !== watcher.writer.puts) {
        const { events, writer } = watcher;
        this.#run.fail(`event ${events} of revision ${revision} at put ${writer.puts}`);
      }
      watcher.lastRevision = revision;
      watcher.writer.heard();
    }
  }

  onEnd(status: number, text: string): void {
    if (!this.#run.stopping) this.#run.fail(`a watch ended: status ${status} ${text}`);
  }
}

export async function runWatch(options: WatchLoadOptions): Promise<LoadResult> {
  const { addresses, clients, connections } = options;
  const run = new Run(options.seed);
  const opened: GrpcConnection[] = [];
  for (let index = 0; index <= connections; index += 1) {
    opened.push(await GrpcConnection.open(addresses[index % addresses.length] as string));
  }
  const [writing, ...watching] = opened as [GrpcConnection, ...GrpcConnection[]];
  const writers = Array.from({ length: Math.min(WATCHED_KEYS, clients) }, (_, key) => {
    return new Writer(run, writing, key);
  });
  const watched = Array.from({ length: clients }, (_, index) => {
    const writer = writers[index % writers.length] as Writer;
    writer.watchers += 1;
    return writer;
  });
  const streams = Math.max(WATCH_STREAMS, Math.ceil(clients / WATCHERS_PER_STREAM_MAX));
  await new Promise<void>((resolve) => {
    let waiting = streams;
    const ready = () => {
      waiting -= 1;
      if (waiting === 0) resolve();
    };
    const each = Math.ceil(clients / streams);
    for (let index = 0; index < streams; index += 1) {
      const mine = watched.slice(index * each, (index + 1) * each);
      const connection = watching[index % watching.length] as GrpcConnection;
      if (mine.length === 0) ready();
      else connection.start(new WatchStream(run, mine, ready));
    }
    for (const connection of opened) connection.flush();
  });
  const ended = new Promise<void>((resolve) => {
    run.finished = resolve;
  });
  run.active = writers.length;
  for (const writer of writers) writer.put();
  await run.measure(options);
  run.stopping = true;
  await ended;
  for (const connection of opened) connection.close();
  return run.result();
}
