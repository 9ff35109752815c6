/**
 * Runs a member as a process: parses the configuration, handles signals, and exits with 0 after a
 * clean shutdown or 1 after a failure.
 */
import { isatty } from "node:tty";
import { COMMANDS } from "./command-table.ts";
import { ConfigError } from "../config/values.ts";
import { parseArguments } from "../config/config.ts";
import type { Config } from "../config/config.ts";
import { DataDirectoryError } from "../storage/data-dir/identity.ts";
import { exit } from "../system/exit.ts";
import { openLogOutputs } from "../member/logging/log-outputs.ts";
import type { StopTimes } from "../network/drain.ts";
import { Logger } from "../system/logging/logger.ts";
import { startMember } from "../member/member.ts";
import { memoryShare } from "../member/memory-budgets.ts";
import type { RunningMember } from "../member/running-member.ts";
import { DataLostError } from "../../shared/peer/admission/admission.ts";
import { MemberRemovedError } from "../../shared/peer/consensus/membership-keeper.ts";
import { TwinError } from "../../shared/peer/member-links/twin-check.ts";
import { LogLostError } from "../../shared/raft/log-lost-error.ts";
import { startMemoryReducer } from "../system/memory-reducer.ts";
import { onParentGone } from "../system/parent-pipe.ts";
import { SystemdNotifier } from "../system/systemd.ts";
import { QUORATE_VERSION, VERSION_TEXT } from "../system/version.ts";
import { UnrepairableError } from "../../shared/peer/repair/repair-record.ts";

/** Resolves once the member serves or has exited. `onRunning` is called before it reports readiness. */
export async function runMember(args: readonly string[], onRunning?: () => void): Promise<void> {
  let config: Config;
  let logger: Logger;
  try {
    const parsed = parseArguments(args, process.env, COMMANDS);
    if (parsed.action === "version") return void process.stdout.write(VERSION_TEXT);
    if (parsed.action === "help") {
      const { overview } = await import("./help.ts");
      const { COMMAND_TABLE } = await import("./command-table.ts");
      return void process.stdout.write(overview(COMMAND_TABLE));
    }
    ({ config } = parsed);
    logger = new Logger(config.logLevel, openLogOutputs(config), config.logFormat);
  } catch (error) {
    if (!(error instanceof ConfigError)) throw error;
    const early = new Logger("info", (line) => void process.stderr.write(line));
    early.reportEnd("failed to verify flags", { error });
    process.exitCode = 1;
    return;
  }
  await run(config, logger, onRunning);
}

async function run(config: Config, logger: Logger, onRunning?: () => void): Promise<void> {
  captureConsoleOutput(logger);
  startMemoryReducer({ isContainerSmall: memoryShare() < 1 });
  for (const warning of config.warnings) logger.report("warn", warning);
  const systemd = new SystemdNotifier(process.env, (...line) => logger.report(...line));
  const stop = stopper(logger, config, systemd);
  logger.report("info", "starting quorate", {
    version: QUORATE_VERSION,
    pid: process.pid,
    ...config.shown,
  });
  try {
    await startMember({
      config,
      logger,
      onRunning: (member) => {
        stop.member = member;
        if (stop.askedAt !== undefined) void stop.now();
        else onRunning?.();
      },
      onFatal: (error) => {
        if (error instanceof MemberRemovedError) {
          // Exit cleanly, as etcd does, so that supervisors don't restart the member.
          logger.report("warn", error.message, { "data-dir": config.dataDir });
          if (config.memberSet === undefined) {
            logger.report("warn", "the data-dir used by this member must be removed");
          }
          void stop.now();
          return;
        }
        // These errors say what to do, which must be the last line of the log.
        const advising = [
          DataDirectoryError,
          DataLostError,
          LogLostError,
          TwinError,
          UnrepairableError,
        ];
        if (advising.some((each) => error instanceof each)) {
          logger.reportEnd(error.message, {});
        } else logger.reportEnd("the member has failed", { error, stack: error.stack });
        exit(1);
      },
    });
    systemd.tell("READY=1");
  } catch (error) {
    logger.reportEnd("failed to start", { error: describe(error) });
    exit(1);
  }
}

/**
 * A second signal within this time counts as a duplicate: systemd signals every process of a
 * service, and a parent forwards its signals.
 */
const DUPLICATE_SIGNAL_MILLISECONDS = 500;

/**
 * Shuts the member down on a signal, or when the parent exits. A second signal exits at once, and
 * so does a shutdown that times out.
 */
function stopper(logger: Logger, times: StopTimes, systemd: SystemdNotifier) {
  const force = (milliseconds: number): void => {
    const end = (): void => {
      logger.report("warn", "graceful shutdown timed out; exiting", { milliseconds });
      exit(0);
    };
    setTimeout(end, milliseconds).unref();
  };
  const state = {
    member: undefined as RunningMember | undefined,
    askedAt: undefined as number | undefined,
    isStopping: false,
    now: async (): Promise<void> => {
      if (state.isStopping) return;
      state.isStopping = true;
      systemd.tell("STOPPING=1");
      // Leaving has its own timeout.
      await state.member?.leaveSet();
      force(times.stopMillisecondsMax);
      await state.member?.stop();
      exit(0);
    },
  };
  const ask = (reason: string): void => {
    const now = performance.now();
    if (state.askedAt !== undefined) {
      if (now - state.askedAt >= DUPLICATE_SIGNAL_MILLISECONDS) exit(1);
      return;
    }
    state.askedAt = now;
    logger.report("info", "stopping", { reason });
    if (state.member !== undefined) void state.now();
    else force(times.stopMilliseconds);
  };
  for (const signal of ["SIGTERM", "SIGINT"] as const) process.on(signal, () => ask(signal));
  // SIGHUP stops a member that runs in a terminal, but not one under nohup. Node resets nohup's
  // signal disposition, so nohup is detected by standard input not being a terminal.
  const hasTerminal = isatty(0);
  process.on("SIGHUP", () => {
    if (hasTerminal) ask("SIGHUP");
  });
  onParentGone(() => ask("the parent process is gone"));
  return state;
}

/**
 * Routes all output of the runtime and of libraries through the logger. The member keeps running if
 * the log's reader, a pipe or the journal, goes away.
 */
function captureConsoleOutput(logger: Logger): void {
  for (const stream of [process.stdout, process.stderr]) {
    stream.removeAllListeners("error").on("error", () => undefined);
  }
  console.error = (...parts) => logger.report("error", parts.map(String).join(" "));
  console.warn = (...parts) => logger.report("warn", parts.map(String).join(" "));
  process.removeAllListeners("warning");
  process.on("warning", (warning) =>
    logger.report("warn", warning.message, { name: warning.name }),
  );
  process.on("uncaughtException", (error) => {
    logger.reportEnd("uncaught exception", { error, stack: error.stack });
    exit(1);
  });
}

function describe(error: unknown): string {
  if (!(error instanceof Error)) return String(error);
  const { message, cause } = error;
  if (!(cause instanceof Error) || message.includes(cause.message)) return message;
  return `${message}: ${cause.message}`;
}
