/**
 * `check consistency` runs the steps of `consistency/steps.ts` against a live store, below a prefix of its own,
 * which it deletes afterwards. It injects no faults. The report names only the check's own keys and the
 * statuses of errors, so it can be published.
 */
import { randomBytes } from "node:crypto";
import { concatBytes, utf8 } from "../../../../shared/base/bytes.ts";
import type { Store } from "../../../../shared/sdk/client/store/store.ts";
import { text } from "../../../../shared/sdk/client/data/values.ts";
import type { ClusterClient } from "../../../network/client/cluster-client.ts";
import { storeOf } from "../../../network/client/store-of.ts";
import { shellWord } from "../../../system/shell-word.ts";
import { QUORATE_VERSION } from "../../../system/version.ts";
import { CommandFailure, EXIT } from "../../command.ts";
import type { Action, CommandOutput, ParsedArgs } from "../../command.ts";
import { bytesOfArgument } from "../../input/raw-text.ts";
import { ProgressLine } from "../../output/progress.ts";
import { formatOf } from "../../output/show.ts";
import { targetOf, type Address } from "../../target/target.ts";
import { onInterrupts } from "./consistency/interrupts.ts";
import { LockHolders } from "./consistency/lock-holders.ts";
import { StepTally } from "./consistency/step-tally.ts";
import { historyStep, lockStep, patiently, ttlStep } from "./consistency/steps.ts";
import { PAUSE_MILLISECONDS, type StepResult } from "./consistency/steps.ts";

const CLIENTS = 4;
/** A round of the history lasts about 15 seconds. */
const ROUND_OPERATIONS_EACH = 60;
/**
 * What the steps' pauses allow in a second, rounded up: 16 calls of the history, 14 of the lock, of which 6 write,
 * and 5 for a TTL.
 */
const PER_SECOND = { calls: 40, writes: 25 };
/** After the duration, the last TTL runs out, and the keys are deleted. That costs as much as this many seconds. */
const FINISH_SECONDS = 2;

interface Connected {
  readonly client: ClusterClient;
  readonly store: Store<string>;
}

interface Clients {
  /** `own` and `rival` fail over. */
  readonly own: Connected;
  readonly rival: Connected;
  /** Each stays with one endpoint, and they take turns, so that all members get compared. */
  readonly pinned: readonly Connected[];
  readonly isEdge: boolean;
}

class ConsistencyRun {
  readonly tallies = {
    history: new StepTally(
      "reads, writes and transactions are linearizable, and match their watch",
    ),
    locks: new StepTally("times the lock had one holder, with a rising token"),
    ttls: new StepTally("keys expired, none early"),
  };
  readonly #beganAt = performance.now();
  #endsAt: number;

  constructor(milliseconds: number) {
    this.#endsAt = this.#beganAt + milliseconds;
  }

