/**
 * The requests that each closed-loop client repeats, and the checks of their responses. The
 * workloads match those of etcd's benchmark tool.
 */
import {
  firstRange,
  isWholeReply,
  KEY_BYTES,
  KEY_OFFSET,
  keepAliveRequest,
  keyOffsets,
  keyValueAt,
  listRequest,
  putsTemplate,
  putTemplate,
  rangeReply,
  rangeTemplate,
  readTemplate,
  remainingTtl,
  revisionOfReply,
  succeededRevision,
  swapTemplate,
  VALUE_BYTES,
  writeKey,
  writeModRevision,
} from "./messages.ts";
import type { Run } from "./run.ts";

export const CALLS = [
  "put",
  "range",
  "serializable",
  "list",
  "txn",
  "txn8",
  "mixed",
  "stm",
  "keepalive",
] as const;
export type CallName = (typeof CALLS)[number];

/** Puts go to this many keys. */
export const WRITTEN_KEYS = 100_000;
/** The number of keys that are preloaded for reads. */
export const READ_KEYS = 10_000;
export const LISTED_KEYS = 63;
export const LIST_PREFIX = Buffer.from("list/");
const PUTS_PER_TXN = 8;
const PAGE = 10;
/** The number of keys that STM transactions read and write. */
export const SHARED_KEYS = 100;

export interface Script {
  readonly path: string;
  /** The framed request. */
  readonly message: Buffer;
  /** Updates `message` to the next request. */
  prepare(): void;
  /**
   * Returns true if `source[start, end)` is the correct response, and "further" if it is correct
   * and the operation needs another request.
   */
  check(source: Buffer, start: number, end: number): boolean | "further";
}

export interface ScriptOptions {
  readonly run: Run;
  readonly value: Uint8Array;
  /** The client's lease, for the keepalive workload. */
  readonly lease: bigint;
}

const PUT = "/etcdserverpb.KV/Put";
const RANGE = "/etcdserverpb.KV/Range";
const TXN = "/etcdserverpb.KV/Txn";

/** Records a write's revision. Returns false if it got none. */
function written(run: Run, revision: number): boolean {
  if (revision > 0) run.revisions.push(revision);
  return revision > 0;
}

/** Writes the next of the written keys. */
function nextKey(run: Run, message: Buffer, offset: number): void {
  writeKey(message, offset, run.seed, run.nextKey % WRITTEN_KEYS);
  run.nextKey += 1;
}

function putScript({ run, value }: ScriptOptions): Script {
  const message = putTemplate(value);
  return {
    path: PUT,
    message,
    prepare: () => nextKey(run, message, KEY_OFFSET),
    check: (source, start, end) => written(run, revisionOfReply(source, start, end)),
  };
}

/** Reads a random preloaded key. */
function rangeScript({ run }: ScriptOptions, serializable: boolean): Script {
  const message = rangeTemplate({ serializable });
  return {
    path: RANGE,
    message,
    prepare: () => writeKey(message, KEY_OFFSET, run.seed, run.prng.below(READ_KEYS)),
    check: (source, start, end) => isWholeReply(source, rangeReply(source, start, end), message),
  };
}

/** Reads all keys of a prefix. */
function listScript(): Script {
  return {
    path: RANGE,
    message: listRequest(LIST_PREFIX),
    prepare: () => undefined,
    check(source, start, end) {
      const { kvs, count } = rangeReply(source, start, end);
      const whole = kvs.every((kv) => kv.end - kv.start > VALUE_BYTES);
      return whole && kvs.length === LISTED_KEYS && count === LISTED_KEYS;
    },
  };
}

/** Compare-and-set on the client's own key. Each one succeeds only after the previous one. */
function txnScript({ run, value }: ScriptOptions): Script {
  const message = swapTemplate(1, value);
  const keys = keyOffsets(message);
  for (const offset of keys) writeKey(message, offset, run.seed, run.nextKey);
  run.nextKey += 1;
  let modRevision = 0;
  return {
    path: TXN,
    message,
    prepare: () => writeModRevision(message, keys[0] as number, modRevision),
    check(source, start, end) {
      modRevision = succeededRevision(source, start, end);
      return written(run, modRevision);
    },
  };
}

