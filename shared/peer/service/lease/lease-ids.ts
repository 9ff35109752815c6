/** Generates ids for leases whose clients choose none: positive 63-bit numbers. */
import type { Bytes } from "../../../base/bytes.ts";
import { SHARED_RANDOM_BITS } from "../../../lease/expiry-queue.ts";
import type { Host } from "../../host.ts";
import type { StateMachine } from "../../state/state-machine.ts";

/** A random id that isn't taken. A shared lease's id begins with its `group`. */
export function freeLeaseId(
  { host, state }: { readonly host: Host; readonly state: StateMachine },
  group?: number,
): bigint {
  for (;;) {
    let id = positiveId(host.randomBytes(8));
    if (group !== undefined) {
      id = (BigInt(group) << SHARED_RANDOM_BITS) | BigInt.asUintN(Number(SHARED_RANDOM_BITS), id);
    }
    if (id !== 0n && state.lessor.lookup(id) === undefined) return id;
  }
}

/** The lower 63 bits of 8 bytes. */
export function positiveId(bytes: Bytes): bigint {
  let id = 0n;
  for (const byte of bytes) id = (id << 8n) | BigInt(byte);
  return id & 0x7fff_ffff_ffff_ffffn;
}
