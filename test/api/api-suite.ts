/**
 * The harness of the API suite. Every test gets its own client and key prefix, so tests can share
 * one running target. They run sequentially on a target, so a test may count revisions. A test that
 * `test/known-differences.txt` lists must fail.
 */
import { afterAll, beforeAll, describe, expect, test } from "vitest";
import { errorCodeOf, rpcError, type TableCode } from "../../shared/api/errors.ts";
import type { ResponseHeader } from "../../shared/api/gen/etcdserverpb/rpc_pb.js";
import { prefixEnd, textOf, utf8, type Bytes } from "../../shared/base/bytes.ts";
import {
  EtcdClient,
  type DeleteInit,
  type PutInit,
  type RangeInit,
} from "../support/clients/etcd-client.ts";
import { failureOf } from "../support/failure-of.ts";
import { knownDifferences } from "../support/known-differences.ts";
import type { RpcChannel } from "../support/clients/rpc-channel.ts";

/** The value that a target needs for `--watch-progress-notify-interval`. */
export const PROGRESS_NOTIFY = "200ms";

/** A running target of the suite. */
export interface Target {
  /** The member that the tests talk to. */
  readonly channel: RpcChannel;
  /** Every member, that one included; cluster tests use them all. */
  readonly members: readonly RpcChannel[];
  /** `host:port` of the members that speak gRPC, for tests of the transport itself. */
  readonly addresses: readonly string[];
  stop(): Promise<void>;
}

export interface TargetOptions {
  /** The target's name in `known-differences.txt`. */
  readonly label: string;
  /** The protocol, if it is not gRPC. It may have its own known differences. */
  readonly protocol?: string;
  readonly members: number;
  start(): Promise<Target>;
}

/**
 * This prefix marks a known difference that doesn't show in every run. Such a test is skipped on
 * that target.
 */
const SOMETIMES = "sometimes: ";

/** The context of one test. Keys are given by short names: `put("a", "1")` writes `<prefix>a`. */
export class Case {
  readonly target: Target;
  readonly client: EtcdClient;
  readonly prefix: string;
  #cleanups: (() => Promise<unknown> | void)[] = [];

  constructor(target: Target, prefix: string) {
    this.target = target;
    this.client = new EtcdClient(target.channel);
    this.prefix = prefix;
  }

  key(name: string): Bytes {
    return utf8(this.prefix + name);
  }

  /** The range of every key of this test. */
  get everything(): { key: Bytes; rangeEnd: Bytes } {
    return { key: utf8(this.prefix), rangeEnd: endOf(this.prefix) };
  }

  put(name: string, value: string, options: PutInit = {}) {
    return this.client.put({ key: this.key(name), value: utf8(value), ...options });
  }

  range(name: string, options: RangeInit = {}) {
    return this.client.range({ key: this.key(name), ...options });
  }

  list(options: RangeInit = {}) {
    return this.client.range({ ...this.everything, ...options });
  }

  deleteRange(name: string, options: DeleteInit = {}) {
    return this.client.deleteRange({ key: this.key(name), ...options });
  }

  /** The short names and values of the keys that a range returned. */
  pairs(response: { kvs: readonly { key: Bytes; value: Bytes }[] }): [string, string][] {
    return response.kvs.map((kv) => [this.nameOf(kv.key), textOf(kv.value)]);
  }

  names(response: { kvs: readonly { key: Bytes }[] }): string[] {
    return response.kvs.map((kv) => this.nameOf(kv.key));
  }

  nameOf(key: Bytes): string {
    const text = textOf(key);
    return text.startsWith(this.prefix) ? text.slice(this.prefix.length) : text;
  }

  /** The store's current revision. */
  async revision(): Promise<bigint> {
    return revisionOf(await this.client.range({ key: this.key("none"), countOnly: true }));
  }

  /** Grants a lease that is revoked after the test. */
  async grant(ttlSeconds = 600): Promise<bigint> {
    const granted = await this.client.leaseGrant({ TTL: BigInt(ttlSeconds) });
    this.later(() => this.client.leaseRevoke(granted.ID).catch(() => undefined));
    return granted.ID;
  }

  /** Opens a watch stream that is closed after the test. */
  watch() {
    const stream = this.client.watch();
    this.later(() => stream.cancel());
    return stream;
  }

  later(cleanup: () => Promise<unknown> | void): void {
    this.#cleanups.push(cleanup);
  }

  async finish(): Promise<void> {
    for (const cleanup of this.#cleanups.reverse()) await cleanup();
  }
}

function endOf(prefix: string): Bytes {
  const end = prefixEnd(utf8(prefix));
  if (end === undefined) throw new Error(`no range: ${prefix}`);
  return end;
}

/** The header of a response, which must be there. */
export function headerOf(response: { header?: ResponseHeader | undefined }): ResponseHeader {
  if (response.header === undefined) throw new Error("the response has no header");
  return response.header;
}

export function revisionOf(response: { header?: ResponseHeader | undefined }): bigint {
  return headerOf(response).revision;
}

/** Returns the first item, which must exist. */
export function first<Item>(items: readonly Item[]): Item {
  const item = items[0];
  if (item === undefined) throw new Error("nothing there");
  return item;
}

/** Asserts that the call is refused with this entry of the error table: its status and its text. */
export async function expectRefused(call: Promise<unknown>, code: TableCode): Promise<void> {
  const error = await failureOf(call);
  expect(errorCodeOf(error.message) ?? error.message).toBe(code);
  expect(error.status).toBe(rpcError(code).status);
}

type Body = (c: Case) => Promise<void>;

export type ApiTest = (name: string, ...rest: [Body] | [{ readonly tags: string }, Body]) => void;
export type ApiSuite = (test: ApiTest, options: TargetOptions) => void;

/** Runs the suites on one target. */
export function runApiSuites(options: TargetOptions, suites: readonly ApiSuite[]): void {
  const differences = knownDifferences(options.label, options.members, options.protocol);
  const names = new Set<string>();
  let target: Target | undefined;
  let counter = 0;

  describe(options.label, () => {
    beforeAll(async () => {
      target = await options.start();
    });
    afterAll(async () => {
      await target?.stop();
    });

    const apiTest: ApiTest = (name, ...rest) => {
      const [tagged, body] = rest.length === 1 ? [{}, ...rest] : rest;
      if (names.has(name)) throw new Error(`two tests named "${name}"`);
      names.add(name);
      const runOne = async () => {
        if (target === undefined) throw new Error("the target didn't start");
        counter += 1;
        const one = new Case(target, `t${counter}/`);
        try {
          await body(one);
        } finally {
          await one.finish();
        }
      };
      const reason = differences.get(name);
      const unsteady = reason?.startsWith(SOMETIMES) ?? false;
      test(name, { ...tagged, skip: unsteady, fails: reason !== undefined && !unsteady }, runOne);
    };
    for (const suite of suites) suite(apiTest, options);

    // A protocol that runs only some suites can't check that every listed test exists.
    if (options.protocol !== undefined) return;
    test("every known difference of this target names a test", () => {
      expect([...differences.keys()].filter((name) => !names.has(name))).toEqual([]);
    });
  });
}
