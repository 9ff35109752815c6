/**
 * A KV namespace in a store. An entry is one key with its value as it is and the store's own TTL, so
 * other clients can read, watch and write it. Only what such a key can't hold is stored beside it:
 *
 *     KEY                          the value, or "\0quorate/pieces/ID/LENGTH" for one in pieces
 *     ff KEY                       {"metadata":...,"expiration":1900000000}, if there is metadata
 *     ff fe KEY                    nothing: the app has written or deleted the key during a move
 *     ff ff KEY ff ID POSITION     a piece of 1 MiB; the position is one byte
 *
 * No UTF-8 key has the bytes fe or ff, so these sort after all others and collide with none. The
 * metadata counts only while its revision is the value's, so another client's put drops it. Release
 * 0.1.2 has the first two rows too, and writes the second one also for an expiration alone.
 *
 * Pieces are uploaded with a short TTL, so those of a crashed writer expire. One transaction then
 * gives them the entry's TTL, writes the key, and deletes all other pieces of that key. So every
 * write ends the uploads that are in flight for its key: they count as overwritten by it.
 */
import { RpcError } from "../../../shared/api/errors.ts";
import {
  compareBytes,
  concatAll,
  concatBytes,
  EMPTY,
  hexOf,
  keyAfter,
  prefixEnd,
  startsWith,
  textOf,
  utf8,
} from "../../../shared/base/bytes.ts";
import type { Bytes } from "../../../shared/base/bytes.ts";
import { RESERVED } from "../../../shared/base/key-value.ts";
import { clientTxnOps } from "../../../shared/base/link-limits.ts";
import type { Selector } from "../../../shared/sdk/client/data/keys.ts";
import {
  deleteOp,
  get,
  key as keyOf,
  putOp,
  rangeOp,
  remove,
  txnOp,
} from "../../../shared/sdk/client/data/operations.ts";
import { fitting } from "../../../shared/transport/shrink-page.ts";
import type { Store } from "../../../shared/sdk/client/store/store.ts";
import type { Entry } from "../../../shared/sdk/client/data/values.ts";
import type { Op } from "../../../shared/wire/command.ts";
import { isReserved } from "../../../shared/wire/quota-keys.ts";
import { problemOf } from "../../http/problem.ts";
import { KvFailure, VALUE_BYTES_MAX } from "./kv-storage.ts";
import type { KeyPage, KvBody, KvStorage, LargeValue, PageQuery } from "./kv-storage.ts";
import type { Stored, Wanted, Write } from "./kv-storage.ts";

const FIRST_KEY = Uint8Array.of(0);
const ATTRIBUTES = Uint8Array.of(0xff);
const MOVED = Uint8Array.of(0xff, 0xfe);
const PIECES = Uint8Array.of(0xff, 0xff);
const HEAD = "\0quorate/pieces/";
const HEAD_BYTES = utf8(HEAD);
const HEAD_FIELDS = /^([\da-f]{24})\/(\d{1,8})$/;

/** A piece fits the default request size. It is part of the stored format. */
const PIECE_BYTES = 1024 * 1024;
/** How long an upload may take. Its pieces live half as long again, in case clocks disagree. */
const UPLOAD_SECONDS_MAX = 600;
const UPLOAD_TTL_SECONDS = 900;

interface Attributes {
  readonly metadata?: unknown;
  readonly expiration?: number;
}

type Found = Entry<Bytes> | undefined;
interface Group {
  readonly entries: readonly Found[];
  readonly revision: number;
}
/** The pieces that a write's key refers to. */
type Uploaded = Omit<LargeValue, "revision">;

export class StoreStorage implements KvStorage {
  readonly #store: Store<Bytes>;

  constructor(store: Store<Bytes>) {
    this.#store = store;
  }