  /** The time in which new steps began. */
  get seconds(): number {
    return Math.round((this.#endsAt - this.#beganAt) / 1000);
  }

  get progress(): string {
    const counts = Object.entries(this.tallies).map(([name, { count }]) => `${name} ${count}`);
    const seconds = Math.ceil((this.#endsAt - performance.now()) / 1000);
    return `${seconds > 0 ? `${seconds} s left` : "finishing"}; checked: ${counts.join(", ")}`;
  }

  readonly isOver = (): boolean => performance.now() >= this.#endsAt;

  /** Lets the current steps finish, and begins no others. */
  end(): void {
    this.#endsAt = Math.min(this.#endsAt, performance.now());
  }

  /** Settles only once every step has ended, so that none writes after the cleanup. */
  async all({ own, rival, pinned, isEdge }: Clients): Promise<void> {
    const { history, locks, ttls } = this.tallies;
    // A store that refuses writes is an error, not a finding.
    await own.store.put("began", "");
    const holders = new LockHolders();
    const round = async (number: number): Promise<StepResult> => {
      const prefix = `round/${number}/`;
      const first = number % pinned.length;
      const chosen = [...pinned, ...pinned].slice(first, first + CLIENTS);
      const result = await historyStep({
        clients: chosen.map(({ store }) => store.namespace(prefix)),
        watcher: own.store.namespace(prefix),
        until: this.isOver,
        operationsEach: ROUND_OPERATIONS_EACH,
        pauseMilliseconds: PAUSE_MILLISECONDS,
      });
      // A long run must not pile up keys. A delete that fails may still be applied during a later
      // round, so it covers only this one. The cleanup deletes what is left.
      await own.store.delete({ prefix }).catch(() => undefined);
      return result;
    };
    const expiry = (number: number): Promise<StepResult> =>
      ttlStep(own.store, `ttl/${number}`, isEdge && number % 2 === 0 ? undefined : own.client);
    const loops = [
      this.#repeat(history, round),
      ...[own, rival].map(({ store }) => this.#repeat(locks, () => lockStep(store, holders))),
      this.#repeat(ttls, expiry),
    ];
    await Promise.allSettled(loops);
    await Promise.all(loops);
  }

  /** A violation or an unexpected exception ends the other steps too. */
  async #repeat(tally: StepTally, step: (number: number) => Promise<StepResult>): Promise<void> {
    try {
      for (let number = 0; !this.isOver() && tally.violation === undefined; number += 1) {
        await tally.add(step(number));
      }
    } finally {
      this.end();
    }
  }
}

export const checkConsistency: Action = async (parsed, output) => {
  const { milliseconds, isJson } = optionsOf(parsed);
  const runName = `${randomBytes(4).toString("hex")}/`;
  const prefix = concatBytes(bytesOfArgument(parsed.text("prefix")), utf8(runName));
  const shownPrefix = shellWord(parsed.text("prefix") + runName);
  const target = await targetOf(parsed);
  const clients: ClusterClient[] = [];
  const connect = async (address: Address): Promise<Connected> => {
    const client = await address.connect();
    clients.push(client);
    return { client, store: (await storeOf(client)).as(text).namespace(prefix) };
  };
  const close = (): void => {
    for (const client of clients.splice(0)) client.close();
  };
  let stopListening: (() => void) | undefined;
  output.err(costOf(milliseconds, shownPrefix));
  try {
    const own = await connect(target);
    const rival = await connect(target);
    const pinned: Connected[] = [];
    for (let each = 0; each < Math.max(CLIENTS, target.endpoints.length); each += 1) {
      pinned.push(await connect(target.endpoints[each % target.endpoints.length] ?? target));
    }
    // With a wrong address or token, or without the right to clean up, this fails before any key exists.
    await own.store.delete({ all: true });
    const run = new ConsistencyRun(milliseconds);
    const progress = new ProgressLine(output);
    const timer = setInterval(() => progress.show(() => run.progress), PAUSE_MILLISECONDS);
    const finish = (): void => {
      run.end();
      progress.end();
      output.err("Finishing, and deleting the keys. Another Ctrl-C leaves them.\n");
    };
    // Once the clients are closed, each step and the cleanup fail at once, and the report is still printed.
    stopListening = onInterrupts(process, { first: finish, later: close });
    let isClean = false;
    try {
      await run.all({ own, rival, pinned, isEdge: target.isEdge });
    } finally {
      isClean = await cleanUp(own.store);
      clearInterval(timer);
      progress.end();
      const remedy = `\`quorate del --prefix ${shownPrefix}\` deletes them`;
      if (!isClean) output.err(`Warning: the check's keys remain: ${remedy}\n`);
    }
    return report(run, isJson, output) && isClean ? EXIT.done : EXIT.failed;
  } finally {
    stopListening?.();
    close();
  }
};

function costOf(milliseconds: number, prefix: string): string {
  const seconds = Math.ceil(milliseconds / 1000);
  const calls = PER_SECOND.calls * (seconds + FINISH_SECONDS);
  const writes = PER_SECOND.writes * (seconds + FINISH_SECONDS);
  return (
    `This makes up to ${calls} calls in ${seconds} s, of which ${writes} write below ${prefix}. ` +
    "Deploy or restart meanwhile to test that too. Ctrl-C ends it early.\n"
  );
}

function optionsOf(parsed: ParsedArgs): { milliseconds: number; isJson: boolean } {
  const [extra] = parsed.positionals;
  if (extra !== undefined) {
    throw new CommandFailure(
      `check consistency doesn't take "${extra}": set its time with --duration`,
    );
  }
  const milliseconds = parsed.milliseconds("duration");
  if (milliseconds < 1000) throw new CommandFailure("--duration must be at least 1s");
  const format = formatOf(parsed);
  if (format === "json" || format === "simple") return { milliseconds, isJson: format === "json" };
  const advice = `check consistency doesn't support the format ${format}: choose --write-out=json, simple`;
  throw new CommandFailure(advice, EXIT.badFeature);
}

/** Returns whether the check's keys are gone. */
function cleanUp(store: Store<string>): Promise<boolean> {
  return patiently(() => store.delete({ all: true })).then(
    () => true,
    () => false,
  );
}

/** Returns whether every promise was checked, and held. */
function report(run: ConsistencyRun, isJson: boolean, output: CommandOutput): boolean {
  const findings = Object.entries(run.tallies).map(([name, { finding }]) => ({ name, ...finding }));
  const { seconds } = run;
  const whole = { quorate: QUORATE_VERSION, time: new Date().toISOString(), seconds, findings };
  const rows = findings.map(({ result, name, text: said }) => {
    return `${(result === "failed" ? "FAILED" : result).padEnd(9)}${name.padEnd(10)}${said}\n`;
  });
  const title = `Consistency check of ${seconds} s by quorate ${whole.quorate}, ${whole.time}\n`;
  output.out(isJson ? `${JSON.stringify(whole)}\n` : title + rows.join(""));
  return findings.every(({ result }) => result === "ok");
}
