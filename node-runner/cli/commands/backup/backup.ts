/** The commands `backup list|verify|restore`, which only read the bucket. Exit codes: 0 done, 1 failed, 2 usage. */
import { existsSync } from "node:fs";
import { tmpdir } from "node:os";
import { utf8 } from "../../../../shared/base/bytes.ts";
import { BackupError } from "../../../../shared/peer/backup/bucket.ts";
import type { Bucket } from "../../../../shared/peer/backup/bucket.ts";
import {
  chooseTimeline,
  listTimelines,
  originText,
  pointText,
  summarize,
} from "../../../../shared/peer/backup/catalog.ts";
import type { Moment, Span, TimelineSummary } from "../../../../shared/peer/backup/catalog.ts";
import type { Cipher } from "../../../../shared/peer/backup/cipher.ts";
import type { ReplayParts } from "../../../../shared/peer/backup/replay.ts";
import { verify } from "../../../../shared/peer/backup/verify.ts";
import type { StateMachine } from "../../../../shared/peer/state/state-machine.ts";
import { cipherFrom, openBucket, parseLocation } from "../../../storage/backup/location.ts";
import { etcdFile, replayedSource } from "../../../storage/backup/replayed-state.ts";
import { withScratch } from "../../../storage/backup/scratch.ts";
import { save } from "../../../storage/snapshot/save.ts";
import { readMoment, recoverBeside } from "./point-in-time.ts";
import type { LiveStore } from "./point-in-time.ts";
import { putBackPrefix } from "./backup-put-back.ts";
import { backupsBelow, restoreAllStores } from "./backup-stores.ts";
import type { Source } from "./backup-stores.ts";
import { CommandFailure, EXIT } from "../../command.ts";
import type { Action, CommandOutput, ParsedArgs } from "../../command.ts";
import { ProgressLine } from "../../output/progress.ts";
import { boxTable, sizeText } from "../../output/show.ts";
import { failureOf, MEMBER_FLAGS, prepareRestore } from "./snapshot.ts";
import { withClient } from "../../target/target.ts";

interface Backup extends Source {
  readonly cipher: Cipher | undefined;
}

/** Makes a command that takes a backup's URL. Expected errors become exit codes. */
function backupCommand(
  body: (backup: Backup, parsed: ParsedArgs, output: CommandOutput) => Promise<number>,
): Action {
  return async (parsed, output) => {
    const [url, ...more] = parsed.positionals;
    if (url === undefined || more.length > 0) {
      const text = "needs one URL: s3://BUCKET/PREFIX or file:///PATH";
      throw new CommandFailure(`${parsed.command.name} ${text}`);
    }
    let code: number = EXIT.badArguments;
    try {
      const bucket = openBucket(parseLocation(url, process.env));
      const cipher = cipherFrom(process.env);
      code = EXIT.failed;
      return await body({ url, bucket, cipher }, parsed, output);
    } catch (cause) {
      if (!(cause instanceof BackupError)) throw failureOf(cause, EXIT.failed);
      throw new CommandFailure(cause.message, code, { cause });
    }
  };
}

/** Returns the timeline of `--timeline`, or else all. There is at least one. */
async function timelinesIn({ url, bucket }: Source, parsed: ParsedArgs): Promise<string[]> {
  const all = await listTimelines(bucket);
  if (all.length === 0) {
    throw new BackupError(
      `${url} holds no backup: pass the members' --backup-url. In R2, a serverless store's is below its QUORATE_CLUSTER, and a named store's below stores/NAME: "backup list" finds those below a URL`,
    );
  }
  const wanted = parsed.text("timeline");
  if (!parsed.has("timeline")) return all;
  if (all.includes(wanted)) return [wanted];
  throw new BackupError(`${url} has no timeline "${wanted}": it has ${all.join(", ")}`);
}

async function summarizeAll(
  bucket: Bucket,
  timelines: readonly string[],
  output: CommandOutput,
): Promise<TimelineSummary[]> {
  const summaries: TimelineSummary[] = [];
  const progress = new ProgressLine(output);
  let count = 0;
  const onObject = (): void => {
    count += 1;
    progress.show(() => `${count} objects listed`);
  };
  try {
    for (const timeline of timelines) summaries.push(await summarize(bucket, timeline, onObject));
  } finally {
    progress.end();
  }
  return summaries;
}

