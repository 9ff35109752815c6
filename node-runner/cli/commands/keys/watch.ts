/** `watch` prints changes as they happen, and runs the program after `--`, if any, for each. */
import { createInterface } from "node:readline";
import { deferred } from "../../../../shared/base/deferred.ts";
import { errorText } from "../../../../shared/api/errors.ts";
import type { Transport } from "../../../network/client/cluster-client.ts";
import { EVENT, HEADER, WATCH_REPLY } from "../../../network/client/messages.ts";
import type { WatchEvent, WatchReply } from "../../../network/client/messages.ts";
import { watchOf } from "../../../network/client/store-of.ts";
import type { ReplyWatch } from "../../../network/client/store-of.ts";
import { readArguments } from "../../input/arguments.ts";
import { TARGET_FLAGS, withClient } from "../../target/target.ts";
import { rangeOf, revisionOf } from "../../input/values.ts";
import { CommandFailure, EXIT } from "../../command.ts";
import type { Action, CommandOutput, ParsedArgs } from "../../command.ts";
import { jsonText, quote } from "../../output/go-text.ts";
import {
  fieldLines,
  formatOf,
  headerFields,
  joined,
  jsonOf,
  keyValueFields,
  keyValueLines,
  messageViews,
  show,
} from "../../output/show.ts";
import { runUserProgram } from "../../user-program.ts";
import { wordsOf } from "./txn.ts";

const TYPES = ["PUT", "DELETE"] as const;

export const watch: Action = (parsed, output) =>
  withClient(parsed, async (client) => {
    formatOf(parsed);
    const transport = await client.transport();
    if (parsed.boolean("interactive")) return interactive(parsed, transport, output);
    const { stream, program } = begin(parsed, transport);
    await follow(parsed, stream, program, output);
    throw new CommandFailure("the server has ended the watch", EXIT.interrupted);
  });

/** Creates the watch that the arguments describe, and returns the program to run for each event. */
function begin(
  parsed: ParsedArgs,
  transport: Transport,
): { stream: ReplyWatch; program: readonly string[] } {
  const program = parsed.afterDashes ?? [];
  if (parsed.afterDashes?.length === 0) {
    throw new CommandFailure("watch needs a program after --, to run for each event");
  }
  const named = parsed.positionals.slice(0, parsed.positionals.length - program.length);
  const fromEnvironment = [
    process.env["ETCDCTL_WATCH_KEY"],
    process.env["ETCDCTL_WATCH_RANGE_END"],
  ];
  if (named.length > 0 && fromEnvironment[0]) {
    throw new CommandFailure("both an argument and ETCDCTL_WATCH_KEY name a key: keep only one");
  }
  const keys = named.length > 0 ? named : fromEnvironment.filter((each) => each !== undefined);
  const [key = "", , extra] = keys;
  if (key === "" && !parsed.boolean("prefix")) {
    throw new CommandFailure('watch needs a key; `watch "" --prefix` shows all keys');
  }
  if (extra !== undefined) {
    throw new CommandFailure(`watch doesn't take "${extra}": a program goes after --`);
  }
  const stream = watchOf(transport, rangeOf(keys, { isPrefix: parsed.boolean("prefix") }), {
    fromRevision: revisionOf(parsed.integer("rev")),
    previous: parsed.boolean("prev-kv"),
    progressNotify: parsed.boolean("progress-notify"),
  });
  return { stream, program };
}

async function follow(
  parsed: ParsedArgs,
  stream: ReplyWatch,
  program: readonly string[],
  output: CommandOutput,
): Promise<void> {
  for await (const reply of stream) {
    if (reply.canceled) {
      const isCompacted = reply.compact_revision > 0n;
      const reason = isCompacted ? errorText("compacted") : reply.cancel_reason;
      output.err(`watch was canceled (${reason})\n`);
      if (isCompacted)
        output.err(`History is available from --rev=${reply.compact_revision} on.\n`);
    } else if (reply.events.length === 0) {
      output.out(`progress notify: ${reply.header?.revision}\n`);
    }
    show(parsed, output, viewsOf(reply, parsed.boolean("hex")));
    if (program.length === 0) continue;
    for (const event of reply.events) await run(program, event, reply.header?.revision ?? 0n);
  }
}

