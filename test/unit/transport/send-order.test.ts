/** Each rule of the order of writes has a case that shows it, and a mutant that must fail that case. */
import { readFileSync } from "node:fs";
import { stripTypeScriptTypes } from "node:module";
import { runInThisContext } from "node:vm";
import { describe, expect, test } from "vitest";
import { assert } from "../../../shared/base/assert.ts";
import { SendOrder } from "../../../shared/transport/send-order.ts";
import type {
  AttemptResult,
  Departure,
  Channel,
  SealResult,
  Write,
} from "../../../shared/transport/send-order.ts";
import type { WriteIdentity, WriteName } from "../../../shared/wire/command.ts";

const SOURCE = readFileSync(
  new URL("../../../shared/transport/send-order.ts", import.meta.url),
  "utf8",
);
const SOCKET: Channel = { connection: {}, keepsOrder: true, mayPipeline: true };
const OLD: Channel = { ...SOCKET, keepsOrder: false };

function mutant([find, replace]: Rule["mutant"]): SendOrder {
  expect(SOURCE.split(find), find).toHaveLength(2);
  const body = stripTypeScriptTypes(SOURCE.replace(find, replace)).replaceAll(
    /^(import .*|export)/gm,
    "",
  );
  const create = runInThisContext(`(assert) => { ${body}; return new SendOrder(); }`) as (
    given: typeof assert,
  ) => SendOrder;
  return create(assert);
}

function nameOf(key: WriteName | undefined): string {
  return key ? `${String.fromCodePoint(...key.client)}${key.sequence}` : "none";
}

/** A client with the writes a, b, c and d, in that order. Each has the lane of its letter. */
class Client {
  readonly order: SendOrder;
  readonly #writes: Write[];
  channel = SOCKET;

  constructor(order: SendOrder, areFunctions = false) {
    this.order = order;
    this.#writes = Array.from({ length: 4 }, () => order.add(areFunctions));
  }

  write(name: string): Write {
    return this.#writes["abcd".indexOf(name)] as Write;
  }

  on(channel: Channel): this {
    this.channel = channel;
    return this;
  }

  next(name: string): string {
    const step = this.order.next(this.write(name), this.channel);
    if (step.kind === "seal")
      return step.seals
        .map(({ identity }) => `seal ${nameOf(identity)} after ${nameOf(identity.after)}`)
        .join(", ");
    return step.kind === "send" && step.isKeySpent ? "send with a new key" : step.kind;
  }

  /** Sends a write, and describes what leaves. */
  departure(name: string): string {
    const key = { client: Uint8Array.of(name.charCodeAt(0)), sequence: 1, floor: 0 };
    const { fences, after }: Departure = this.order.send(this.write(name), this.channel, key);
    const all = [...fences.map(({ identity }) => identity), { ...key, after }];
    return all.map((each) => `${nameOf(each)} after ${nameOf(each.after)}`).join(", ");
  }

  send(names: string): this {
    for (const name of names) this.departure(name);
    return this;
  }

  fail(names: string, result: AttemptResult = "unknown"): this {
    for (const name of names) this.order.attemptEnded(this.write(name), this.channel, result);
    return this;
  }

  succeed(name: string): this {
    this.order.attemptEnded(this.write(name), this.channel, "succeeded");
    this.order.end(this.write(name), true);
    return this;
  }

  abandon(name: string): this {
    this.fail(name).order.abandon(this.write(name), this.write(name).key as WriteIdentity);
    return this;
  }

  /** Lets a send its seals, and responds to some. */
  seal(results: Record<string, SealResult>, sequence = 1): this {
    this.next("a");
    for (const [name, result] of Object.entries(results)) {
      const write = this.write(name);
      this.order.sealed(write, { ...(write.key as WriteIdentity), sequence }, result);
    }
    return this;
  }
}

interface Rule {
  readonly rule: string;
  readonly play: (client: Client) => string;
  readonly gives: string;
  readonly mutant: readonly [find: string, replace: string];
  readonly areFunctions?: boolean;
}

