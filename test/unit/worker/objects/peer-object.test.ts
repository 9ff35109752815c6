/**
 * Tests a member's object that can't start. The platform gives up an alarm after six failures in a
 * row, and a throwing constructor fails each attempt. So the object must not throw, or it would
 * never wake again.
 */
import { afterEach, beforeEach, describe, expect, test, vi } from "vitest";
import { NodeSql } from "../../../support/disks/node-sql.ts";

vi.mock("cloudflare:workers", () => ({
  DurableObject: class {
    readonly ctx: unknown;
    readonly env: unknown;
    constructor(ctx: unknown, env: unknown) {
      this.ctx = ctx;
      this.env = env;
    }
  },
}));

beforeEach(() => {
  vi.useFakeTimers();
  vi.spyOn(console, "error").mockImplementation(() => undefined);
  vi.spyOn(console, "log").mockImplementation(() => undefined);
});
afterEach(() => {
  vi.useRealTimers();
  vi.restoreAllMocks();
});

/** Its module has the platform's types, which the tests' compiler doesn't know. */
const MODULE: string = "../../../../worker/objects/peer-object.ts";

interface PeerObject {
  alarm(): void;
  fetch(request: Request): Promise<Response>;
  deliver(from: string, frame: Uint8Array): Promise<void>;
}

// Transforming the whole Worker can take half a minute, so it must not count toward a test's timeout.
const { PeerObject } = (await import(MODULE)) as {
  PeerObject: new (context: object, env: object) => PeerObject;
};

interface Platform {
  /** Null: the object was opened by its id. */
  readonly name?: string | null;
  readonly env?: Readonly<Record<string, string>>;
  /** Statements before this one fail. */
  readonly brokenStorage?: boolean;
}

/** An object in its first event, and what it has asked of the platform. */
function start({ name = "quorate/0", env = {}, brokenStorage = false }: Platform) {
  const alarms: number[] = [];
  const aborts: string[] = [];
  const sql = new NodeSql();
  const context = {
    id: { name: name ?? undefined },
    storage: {
      sql: {
        exec: (...call: Parameters<NodeSql["exec"]>) => {
          if (brokenStorage) throw new Error("disk I/O error");
          return sql.exec(...call);
        },
        databaseSize: 0,
      },
      kv: new Map(),
      getAlarm: () => Promise.resolve(null),
      setAlarm: (at: number) => {
        alarms.push(at);
        return Promise.resolve();
      },
    },
    getWebSockets: () => [],
    abort: (reason: string) => void aborts.push(reason),
  };
  return { object: new PeerObject(context, env), alarms, aborts };
}

const LINK = new Request("http://voter/quorate/0/link", { method: "POST" });

describe.each<[string, Platform, string]>([
  ["a setting that is none", { env: { QUORATE_VOTERS: "three" } }, "QUORATE_VOTERS"],
  ["storage that fails", { brokenStorage: true }, "disk I/O error"],
  ["a name that is no voter's", { name: "other" }, "none of the cluster's voters"],
  ["neither a name nor a stored one", { name: null }, "opened by its id"],
])("a voter with %s", (_, platform, reason) => {
  test("keeps its alarm, says why, and starts again", async () => {
    const { object, alarms, aborts } = start(platform);
    object.alarm();
    expect(alarms).toHaveLength(1);
    const answer = await object.fetch(LINK);
    expect([answer.status, await answer.text()]).toEqual([503, expect.stringContaining(reason)]);
    await expect(object.deliver("1", new Uint8Array())).rejects.toThrow(reason);
    expect(aborts).toEqual([]);
    await vi.advanceTimersByTimeAsync(30_000);
    expect(aborts).toEqual([expect.stringContaining(reason)]);
  });
});

test("an object that is no voter yet sets no alarm, and is not restarted", async () => {
  const { object, alarms, aborts } = start({ env: { QUORATE_VOTERS: "1" } });
  object.alarm();
  await vi.advanceTimersByTimeAsync(60_000);
  expect([alarms, aborts]).toEqual([[], []]);
});

test("a member that was taken out of the settings responds with 503, and sets no alarm", async () => {
  const { object, alarms } = start({ name: "member:edge1" });
  const answer = await object.fetch(new Request("https://edge1.example.com/raft"));
  expect([answer.status, await answer.text()]).toEqual([503, expect.stringContaining("edge1")]);
  expect(alarms).toEqual([]);
});