function viewsOf(reply: WatchReply, isHex: boolean) {
  const { header, events, compact_revision, canceled, created, cancel_reason } = reply;
  const typeOf = ({ type }: WatchEvent): string => TYPES[type] ?? String(type);
  return {
    ...messageViews(WATCH_REPLY, { ...reply, watch_id: 0n, cancel_reason: "" }),
    json: () =>
      `${jsonText({
        Header: header === undefined ? {} : jsonOf(HEADER, header),
        Events: events.length === 0 ? null : events.map((event) => jsonOf(EVENT, event)),
        CompactRevision: compact_revision,
        Canceled: canceled,
        Created: created,
        CancelReason: cancel_reason,
      })}\n`,
    simple: () =>
      joined(
        events.flatMap((event) => [
          `${typeOf(event)}\n`,
          ...[event.prev_kv, event.kv].map((kv) =>
            kv === undefined ? "" : keyValueLines(kv, { isHex }),
          ),
        ]),
      ),
    fields: () =>
      [
        headerFields(header, isHex),
        ...events.flatMap((event) => [
          fieldLines([["Type", typeOf(event)]]),
          event.prev_kv === undefined ? "" : keyValueFields("Prev", event.prev_kv, isHex),
          event.kv === undefined ? "" : keyValueFields("", event.kv, isHex),
        ]),
      ].join(""),
  };
}

/** Runs the program and waits for it. A failure ends the watch. */
async function run(
  [program = "", ...args]: readonly string[],
  { type, kv }: WatchEvent,
  revision: bigint,
): Promise<void> {
  const env = {
    ...process.env,
    ETCD_WATCH_REVISION: String(revision),
    ETCD_WATCH_EVENT_TYPE: quote(TYPES[type] ?? String(type)),
    ETCD_WATCH_KEY: quote(kv?.key ?? ""),
    ETCD_WATCH_VALUE: quote(kv?.value ?? ""),
  };
  const reason = await runUserProgram(program, args, { env }).then(
    ({ code, signal }) => (code === 0 ? "" : `it exited with ${signal ?? `exit code ${code}`}`),
    (error: Error) => error.message,
  );
  if (reason !== "") throw new CommandFailure(`${program} failed: ${reason}`, EXIT.failed);
}

/**
 * Reads commands from standard input: `watch`, with this command's flags and arguments, or
 * `progress`.
 */
async function interactive(
  parsed: ParsedArgs,
  transport: Transport,
  output: CommandOutput,
): Promise<never> {
  const open: ReplyWatch[] = [];
  const failed = deferred<never>();
  const lines = createInterface({ input: process.stdin });
  const read = async (): Promise<never> => {
    for await (const line of lines) {
      try {
        const [word, ...args] = wordsOf(line);
        if (word === "progress") for (const each of open) each.progress();
        else if (word === "watch") {
          const inner = readArguments(parsed.command, parsed.flags, args);
          const flag = TARGET_FLAGS.find((each) => inner.has(each));
          if (flag !== undefined)
            throw new CommandFailure(`--${flag} can't change for a single watch`);
          const { stream, program } = begin(inner, transport);
          open.push(stream);
          follow(parsed, stream, program, output).catch(failed.reject);
        } else output.err(`"${line}" is neither \`watch KEY\` nor \`progress\`\n`);
      } catch (error) {
        // The other watches continue.
        if (!(error instanceof CommandFailure)) throw error;
        output.err(`${error.message}\n`);
      }
    }
    throw new CommandFailure("the input has ended", EXIT.badInput);
  };
  try {
    return await Promise.race([read(), failed.promise]);
  } finally {
    // Open watches would keep the process alive.
    lines.close();
    for (const each of open) each.close();
  }
}
