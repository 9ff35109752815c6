/**
 * `check platform` runs the checks of `../platform` against a serverless deployment, each in a scratch
 * store that it deletes afterwards. The report has no URL, token or bucket name, so it can be published.
 */
import { randomBytes } from "node:crypto";
import { setMaxListeners } from "node:events";
import { STORES_PATH } from "../../../../shared/api/stores.ts";
import { messageOf } from "../../../../shared/base/message-of.ts";
import { within } from "../../../../shared/base/time/timers.ts";
import { BackupError } from "../../../../shared/peer/backup/bucket.ts";
import { cipherFrom, openBucket, parseLocation } from "../../../storage/backup/location.ts";
import { QUORATE_VERSION } from "../../../system/version.ts";
import type { ClusterClient } from "../../../network/client/cluster-client.ts";
import { EdgeClient } from "../../../network/client/edge-client.ts";
import type { EdgeOptions } from "../../../network/client/edge-client.ts";
import { urlOf } from "../../../network/client/endpoint.ts";
import { backupCheck, deleteBackup } from "./platform/backup-check.ts";
import type { Backups } from "./platform/backup-check.ts";
import { clockCheck } from "./platform/clock-check.ts";
import { changeStore, Scratch } from "./platform/scratch.ts";
import type { Check, Finding } from "./platform/scratch.ts";
import { idleCheck, listingCheck, votersCheck } from "./platform/store-checks.ts";
import { viewersCheck } from "./platform/viewers-check.ts";
import { CommandFailure, EXIT } from "../../command.ts";
import type { Action, CommandOutput, ParsedArgs } from "../../command.ts";
import { ProgressLine } from "../../output/progress.ts";
import { formatOf } from "../../output/show.ts";
import { edgeTarget, targetFlagOf } from "../../target/target.ts";

const STORE_PREFIX = "platform-check-";
const SIGNALS = ["SIGINT", "SIGTERM"] as const;
const PROGRESS_MILLISECONDS = 250;

type NamedFinding = Finding & { readonly name: string };

export const checkPlatform: Action = async (parsed, output) => {
  const isJson = checkFlags(parsed);
  const backups = backupsOf(parsed);
  const checks = checksOf(parsed, backups);
  const options = await optionsOf(parsed, "");
  const edge = new EdgeClient(options);
  const run = new Run({ parsed, output, edge, backups });
  const progress = new ProgressLine(output);
  const timer = setInterval(() => progress.show(() => run.progress), PROGRESS_MILLISECONDS);
  const interrupt = (): void => run.interrupt();
  for (const signal of SIGNALS) process.once(signal, interrupt);
  let lines: NamedFinding[];
  try {
    // A wrong URL or token is an error, not a finding.
    await edge.request({ method: "GET", path: `${STORES_PATH}?usage=false&limit=1` });
    lines = await run.all(checks);
  } finally {
    for (const signal of SIGNALS) process.off(signal, interrupt);
    clearInterval(timer);
    progress.end();
    edge.close();
  }
  if (run.isInterrupted) throw new CommandFailure("interrupted", EXIT.failed);
  const redact = redactor(parsed, options);
  const findings = lines.map((line) => ({ ...line, text: redact(line.text) }));
  const report = { quorate: QUORATE_VERSION, time: new Date().toISOString(), findings };
  const rows = findings.map(({ result, name, text }) => {
    return `${(result === "failed" ? "FAILED" : result).padEnd(9)}${name.padEnd(10)}${text}\n`;
  });
  const title = `Platform check by quorate ${report.quorate}, ${report.time}\n`;
  output.out(isJson ? `${JSON.stringify(report)}\n` : title + rows.join(""));
  const hasFailed = findings.some(({ result }) => result === "failed");
  return hasFailed || run.hasLeftovers ? EXIT.failed : EXIT.done;
};

/** Returns whether the report is JSON. */
function checkFlags(parsed: ParsedArgs): boolean {
  if (targetFlagOf(parsed) !== "edge") {
    throw new CommandFailure("check platform is for a serverless store: pass its URL with --edge");
  }
  if (parsed.isFlag("store"))
    throw new CommandFailure("check platform creates its own stores: leave out --store");
  for (const flag of ["timeout", "idle"]) {
    if (parsed.milliseconds(flag) < 1000) throw new CommandFailure(`--${flag} must be at least 1s`);
  }
  const format = formatOf(parsed);
  if (format === "json" || format === "simple") return format === "json";
  const text = `check platform doesn't support the format ${format}: choose --write-out=json, simple`;
  throw new CommandFailure(text, EXIT.badFeature);
}

/** Returns the checks whose lines the arguments name, or else all. */
function checksOf(parsed: ParsedArgs, backups: Backups | undefined): Check[] {
  const all: Check[] = [
    clockCheck,
    viewersCheck,
    votersCheck,
    idleCheck(Math.ceil(parsed.milliseconds("idle") / 1000)),
    listingCheck(parsed.milliseconds("timeout") / 2),
    backupCheck(backups),
  ];
  const { positionals: wanted } = parsed;
  const names = all.flatMap(({ lines }) => lines);
  const wrong = wanted.find((name) => !names.includes(name));
  if (wrong !== undefined)
    throw new CommandFailure(`there is no check "${wrong}": choose from ${names.join(", ")}`);
  return all.filter(
    ({ lines }) => wanted.length === 0 || lines.some((name) => wanted.includes(name)),
  );
}

