/** Checks a request for a read lease before it is proposed, by what only this member knows. */
import { RpcError } from "../../../api/errors.ts";
import type { Command } from "../../../wire/command.ts";
import { READ_LEASE_SECONDS, decodeReadLease, isReadLeaseKey } from "../../../wire/read-lease.ts";
import type { PeerConfig } from "../../peer.ts";
import type { Host } from "../../host.ts";
import type { StateMachine } from "../../state/state-machine.ts";
import { leaseSecondsMinOf } from "../../../lease/limits.ts";

interface Member {
  readonly host: Pick<Host, "now">;
  readonly config: PeerConfig;
  readonly state: StateMachine;
}

/** Throws if granting the command's read lease could delay a write for more than one short TTL. */
export function checkReadLeaseRequest(command: Command, { state, host, config }: Member): void {
  if (command.kind !== "put" || !isReadLeaseKey(command.key)) return;
  const asked = decodeReadLease(command.value);
  if (asked?.state !== "asked" || command.lease === 0n || !state.readLeases.areKept) return;
  const secondsMax = Math.max(READ_LEASE_SECONDS, leaseSecondsMinOf(config));
  const lease = state.lessor.lookup(command.lease);
  if (lease === undefined || lease.ttlSeconds > secondsMax) {
    const text = `a read lease needs a lease of at most ${secondsMax} seconds that this member knows`;
    throw new RpcError("failedPrecondition", text, { code: "invalidArgument" });
  }
  if (state.readLeases.isAwaited(asked, host.now())) {
    const text = "a write waits in this range: request the read lease again later";
    throw new RpcError("failedPrecondition", text, { code: "contended" });
  }
}