const RULES: readonly Rule[] = [
  {
    rule: "a write names the one before it",
    play: (client) => client.send("a").departure("b"),
    gives: "b1 after a1",
    mutant: ["let after = ahead?.key", "let after"],
  },
  {
    rule: "a write waits until the one before it is sent again",
    play: (client) => client.send("a").fail("a").next("b"),
    gives: "wait",
    mutant: ['if (result !== "succeeded")', "if (false)"],
  },
  {
    rule: "a write follows only on the same connection",
    play: (client) =>
      client
        .send("a")
        .on({ ...SOCKET, connection: {} })
        .next("b"),
    gives: "wait",
    mutant: ["ahead.channel.connection === channel.connection", "true"],
  },
  {
    rule: "a channel without pipelining carries one write at a time",
    play: (client) =>
      client
        .on({ ...OLD, mayPipeline: false })
        .send("a")
        .next("b"),
    gives: "wait",
    mutant: ["channel.mayPipeline &&", ""],
  },
  {
    rule: "a write doesn't follow an attempt behind which it was refused",
    play: (client) => client.send("ab").fail("b", "outOfOrder").next("b"),
    gives: "wait",
    mutant: ["ahead === write.refusedBehind", "false"],
  },
  {
    rule: "a success vouches for the earlier writes",
    play: (client) => client.send("ab").succeed("b").departure("c"),
    gives: "c1 after none",
    mutant: ["hasSucceeded ? undefined : previous", "previous"],
  },
  {
    rule: "a write travels behind the fence of an abandoned one",
    play: (client) => client.send("a").abandon("a").departure("b"),
    gives: "a2 after none, b1 after a2",
    mutant: ["after = fence;", ""],
  },
  {
    rule: "a write doesn't wait for a fence that can travel with it",
    play: (client) => client.send("a").abandon("a").next("b"),
    gives: "send",
    mutant: ["earlier.length > FENCES_MAX", "true"],
  },
  {
    rule: "a fence follows the writes in flight",
    play: (client) => client.send("ab").abandon("b").departure("c"),
    gives: "b2 after a1, c1 after b2",
    mutant: ["{ ...fence, after }", "fence"],
  },
  {
    rule: "a fence in flight serves the later writes too",
    play: (client) => client.send("a").abandon("a").send("b").departure("c"),
    gives: "c1 after b1",
    mutant: ["isCovered ||", ""],
  },
  {
    rule: "a write that left before an abandonment stands for no fence",
    play: (client) => client.send("ab").abandon("a").departure("c"),
    gives: "a2 after b1, c1 after a2",
    mutant: ["abandoned.abandonment <= ahead.abandonments", "true"],
  },
  {
    rule: "an earlier write stands for no fence",
    play: (client) =>
      client
        .send("ab")
        .abandon("b")
        .fail("a")
        .seal({ a: "write", b: "write" })
        .send("a")
        .departure("c"),
    gives: "b2 after a1, c1 after b2",
    mutant: ["abandoned.number < previous.number", "true"],
  },
  {
    rule: "each fence has a new sequence",
    play: (client) => client.send("a").abandon("a").send("b").fail("b").departure("b"),
    gives: "a3 after none, b1 after a3",
    mutant: ["write.fences += 1", "write.fences = 1"],
  },
  {
    rule: "without the store's help, a write waits for the fence",
    play: (client) => client.send("a").abandon("a").on(OLD).next("b"),
    gives: "fence",
    mutant: ["if (!channel.keepsOrder) return all;", ""],
  },
  {
    rule: "an abandoned write that can't be sealed is fenced first",
    play: (client) => client.on(OLD).send("ab").abandon("b").fail("a").on(SOCKET).next("a"),
    gives: "fence",
    mutant: ["=> !maySeal", "=> false"],
  },
  {
    rule: "a retry waits for the later writes in flight",
    play: (client) => client.send("ab").fail("a").next("a"),
    gives: "drain",
    mutant: ["inFlight.length > 0", "false"],
  },
  {
    rule: "no later write leaves meanwhile",
    play: (client) => client.send("ab").fail("a").seal({}).next("c"),
    gives: "wait",
    mutant: ["of newestFirst) write.sending = undefined", "of newestFirst)"],
  },
  {
    rule: "a write that was followed is sealed before its retry",
    play: (client) => client.send("ab").fail("a").succeed("b").next("a"),
    gives: "seal a1 after none",
    mutant: ["previous.mustSettle = true", ""],
  },
  {
    rule: "seals follow each other, newest first",
    play: (client) => client.send("ab").fail("ab").next("a"),
    gives: "seal b1 after none, seal a1 after b1",
    mutant: ["seals.at(-1)?.write.key", "undefined"],
  },
  {
    rule: "an abandoned write that was not applied overtakes nothing",
    play: (client) =>
      client.send("ab").abandon("b").fail("a").seal({ a: "seal", b: "seal" }).next("a"),
    gives: "send with a new key",
    mutant: ["this.#abandoned.add(write)", "this.#remove(write, false)"],
  },
  {
    rule: "a write that a member of 0.3.0 may hold is not sealed",
    play: (client) => client.send("ab").fail("ab").on(OLD).send("a").fail("a").on(SOCKET).next("a"),
    gives: "seal b1 after none",
    mutant: ["write.maySeal = false", ""],
  },
  {
    rule: "a write is dropped if a seal finds a later one applied",
    play: (client) => client.send("ab").fail("ab").seal({ a: "seal", b: "write" }).next("a"),
    gives: "overtaken",
    mutant: ["mayOvertake(write.next)", "false"],
  },
  {
    rule: "that also holds across a write that was not applied",
    play: (client) =>
      client.send("abc").fail("abc").seal({ a: "seal", b: "seal", c: "write" }).next("a"),
    gives: "overtaken",
    mutant: ["return isOvertaken ||", "return"],
  },
  {
    rule: "a write is dropped if a later one has succeeded",
    play: (client) => client.send("ab").fail("a", "noEffect").succeed("b").next("a"),
    gives: "overtaken",
    mutant: ["||= mayOvertake(write);", "||= false;"],
  },
  {
    rule: "a recorded write fetches its result",
    play: (client) => client.send("ab").fail("a").succeed("b").seal({ a: "write" }).next("a"),
    gives: "send",
    mutant: ['if (write.state === "recorded") return false;', ""],
  },
  {
    rule: "the seal of another key counts for nothing",
    play: (client) => client.send("ab").fail("a").succeed("b").seal({ a: "write" }, 0).next("a"),
    gives: "seal a1 after none",
    mutant: ["!isSameKey ||", ""],
  },
  {
    rule: "a write is not sent while its seal is unanswered",
    play: (client) => client.send("ab").fail("ab").seal({}).on(OLD).next("a"),
    gives: "unsettled",
    mutant: ['if (write.state === "sealing") return', "if (false) return"],
  },
  {
    rule: "a refusal after a lost response needs a seal",
    play: (client) => client.send("a").fail("a").send("a").fail("a", "authOldRevision").next("a"),
    gives: "seal a1 after none",
    mutant: ['if (result === "authOldRevision" &&', "if (false &&"],
  },
  {
    rule: "at 0.3.0, a refused write is not retried behind its successor",
    play: (client) => client.on(OLD).send("ab").fail("a", "leaseExist").next("a"),
    gives: "overtaken",
    mutant: ["isRefusal && isFollowed", "false"],
  },
  {
    rule: "nor is it on a channel that can't settle",
    play: (client) => client.send("ab").fail("a", "leaseExist").on(OLD).next("a"),
    gives: "overtaken",
    mutant: ["write.wasRefused && write.mustSettle", "false"],
  },
  {
    rule: "a function that a write has passed only reads, and runs again",
    play: (client) => client.send("ab").fail("a", "noEffect").succeed("b").next("a"),
    gives: "send",
    mutant: ["write.isFunction &&", "false &&"],
    areFunctions: true,
  },
  {
    rule: "a function that was refused does not",
    play: (client) => client.send("ab").fail("a", "authOldRevision").succeed("b").next("a"),
    gives: "overtaken",
    mutant: ["&& !write.wasRefused", ""],
    areFunctions: true,
  },
];

describe.each(RULES)("$rule", (rule) => {
  const play = (order: SendOrder): string => rule.play(new Client(order, rule.areFunctions));

  test("holds", () => expect(play(new SendOrder())).toBe(rule.gives));
  test("fails with its mutant", () => expect(play(mutant(rule.mutant))).not.toBe(rule.gives));
});

test("a write that leaves out of turn, or twice at a time, breaks an invariant", () => {
  expect(() => new Client(new SendOrder()).send("b")).toThrow("in its turn");
  expect(() => new Client(new SendOrder()).send("aa")).toThrow("one attempt at a time");
});
