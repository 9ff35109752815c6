/**
 * `make-mirror`: copies a prefix, or everything, from a running etcd, Quorate or edge to another, and
 * replicates changes until it is interrupted (`mirror.ts`). Exit codes: 0 interrupted, 1 it can't
 * continue, 2 wrong usage.
 */
import { RpcError } from "../../../../shared/api/errors.ts";
import { isOutage } from "../../../../shared/transport/signals.ts";
import { noUrlProblem } from "../../../network/url.ts";
import type { Dial } from "../../../network/client/dial.ts";
import { CommandFailure, EXIT } from "../../command.ts";
import type { Action, ParsedArgs } from "../../command.ts";
import { Mirror } from "./mirror.ts";
import { bytesOfArgument } from "../../input/raw-text.ts";
import {
  edgeTarget,
  memberTarget,
  splitNames,
  TARGET_FLAGS,
  targetFlagOf,
  targetOf,
  withClientAt,
} from "../../target/target.ts";
import type { Side, Target } from "../../target/target.ts";

const PROGRESS_MILLISECONDS = 2000;
/** The time limit for finding out which protocol a URL speaks, unless `--dial-timeout` is longer. */
const PROBE_MILLISECONDS = 2000;

export const makeMirror: Action = async (parsed, output) => {
  const settings = settingsOf(parsed);
  const [from, to] = await targetsOf(parsed);
  const source = await from.connect();
  const destination = await to.connect();
  const stop = new AbortController();
  const close = (): void => {
    stop.abort();
    source.close();
    destination.close();
  };
  for (const signal of ["SIGINT", "SIGTERM"] as const) process.once(signal, close);
  const mirror = new Mirror({
    ...settings,
    source,
    destination,
    signal: stop.signal,
    onRetry: (reason) => output.err(`trying again: ${reason}\n`),
  });
  let shown = "";
  const progress = (): void => {
    const state = mirror.revision === 0n ? "copying" : `in step at revision ${mirror.revision}`;
    const text = `${mirror.changes} changes, ${state}\n`;
    if (text !== shown) output.out(text);
    shown = text;
  };
  const timer = setInterval(progress, PROGRESS_MILLISECONDS);
  try {
    await mirror.run();
    progress();
    return EXIT.done;
  } catch (cause) {
    if (!(cause instanceof RpcError)) throw cause;
    throw new CommandFailure(cause.message, EXIT.failed, { cause });
  } finally {
    // Scripts read this line.
    if (mirror.revision > 0n) output.out(`go on with --rev=${mirror.revision}\n`);
    clearInterval(timer);
    for (const signal of ["SIGINT", "SIGTERM"] as const) process.off(signal, close);
    close();
  }
};

function settingsOf(parsed: ParsedArgs) {
  const afterRevision = parsed.integer("rev");
  const txnOpsMax = Number(parsed.integer("max-txn-ops"));
  if (afterRevision < 0n) throw new CommandFailure("--rev must not be negative");
  if (txnOpsMax < 1) throw new CommandFailure("--max-txn-ops must be at least 1");
  const dropsPrefix = parsed.boolean("no-dest-prefix");
  if (dropsPrefix && parsed.text("dest-prefix") !== "") {
    throw new CommandFailure("pass --dest-prefix or --no-dest-prefix, not both");
  }
  const prefix = bytesOfArgument(parsed.text("prefix"));
  const destinationPrefix =
    dropsPrefix || parsed.has("dest-prefix") ? bytesOfArgument(parsed.text("dest-prefix")) : prefix;
  return { prefix, destinationPrefix, afterRevision, txnOpsMax };
}

/** Each side is an argument or a flag. The last argument is the destination, unless a flag is. */
async function targetsOf(parsed: ParsedArgs): Promise<readonly [Target, Target]> {
  const urls = [...parsed.positionals];
  const isToEdge = parsed.isFlag("dest-edge") || (parsed.has("dest-edge") && urls.length < 2);
  const destination = isToEdge ? parsed.text("dest-edge") : urls.pop();
  const [source, ...extra] = urls;
  const flag = TARGET_FLAGS.find((each) => parsed.isFlag(each));
  if (source !== undefined && flag !== undefined) {
    throw new CommandFailure(
      `both --${flag} and "${splitNames(source).join()}" name the source: keep only one`,
    );
  }
  if (!destination || extra.length > 0 || (source ?? targetFlagOf(parsed)) === undefined) {
    throw new CommandFailure(
      "make-mirror needs one source (an argument, --endpoints or --edge) and one destination (an argument or --dest-edge)",
    );
  }
  return [
    await (source === undefined ? targetOf(parsed) : targetAt(parsed, source, "")),
    await (isToEdge
      ? edgeTarget(parsed, destination, "dest-")
      : targetAt(parsed, destination, "dest-")),
  ];
}

/** An argument may name members, an edge, or a proxy that passes only etcd's JSON gateway. */
async function targetAt(parsed: ParsedArgs, urls: string, side: Side): Promise<Target> {
  const isEdge = parsed.isFlag(`${side}token`) || parsed.has(`${side}store`);
  if (isEdge) return edgeTarget(parsed, urls, side);
  const names = splitNames(urls);
  const wrong = names.find((name) => /^https?:/.test(name) && !URL.canParse(name));
  if (wrong !== undefined || names.length === 0) {
    throw new CommandFailure(`${wrong ?? urls} ${noUrlProblem(wrong ?? urls)}`);
  }
  const responds = async (transport: { readonly dial?: Dial }): Promise<boolean> => {
    const limit = Math.max(PROBE_MILLISECONDS, parsed.milliseconds("dial-timeout"));
    const times = { dialMilliseconds: limit, callMilliseconds: limit };
    const probe = await memberTarget(parsed, names, side, {
      ...transport,
      ...times,
      credentials: undefined,
    });
    const request = { key: Buffer.of(0), serializable: true, count_only: true };
    return withClientAt(probe, (client) => client.call("range", request)).then(
      () => true,
      (error: unknown) => !isOutage(error),
    );
  };
  if (await responds({})) return memberTarget(parsed, names, side);
  const gateway = {
    dial: (await import("../../../network/client/gateway-connection.ts")).gatewayDial({}),
  };
  if (!(await responds(gateway))) return memberTarget(parsed, names, side);
  if (parsed.has(`${side}token`)) return edgeTarget(parsed, urls, side);
  return memberTarget(parsed, names, side, gateway);
}
