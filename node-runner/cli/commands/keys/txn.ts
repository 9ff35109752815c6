/**
 * `txn` reads a transaction from standard input: comparisons, success requests and failure
 * requests. Each part ends with an empty line, which may be missing at the end of the input.
 */
import { createInterface } from "node:readline";
import { Readable } from "node:stream";
import { METHODS } from "../../../network/client/messages.ts";
import type { Comparison, Operation, Reply } from "../../../network/client/messages.ts";
import { readArguments } from "../../input/arguments.ts";
import { withClient } from "../../target/target.ts";
import { refuseCollectionKeys } from "./collection-guard.ts";
import { parseLease } from "../../input/values.ts";
import { CommandFailure, EXIT } from "../../command.ts";
import type { Action, Command } from "../../command.ts";
import { jsonText, unquote } from "../../output/go-text.ts";
import {
  deleteRequest,
  deleteViews,
  putRequest,
  putViews,
  rangeRequest,
  rangeViews,
} from "./keys.ts";
import { savedPieces } from "../../../system/files/text-encoding.ts";
import { argumentOfBytes } from "../../input/raw-text.ts";
import { fieldLines, headerFields, joined, jsonOf, messageViews, show } from "../../output/show.ts";
import type { Views } from "../../output/show.ts";

const wrong = (text: string): CommandFailure => new CommandFailure(text, EXIT.badInput);

/** `commands` are those that a transaction may contain: get, put and del. */
export const txnOf =
  (commands: readonly Command[]): Action =>
  async (parsed, output) => {
    if (parsed.positionals.length > 0) {
      throw new CommandFailure("txn reads its requests from standard input and takes no arguments");
    }
    // A user at a terminal gets a prompt for each part.
    const isGuided = parsed.boolean("interactive") || process.stdin.isTTY;
    const input = Readable.from(savedPieces(process.stdin));
    const lines = createInterface({ input })[Symbol.asyncIterator]();
    const part = async <Item>(
      title: string,
      read: (line: string) => Item,
      isLast = false,
    ): Promise<Item[]> => {
      if (isGuided) output.out(`${title}\n`);
      const items: Item[] = [];
      for (;;) {
        const { value, done } = await lines.next();
        // The final line break is often missing, but an empty part needs one to be recognized.
        if (done === true && !(isLast && items.length > 0)) {
          throw wrong(`the input ends within "${title}": an empty line ends each part`);
        }
        const line = done === true ? "" : value.trim();
        if (line === "") return items;
        items.push(read(line));
      }
    };
    const operation = (line: string): Operation => readOperation(line, commands);
    const request = {
      compare: await part("compares:", readComparison),
      success: await part("success requests (get, put, del):", operation),
      failure: await part("failure requests (get, put, del):", operation, true),
    };
    process.stdin.destroy();
    const operations = [...request.success, ...request.failure];
    const writes = operations.flatMap(
      (each) => each.request_put ?? each.request_delete_range ?? [],
    );
    const reply = await withClient(parsed, async (client) => {
      await refuseCollectionKeys(client, parsed, writes);
      return client.call("txn", request);
    });
    show(parsed, output, txnViews(reply, parsed.boolean("hex")));
    return EXIT.done;
  };

const RESULTS: Readonly<Record<string, number>> = { "=": 0, ">": 1, "<": 2, "!=": 3 };