  read(keys: readonly string[], wanted: Wanted): Promise<Stored[]> {
    return asKv(async () => {
      const names = keys.map((key) => this.#name(key));
      const prefixes = [EMPTY];
      if (wanted.metadata) prefixes.push(ATTRIBUTES);
      if (wanted.isMoved) prefixes.push(MOVED);
      const groups = names.map((name) => prefixes.map((prefix) => concatBytes(prefix, name)));
      const results = (await this.#getGroups(groups)).map(async (group): Promise<Stored> => {
        const [entry, ...more] = group.entries;
        const isMoved = wanted.isMoved && more.at(-1) !== undefined;
        if (entry === undefined) return { isMoved };
        const pieces = piecesOf(entry.bytes);
        const { metadata } = attributes(entry, wanted.metadata ? more[0] : undefined);
        const asksExpiry = wanted.expiry === true && entry.lease !== 0n;
        return {
          value: pieces === undefined ? entry.bytes : { ...pieces, revision: group.revision },
          metadata: JSON.stringify(metadata),
          expiresAt: asksExpiry ? await this.#expiryOf(entry) : undefined,
          isMoved,
        };
      });
      return Promise.all(results);
    });
  }

  async *chunks(key: string, { id, length, revision }: LargeValue): AsyncGenerator<Bytes> {
    const prefix = piecesPrefix(this.#name(key), id);
    for (let position = 0; position * PIECE_BYTES < length; position += 1) {
      const name = concatBytes(prefix, Uint8Array.of(position));
      // Pieces never change. If a write has deleted them meanwhile, the history still has them.
      const piece = await asKv(
        async () => (await this.#store.get(name)) ?? this.#store.get(name, { revision }),
      );
      if (piece?.bytes.length !== Math.min(PIECE_BYTES, length - position * PIECE_BYTES)) {
        throw new KvFailure(500, "A piece of the value is missing. Read it again, or rewrite it.");
      }
      yield piece.bytes;
    }
  }

  put(key: string, body: KvBody, write: Write): Promise<boolean> {
    return asKv(async () => {
      const name = this.#name(key);
      if (!(body instanceof Uint8Array)) return this.#putPieces(name, body, write);
      // A value that looks like a reference to pieces is stored in pieces, and so reads back as it was.
      if (piecesOf(body) !== undefined) return this.#putPieces(name, [body], write);
      try {
        return await this.#commit(name, body, write);
      } catch (error) {
        if (body.length <= PIECE_BYTES || problemOf(error).status !== 413) throw error;
        return this.#putPieces(name, [body], write);
      }
    });
  }

  async delete(key: string, write: Pick<Write, "role">): Promise<void> {
    await asKv(() => this.#commit(this.#name(key), undefined, write));
  }

  list({ prefix, after, limit }: PageQuery): Promise<KeyPage> {
    const start = prefix === "" ? FIRST_KEY : utf8(prefix);
    const from = after === undefined || compareBytes(after, start) < 0 ? start : keyAfter(after);
    return asKv(() => this.#page(from, prefixEnd(utf8(prefix)) ?? ATTRIBUTES, limit));
  }

  async #page(from: Bytes, to: Bytes, limit: number): Promise<KeyPage> {
    const { kvs, more, header, expiries } = await this.#keysWithExpiries({ from, to }, limit);
    const names = kvs.map(({ key }) => this.#store.view.space.decode(key));
    const first = names[0];
    const last = names.at(-1);
    if (first === undefined || last === undefined) return { keys: [] };
    const span = {
      from: concatBytes(ATTRIBUTES, first),
      to: keyAfter(concatBytes(ATTRIBUTES, last)),
    };
    const { entries } = await this.#store.list(span, { revision: header.revision });
    const byName = new Map(entries.map((each) => [each.key.slice(1), each]));
    const keys = kvs.flatMap((kv, position) => {
      if (isReserved(kv.key)) return [];
      const name = textOf(names[position] as Bytes);
      const expiresAt = expiries?.[position];
      const ofKey = expiresAt ? Math.floor(expiresAt / 1000) : undefined;
      const { metadata, expiration = ofKey } = attributes(kv, byName.get(name));
      return [{ name, expiration, metadata: JSON.stringify(metadata) }];
    });
    if (!more || keys.length === kvs.length) return { keys, last: more ? last : undefined };
    // Reserved keys took some of the page's places. They are adjacent, so one more read fills it.
    const pastReserved = prefixEnd(utf8(RESERVED).subarray(this.#store.scope.prefix.length)) ?? to;
    const next = compareBytes(last, pastReserved) < 0 ? pastReserved : keyAfter(last);
    const rest = await this.#page(next, to, limit - keys.length);
    return { keys: [...keys, ...rest.keys], last: rest.last };
  }

  async finishMove(): Promise<void> {
    await asKv(() => this.#store.delete({ prefix: MOVED }));
  }

  /** Reads each group of keys at one revision, in as few calls as fit. All groups have one size. */
  async #getGroups(groups: readonly (readonly Bytes[])[]): Promise<readonly Group[]> {
    const [[key, ...others] = []] = groups;
    const size = 1 + others.length;
    if (key !== undefined && size * groups.length === 1) {
      return [await this.#store.list(key, { limit: 1 })];
    }
    const read: Group[] = [];
    while (read.length < groups.length) {
      const left = groups.slice(read.length, read.length + Math.floor(clientTxnOps / size));
      const { results, revision } = await fitting(left.length, (count) =>
        this.#store.txn({
          do: left.slice(0, count).flatMap((keys) => keys.map((each) => get(each))),
        }),
      );
      for (let start = 0; start < results.length; start += size) {
        read.push({
          entries: results.slice(start, start + size).map(({ entry }) => entry),
          revision,
        });
      }
    }
    return read;
  }

  async #expiryOf(entry: Entry<Bytes>): Promise<number> {
    const { kvs, expiries } = await this.#keysWithExpiries(entry.keyBytes, 1);
    return (kvs[0]?.modRevision === entry.modRevision && expiries?.[0]) || 0;
  }

  #keysWithExpiries(selector: Selector, limit: number) {
    const { view, scope, defaults } = this.#store;
    const op = {
      ...rangeOp(view, selector, { limit, keysOnly: true }),
      skipsCount: true,
      withExpiries: true,
    };
    return scope.client.call({ method: "range", op, serializable: false }, defaults);
  }

  async #putPieces(
    name: Bytes,
    chunks: AsyncIterable<Bytes> | Iterable<Bytes>,
    write: Write,
  ): Promise<boolean> {
    const id = hexOf(crypto.getRandomValues(new Uint8Array(12)));
    const prefix = piecesPrefix(name, id);
    const deadline = Date.now() + UPLOAD_SECONDS_MAX * 1000;
    let length = 0;
    let mayBeCommitted = false;
    try {
      for await (const piece of inPieces(chunks)) {
        const key = concatBytes(prefix, Uint8Array.of(length / PIECE_BYTES));
        await this.#store.put(key, piece, { ttl: UPLOAD_TTL_SECONDS });
        length += piece.length;
      }
      if (Date.now() > deadline) {
        throw new KvFailure(408, `The value took more than ${UPLOAD_SECONDS_MAX} s to upload.`);
      }
      try {
        mayBeCommitted = await this.#commit(name, { id, length }, write);
        return mayBeCommitted;
      } catch (error) {
        mayBeCommitted = !(error instanceof RpcError) || error.outcome === "unknown";
        if ((error as RpcError).code !== "keyNotFound") throw error;
      }
      // Another write has deleted the pieces. Only a copy's older value must not win that way.
      if (write.role === "moving" && !(await this.#store.get(concatBytes(MOVED, name)))) {
        throw new KvFailure(409, "The key was copied during the upload. Repeat the put.");
      }
      return write.role !== "copy";
    } finally {
      // If this delete fails too, the pieces expire.
      if (!mayBeCommitted) await this.#store.delete({ prefix }).catch(() => undefined);
    }
  }

  /** Replaces or deletes an entry in one transaction, which needs no permission to read unless it copies. */
  async #commit(name: Bytes, value: Bytes | Uploaded | undefined, write: Write): Promise<boolean> {
    const { view, scope, defaults } = this.#store;
    const { metadata, role } = write;
    const now = Math.floor(Date.now() / 1000);
    const ttl = write.expiration === undefined ? write.ttl : Math.max(1, write.expiration - now);
    const expiresAt = write.expiration && write.expiration * 1000;
    const put = (key: Bytes, content?: Bytes): Op => ({
      ...putOp(view, key, content ?? EMPTY, { ttl }),
      ignoreValue: content === undefined,
      expiresAt,
    });
    const drop = (selector: Selector): Op => deleteOp(view, remove(selector));

    const second = concatBytes(ATTRIBUTES, name);
    const moved = concatBytes(MOVED, name);
    const expiration = write.expiration ?? (ttl && now + ttl);
    const fields = `{${expiration ? `"expiration":${expiration},` : ""}"metadata":${metadata}}`;
    const success = [metadata === undefined ? drop(second) : put(second, utf8(fields))];
    const all = piecesPrefix(name, "");
    if (value === undefined || value instanceof Uint8Array) {
      success.push(value === undefined ? drop(name) : put(name, value), drop({ prefix: all }));
    } else {
      const own = piecesPrefix(name, value.id);
      success.push(
        put(name, utf8(`${HEAD}${value.id}/${value.length}`)),
        drop({ from: all, to: own }),
        drop({ from: prefixEnd(own) as Bytes, to: prefixEnd(all) }),
      );
      for (let position = 0; position * PIECE_BYTES < value.length; position += 1) {
        success.push(put(concatBytes(own, Uint8Array.of(position))));
      }
    }
    if (role === "moving") success.push(putOp(view, moved, EMPTY, {}));
    const op = {
      ...txnOp(view, { if: role === "copy" ? [keyOf(moved).isMissing()] : [] }),
      success,
    };
    const { succeeded, header } = await scope.client.call(
      { method: "txn", op, serializable: false },
      defaults,
    );
    scope.core.session.saw(header.revision);
    return succeeded;
  }

  /** Apps pass their users' text as keys, which must never reach a quota or a read lease. */
  #name(key: string): Bytes {
    const name = utf8(key);
    if (!isReserved(concatBytes(this.#store.scope.prefix, name))) return name;
    throw new KvFailure(400, "The key is reserved for Quorate.");
  }
}

function piecesPrefix(name: Bytes, id: string): Bytes {
  return concatBytes(PIECES, name, ATTRIBUTES, utf8(id));
}

/** Returns the pieces that a stored value refers to, or undefined for an ordinary value. */
function piecesOf(value: Bytes): Uploaded | undefined {
  if (!startsWith(value, HEAD_BYTES)) return undefined;
  const [, id, length] = HEAD_FIELDS.exec(textOf(value.subarray(HEAD_BYTES.length))) ?? [];
  return id === undefined ? undefined : { id, length: Number(length) };
}

/** Regroups chunks into pieces, and holds one at a time. */
async function* inPieces(chunks: AsyncIterable<Bytes> | Iterable<Bytes>): AsyncGenerator<Bytes> {
  let parts: Bytes[] = [];
  let length = 0;
  for await (let chunk of chunks) {
    if (length + chunk.length > VALUE_BYTES_MAX) {
      throw new KvFailure(413, `Value length exceeds limit of ${VALUE_BYTES_MAX}.`);
    }
    while (chunk.length > 0) {
      const part = chunk.subarray(0, PIECE_BYTES - (length % PIECE_BYTES));
      chunk = chunk.subarray(part.length);
      parts.push(part);
      length += part.length;
      if (length % PIECE_BYTES > 0) continue;
      yield concatAll(parts);
      parts = [];
    }
  }
  if (parts.length > 0) yield concatAll(parts);
}

function attributes(entry: { readonly modRevision: number }, second: Found): Attributes {
  if (second?.modRevision !== entry.modRevision) return {};
  return JSON.parse(textOf(second.bytes)) as Attributes;
}

/** Gives the store's errors the status that the HTTP API would send. */
export async function asKv<Result>(call: () => Promise<Result>): Promise<Result> {
  try {
    return await call();
  } catch (cause) {
    if (!(cause instanceof RpcError)) throw cause;
    throw new KvFailure(problemOf(cause).status, cause.message, { cause });
  }
}