function isJson(parsed: ParsedArgs): boolean {
  const form = parsed.text("write-out");
  if (["simple", "table", "json"].includes(form)) return form === "json";
  throw new CommandFailure(`--write-out is "${form}": it must be simple, table or json`);
}

function spanJson({ from, to }: Span) {
  const pointJson = ({ revision, time }: Span["from"]) => ({
    revision,
    time: new Date(time).toISOString(),
  });
  return { from: pointJson(from), to: pointJson(to) };
}

export const backupList = backupCommand(async (backup, parsed, output) => {
  const asJson = isJson(parsed);
  const isRoot = !parsed.has("timeline") && (await listTimelines(backup.bucket)).length === 0;
  const below = isRoot ? await backupsBelow(backup, output) : [];
  const listed = [];
  for (const { folder, ...source } of below.length > 0
    ? below
    : [{ ...backup, folder: undefined }]) {
    const summaries = await summarizeAll(source.bucket, await timelinesIn(source, parsed), output);
    listed.push(...summaries.map((each) => ({ folder, ...each, spans: each.spans.map(spanJson) })));
  }
  const rows = listed.flatMap(({ folder, origin, spans, bytes, timeline }) => {
    const names = folder === undefined ? [timeline] : [folder, timeline];
    const whole = [sizeText(bytes), origin?.cluster ?? "", originText(origin)];
    if (spans.length === 0) return [[...names, "no complete base yet", "", "", ...whole]];
    return spans.map(({ from, to }, at) => {
      const rest = at === 0 ? whole : ["", "", ""];
      return [...names, from.time, to.time, `${from.revision} to ${to.revision}`, ...rest];
    });
  });
  const titles = ["timeline", "from", "to", "revisions", "size", "cluster", "origin"];
  if (below.length > 0) titles.unshift("folder");
  output.out(asJson ? `${JSON.stringify(listed)}\n` : boxTable(titles, rows));
  return EXIT.done;
});

/** Runs `body` with a scratch database. `body` ends the progress line before it prints. */
function replaying<Result>(
  { bucket, cipher }: Backup,
  { parsed, output }: { readonly parsed: ParsedArgs; readonly output: CommandOutput },
  body: (parts: ReplayParts, progress: ProgressLine) => Promise<Result>,
): Promise<Result> {
  const progress = new ProgressLine(output);
  const directory = parsed.text("scratch-dir") || tmpdir();
  const options = { bucket, cipher, directory, progress: progress.show.bind(progress) };
  return withScratch(options, (parts) => body(parts, progress)).finally(() => progress.end());
}

export const backupVerify = backupCommand(async (backup, parsed, output) => {
  const asJson = isJson(parsed);
  const results = [];
  for (const timeline of await timelinesIn(backup, parsed)) {
    const result = await replaying(backup, { parsed, output }, (parts) => verify(parts, timeline));
    const { spans, problems, hash } = result;
    results.push({ timeline, spans: spans.map(spanJson), problems, hash });
    if (asJson) continue;
    const last = spans.at(-1)?.to.revision;
    const lines = [
      ...spans.map(({ from, to }) => `restorable from ${pointText(from)} to ${pointText(to)}`),
      ...(last === undefined ? ["nothing can be restored"] : [`hash ${hash} at revision ${last}`]),
      ...problems.map((problem) => `PROBLEM: ${problem}`),
    ];
    output.out(`Timeline ${timeline}\n${lines.map((line) => `  ${line}\n`).join("")}`);
  }
  if (asJson) output.out(`${JSON.stringify(results)}\n`);
  return results.some(({ problems }) => problems.length > 0) ? EXIT.failed : EXIT.done;
});