/** Parses a line such as `mod("key") > "3"`. */
function readComparison(line: string): Comparison {
  const form = 'a comparison is TARGET("KEY") = "VALUE", also with !=, < and >';
  const [, target = "", afterTarget = ""] = /^(\w+)\((.*)$/s.exec(line) ?? [];
  const key = unquote(afterTarget.trimStart());
  const [, operator = "", rest = ""] = /^\s*\)\s*(!=|[=<>])\s*(.*)$/s.exec(key?.rest ?? "") ?? [];
  const value = unquote(rest);
  const result = RESULTS[operator];
  if (
    key === undefined ||
    value === undefined ||
    result === undefined ||
    value.rest.trim() !== ""
  ) {
    throw wrong(`malformed comparison: ${line}\n${form}`);
  }
  const text = value.bytes.toString();
  const number = (): bigint => {
    if (/^-?\d+$/.test(text)) return BigInt(text);
    throw wrong(`malformed comparison: ${line}\n${target} is compared with an integer`);
  };
  const common = { key: key.bytes, result };
  switch (target) {
    case "ver":
    case "version":
      return { ...common, target: 0, version: number() };
    case "c":
    case "create":
      return { ...common, target: 1, create_revision: number() };
    case "m":
    case "mod":
      return { ...common, target: 2, mod_revision: number() };
    case "val":
    case "value":
      return { ...common, target: 3, value: value.bytes };
    case "lease":
      return { ...common, target: 4, lease: parseLease(text) };
    default: {
      const known = "version, create, mod, value or lease";
      throw wrong(`malformed comparison: ${line}\nits target must be ${known}`);
    }
  }
}

/** Parses a line such as `put key "a value"`, with the flags of that command. */
function readOperation(line: string, commands: readonly Command[]): Operation {
  const [name = "", ...args] = wordsOf(line);
  const command = commands.find((each) => each.name === name);
  if (command === undefined) throw wrong(`"${name}" is not a request: it must be get, put or del`);
  try {
    const parsed = readArguments(command, command.flags, args);
    if (name === "put" && (parsed.has("ttl") || parsed.has("durable-ttl"))) {
      throw wrong(
        "a transaction can't grant a lease: run `quorate lease grant`, then put with --lease=ID",
      );
    }
    if (name === "get") return { request_range: rangeRequest(parsed) };
    return name === "put"
      ? { request_put: putRequest(parsed) }
      : { request_delete_range: deleteRequest(parsed) };
  } catch (error) {
    if (!(error instanceof CommandFailure)) throw error;
    const code = error.code === EXIT.badArguments ? error.code : EXIT.badInput;
    throw new CommandFailure(`${line}: ${error.message}`, code, { cause: error });
  }
}

/** Splits a line at spaces. Double quotes allow Go's escapes, and single quotes are literal. */
export function wordsOf(line: string): string[] {
  const words: string[] = [];
  for (let rest = line.trimStart(); rest !== ""; rest = rest.trimStart()) {
    const quoted = rest.startsWith('"') ? unquote(rest) : undefined;
    const plain = /^'([^']*)'/.exec(rest);
    const bare = /^[^\s'"]\S*/.exec(rest);
    if (quoted !== undefined) {
      words.push(argumentOfBytes(quoted.bytes));
      ({ rest } = quoted);
    } else if (plain !== null || bare !== null) {
      words.push(plain?.[1] ?? bare?.[0] ?? "");
      rest = rest.slice((plain ?? bare)?.[0].length);
    } else throw wrong(`a quote isn't closed: ${line}`);
  }
  return words;
}

function txnViews(reply: Reply<typeof METHODS.txn.reply>, isHex: boolean): Views {
  const views = reply.responses.map(({ response_range, response_put, response_delete_range }) => {
    if (response_range !== undefined) return rangeViews(response_range, { isHex });
    if (response_put !== undefined) return putViews(response_put, { isHex });
    return deleteViews(response_delete_range ?? { deleted: 0n, prev_kvs: [] }, { isHex });
  });
  const each = (format: "simple" | "fields") => views.map((view) => view[format]?.() ?? "");
  return {
    ...messageViews(METHODS.txn.reply, reply),
    json: () => {
      const json = jsonOf(METHODS.txn.reply, reply) as { readonly responses?: readonly object[] };
      const responses = json.responses?.map((Response) => ({ Response }));
      return `${jsonText({ ...json, responses })}\n`;
    },
    simple: () =>
      joined([
        reply.succeeded ? "SUCCESS\n" : "FAILURE\n",
        ...each("simple").flatMap((text) => ["\n", text]),
      ]),
    fields: () =>
      joined([
        headerFields(reply.header, isHex),
        fieldLines([["Succeeded", reply.succeeded]]),
        ...each("fields"),
      ]),
  };
}