function putsScript({ run, value }: ScriptOptions): Script {
  const message = putsTemplate(PUTS_PER_TXN, value);
  const keys = keyOffsets(message);
  return {
    path: TXN,
    message,
    prepare() {
      for (const offset of keys) nextKey(run, message, offset);
    },
    check: (source, start, end) => written(run, succeededRevision(source, start, end)),
  };
}

/**
 * Half of the transactions, chosen at random, put a key. The others read the first keys of the
 * store.
 */
function mixedScript({ run, value }: ScriptOptions): Script {
  const put = putsTemplate(1, value);
  const [key] = keyOffsets(put) as [number];
  const read = readTemplate({ all: true, limit: PAGE });
  let puts = false;
  return {
    path: TXN,
    get message() {
      return puts ? put : read;
    },
    prepare() {
      puts = run.prng.below(2) === 0;
      if (puts) nextKey(run, put, key);
    },
    check(source, start, end) {
      if (puts) return written(run, succeededRevision(source, start, end));
      const page = firstRange(source, start, end);
      return page !== undefined && page.kvs.length === PAGE && page.more && page.count >= READ_KEYS;
    },
  };
}

/** The offset from a put's key to its value, which starts with a write counter. */
const COUNT_OFFSET = KEY_BYTES + 3;

/**
 * Software transactional memory, as in etcd's Go client. It reads two shared keys and increments
 * the first unless either has changed; otherwise it reads them again. So the counters grow by the
 * number of operations.
 */
function stmScript({ run, value }: ScriptOptions): Script {
  const read = readTemplate({});
  const [readKey] = keyOffsets(read) as [number];
  const write = swapTemplate(2, value);
  const [first, second, put, otherwise] = keyOffsets(write) as [number, number, number, number];
  const compares = [first, second];
  let keys: readonly number[] = [];
  let step = 0;
  const choose = (): void => {
    const one = run.prng.below(SHARED_KEYS);
    const other = (one + 1 + run.prng.below(SHARED_KEYS - 1)) % SHARED_KEYS;
    keys = [one, other];
    for (const offset of [first, put, otherwise]) writeKey(write, offset, run.seed, one);
    writeKey(write, second, run.seed, other);
  };
  choose();
  return {
    path: TXN,
    get message() {
      return step < compares.length ? read : write;
    },
    prepare() {
      if (step < compares.length) writeKey(read, readKey, run.seed, keys[step] as number);
    },
    check(source, start, end) {
      const compare = compares[step];
      if (compare === undefined) {
        step = 0;
        const revision = succeededRevision(source, start, end);
        if (revision === 0) return revisionOfReply(source, start, end) > 0 && "further";
        choose();
        return written(run, revision);
      }
      const found = firstRange(source, start, end);
      if (found === undefined) return false;
      const [place] = found.kvs;
      const kv = place === undefined ? undefined : keyValueAt(source, place);
      writeModRevision(write, compare, kv?.modRevision ?? 0);
      const count = kv === undefined ? 0 : source.readUInt32BE(kv.valueStart);
      if (step === 0) write.writeUInt32BE(count + 1, put + COUNT_OFFSET);
      step += 1;
      return "further";
    },
  };
}

/** Renews a lease, on a new stream each time. */
function keepAliveScript({ lease }: ScriptOptions): Script {
  return {
    path: "/etcdserverpb.Lease/LeaseKeepAlive",
    message: keepAliveRequest(lease),
    prepare: () => undefined,
    check: (source, start, end) => remainingTtl(source, start, end) > 0,
  };
}

const SCRIPTS: Readonly<Record<CallName, (options: ScriptOptions) => Script>> = {
  put: putScript,
  range: (options) => rangeScript(options, false),
  serializable: (options) => rangeScript(options, true),
  list: listScript,
  txn: txnScript,
  txn8: putsScript,
  mixed: mixedScript,
  stm: stmScript,
  keepalive: keepAliveScript,
};

export const scriptOf = (name: CallName, options: ScriptOptions): Script => SCRIPTS[name](options);
