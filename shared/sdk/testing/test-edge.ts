/** What an edge does for functions, in a test's members: it names their caller, and keeps them live. */
import { LiveLink } from "../../functions/live/live-link.ts";
import { RUNTIME_TIMERS } from "../../functions/timers.ts";
import type { LinkPort, LinkSession } from "../../peer/link/link-service.ts";
import type { FunctionService, Services } from "../../peer/services.ts";
import { decodeCallBatch, encodeCallFrame, joinFrames } from "../../wire/link-codec.ts";
import type { FunctionCaller, LinkCallFrame } from "../../wire/link.ts";
import { checkOptions, kindOf, refuse, textFrom } from "../../api/arguments.ts";

/** Who calls a function in a test, as a token would say. */
export interface TestCaller {
  /** The token's `sub`. */
  readonly subject: string;
  /** The subject by default. */
  readonly tenant?: string | undefined;
  /** False by default. */
  readonly isAdmin?: boolean | undefined;
}

/** The member's end of a socket. */
export type SocketSession = Pick<LinkSession, "receive" | "closed">;

/** Validates the option `caller`, and fills in its defaults. */
export function callerFrom(given: TestCaller | undefined): FunctionCaller | undefined {
  if (given === undefined) return undefined;
  if (kindOf(given) !== "Object") refuse("caller", 'an object such as { subject: "ada" }', given);
  checkOptions(given, ["subject", "tenant", "isAdmin"], []);
  const subject = textFrom(given.subject, "caller.subject");
  return { subject, tenant: given.tenant ?? subject, isAdmin: given.isAdmin ?? false };
}

/** Returns the services with functions that see this caller. */
export function calledBy(services: Services, caller: FunctionCaller | undefined): Services {
  const { functions } = services;
  if (caller === undefined || functions === undefined) return services;
  const value: FunctionService = {
    run: (request, port) => functions.run({ ...request, caller }, port),
    isReadOnly: (name) => functions.isReadOnly(name),
  };
  // A copy would freeze the services' getters.
  return Object.create(services, { functions: { value } }) as Services;
}

/** Serves live functions in front of the session that `serve` opens. */
export function withLiveFunctions(
  port: LinkPort,
  serve: (port: LinkPort) => LinkSession,
): SocketSession {
  const toMember = (frames: readonly LinkCallFrame[]): void => {
    session.receive(joinFrames(frames.map(encodeCallFrame)));
  };
  const live = new LiveLink(
    { toMember, toClient: (batch) => void port.send(batch) },
    { timers: RUNTIME_TIMERS, admit: (call) => call, release: () => undefined },
  );
  const session = serve({
    ...port,
    send: (batch) => {
      const forClient = live.fromMember(batch);
      return forClient === undefined || port.send(forClient);
    },
  });
  return {
    receive: (batch) => toMember(live.fromClient(decodeCallBatch(batch))),
    closed: () => {
      live.close();
      session.closed();
    },
  };
}