function backupsOf(parsed: ParsedArgs): Backups | undefined {
  if (!parsed.has("backup")) return undefined;
  const url = parsed.text("backup").replace(/\/+$/, "");
  try {
    parseLocation(url, process.env);
    return {
      cipher: cipherFrom(process.env),
      bucketOf: (store) => openBucket(parseLocation(`${url}/stores/${store}`, process.env)),
    };
  } catch (cause) {
    if (!(cause instanceof BackupError)) throw cause;
    throw new CommandFailure(`--backup: ${cause.message}`, EXIT.badArguments, { cause });
  }
}

/** A call may take half of a check's time, so that its own error is the one that gets reported. */
async function optionsOf(parsed: ParsedArgs, store: string): Promise<EdgeOptions> {
  const { options } = await edgeTarget(parsed, parsed.text("edge"), "", store);
  if (parsed.has("command-timeout")) return options;
  return { ...options, callMilliseconds: parsed.milliseconds("timeout") / 2 };
}

/** Errors quote URLs and host names, and a proxy's error page may quote a header. */
function redactor(parsed: ParsedArgs, { endpoints, token }: EdgeOptions): (text: string) => string {
  const hosts = endpoints.map((endpoint) => new URL(urlOf(endpoint)).hostname);
  const [, bucket = ""] = /^s3:\/\/([^/]+)/.exec(parsed.text("backup")) ?? [];
  const storage = Object.entries(process.env).flatMap(([name, value = ""]) => {
    if (name.startsWith("AWS_ENDPOINT_URL") && URL.canParse(value)) return new URL(value).hostname;
    return /^AWS_.*(KEY|TOKEN)/.test(name) ? value : [];
  });
  const secrets = [token, bucket, ...hosts, ...storage].filter((secret) => secret !== "");
  return (text) =>
    secrets
      .reduce(
        (rest, secret) => rest.replaceAll(secret, "<hidden>"),
        text.replaceAll(/\b\w+:\/\/[^\s"]*[^\s":;,)]/g, "<url>"),
      )
      .replaceAll(/[\s\p{Cc}]+/gu, " ");
}

interface RunOptions {
  readonly parsed: ParsedArgs;
  readonly output: CommandOutput;
  readonly edge: ClusterClient;
  readonly backups: Backups | undefined;
}

class Run {
  hasLeftovers = false;
  readonly #options: RunOptions;
  readonly #prefix = `${STORE_PREFIX}${randomBytes(4).toString("hex")}`;
  readonly #interrupted = new AbortController();
  readonly #running = new Map<Check, Scratch>();

  constructor(options: RunOptions) {
    this.#options = options;
  }

  get progress(): string {
    const [check, scratch] = [...this.#running].at(-1) ?? [];
    return check === undefined ? "connecting" : `${check.lines.join(", ")}: ${scratch?.step}`;
  }

  get isInterrupted(): boolean {
    return this.#interrupted.signal.aborted;
  }

  interrupt(): void {
    this.#interrupted.abort();
  }

  /** The checks take turns, so that none loads another's isolate. One that only waits runs beside them. */
  async all(checks: readonly Check[]): Promise<NamedFinding[]> {
    let turn: Promise<NamedFinding[]> = Promise.resolve([]);
    const runs = checks.map((check) =>
      check.idleMilliseconds === undefined
        ? (turn = turn.then(() => this.#one(check)))
        : this.#one(check),
    );
    return (await Promise.all(runs)).flat();
  }

  async #one(check: Check): Promise<NamedFinding[]> {
    const { parsed, edge } = this.#options;
    const name = `${this.#prefix}-${check.lines[0]}`;
    const options = await optionsOf(parsed, name);
    if (this.isInterrupted) return [];
    const over = new AbortController();
    const { signal } = over;
    // Each of the check's clients listens.
    setMaxListeners(0, signal);
    const scratch = new Scratch(name, options, signal);
    this.#running.set(check, scratch);
    const created = changeStore(edge, { name, voters: check.voters, signal }, "PUT");
    try {
      const milliseconds = parsed.milliseconds("timeout") + (check.idleMilliseconds ?? 0);
      const findings = await within(
        created.then(() => {
          scratch.step = "connecting";
          return check.run(scratch);
        }),
        { milliseconds, signal: this.#interrupted.signal },
        () => new Error("it is unfinished after --timeout"),
      );
      return Object.entries(findings).map(([line, finding]) => ({ name: line, ...finding }));
    } catch (error) {
      const text = `while ${scratch.step}: ${messageOf(error)}`;
      return check.lines.map((line) => ({ name: line, result: "failed", text }));
    } finally {
      over.abort();
      scratch.step = "deleting its store";
      // A creation that is still in flight would revive the store.
      await created.catch(() => undefined);
      await this.#delete(name);
      this.#running.delete(check);
    }
  }

  async #delete(name: string): Promise<void> {
    const { parsed, output, edge, backups } = this.#options;
    let advice = `\`quorate stores delete ${name}\` deletes it`;
    try {
      const signal = AbortSignal.timeout(parsed.milliseconds("timeout"));
      await changeStore(edge, { name, signal }, "DELETE");
      advice = `delete the folder stores/${name} in the bucket`;
      if (backups !== undefined) await deleteBackup(backups.bucketOf(name));
    } catch (error) {
      this.hasLeftovers = true;
      output.err(`Warning: a scratch store's data remains (${messageOf(error)}): ${advice}\n`);
    }
  }
}