export const backupRestore = backupCommand(async (backup, parsed, output) => {
  const moment = readMoment(parsed, Date.now());
  if (parsed.isFlag("all-stores") && parsed.boolean("all-stores")) {
    return restoreAllStores(backup, { parsed, output }, (source, forStore) =>
      restoreOne({ ...backup, ...source }, moment, { parsed: forStore, output }),
    );
  }
  await restoreOne(backup, moment, { parsed, output });
  return EXIT.done;
});

async function restoreOne(
  backup: Backup,
  moment: Moment,
  { parsed, output }: { readonly parsed: ParsedArgs; readonly output: CommandOutput },
): Promise<void> {
  const { restoreTo, live } = await prepareTarget(parsed, output);
  const timelines = await timelinesIn(backup, parsed);
  const [only = ""] = timelines;
  const hasOthers = timelines.length > 1;
  const timeline = hasOthers
    ? chooseTimeline(await summarizeAll(backup.bucket, timelines, output), moment)
    : only;
  if (hasOthers) {
    const count = timelines.length;
    output.out(`Note: using ${timeline}, one of ${count} timelines; --timeline picks another\n`);
  }
  await replaying(backup, { parsed, output }, async (parts, progress) => {
    const { replay, bypassed, shortfall } = await recoverBeside(live, parts, timeline, moment);
    progress.end();
    for (const fault of bypassed)
      output.err(`Warning: ${fault}. Other objects were used instead.\n`);
    if (shortfall !== undefined) output.err(`Warning: ${shortfall.reason}\n`);
    output.out(`Read the backup up to ${pointText(replay.point)}\n`);
    await restoreTo(replay.state);
  });
}

const BUMP_FLAGS = ["bump-revision", "mark-compacted"];
const PREFIX_FLAGS = ["dry-run", "yes", "delete-newer", "endpoints", "discovery-srv", "user"];

interface RestoreTarget {
  readonly restoreTo: (state: StateMachine) => Promise<void>;
  /** Set if the target is a running store. */
  readonly live?: LiveStore | undefined;
}

/** Checks the target before the long work begins. */
async function prepareTarget(parsed: ParsedArgs, output: CommandOutput): Promise<RestoreTarget> {
  const refuse = (flags: readonly string[], why: string): void => {
    const flag = flags.find((each) => parsed.isFlag(each));
    if (flag !== undefined) throw new CommandFailure(`--${flag} ${why}`);
  };
  if (parsed.isFlag("prefix")) {
    const why = "doesn't go with --prefix, which writes to the running store";
    refuse([...MEMBER_FLAGS, ...BUMP_FLAGS, "output"], why);
    const key = utf8(parsed.text("prefix") || "\0");
    const { header } = await withClient(parsed, (client) =>
      client.call("range", { key, count_only: true }),
    );
    return {
      live: header && {
        cluster: header.cluster_id.toString(16),
        revision: Number(header.revision),
      },
      restoreTo: (state) =>
        withClient(parsed, (client) => putBackPrefix({ client, state }, parsed, output)),
    };
  }
  refuse(PREFIX_FLAGS, "needs --prefix, which puts keys back into a running store");
  if (parsed.isFlag("output")) {
    refuse([...MEMBER_FLAGS, ...BUMP_FLAGS, "edge", "store"], "doesn't go with --output");
    return { restoreTo: prepareFile(parsed.text("output"), output) };
  }
  const restore = await prepareRestore(parsed, output);
  return { restoreTo: (state) => restore(replayedSource(state), "the backup") };
}

function prepareFile(path: string, output: CommandOutput): (state: StateMachine) => Promise<void> {
  if (path === "") throw new CommandFailure("--output is empty: name a file");
  if (existsSync(path)) {
    const text = `${path} exists: nothing is overwritten; move it away or choose another --output`;
    throw new CommandFailure(text, EXIT.failed);
  }
  return async ({ backend, store }) => {
    const progress = new ProgressLine(output);
    const onProgress = (bytes: number): void => progress.show(() => `${sizeText(bytes)} saved`);
    await save({ path, stream: etcdFile(backend), onProgress }).finally(() => progress.end());
    output.out(`Snapshot saved at ${path}: revision ${store.revision}\n`);
  };
}
