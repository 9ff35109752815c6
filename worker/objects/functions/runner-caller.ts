/**
 * The transport of a job runner's worker. It is a socket, whose messages are not subrequests. But a
 * read on a socket costs the voter a fence row (`sql/fence.ts`), so the first reads are calls.
 */
import type { Caller } from "../../../shared/transport/caller.ts";
import type { LinkMethod } from "../../../shared/wire/link.ts";
import type { MemberCaller } from "../../upstream/members/member-caller.ts";

/** These cover a worker that runs one short job. Later, its handlers' fetches may hold all connections. */
const CALLED_READS_MAX = 16;
const CALLED_MILLISECONDS = 2000;
const READ_METHODS: ReadonlySet<LinkMethod> = new Set(["range", "status"]);

export function runnerCaller(client: MemberCaller): Caller {
  const link = client.openLink();
  const calledUntil = Date.now() + CALLED_MILLISECONDS;
  let calledReads = 0;
  return {
    timeoutMilliseconds: client.timeoutMilliseconds,
    get closed() {
      return link.closed;
    },
    call(request, options) {
      const mayCall = calledReads < CALLED_READS_MAX && Date.now() < calledUntil;
      if (!mayCall || !READ_METHODS.has(request.method)) return link.call(request, options);
      calledReads += 1;
      return client.call(request, options);
    },
    watch: (...watch) => link.watch(...watch),
    close() {
      link.close();
      client.close();
    },
  };
}
