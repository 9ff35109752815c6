/**
 * The codes that name only an error's cause, and leave its status and text to the place that throws it.
 * The other codes have a fixed text in the table of `shared/api/errors.ts`, which joins both lists.
 *
 * Releases up to 0.4.0 know these errors without a code, and act on its absence. So the link carries
 * these codes in a field that those releases don't read.
 */
export const CAUSE_CODES = [
  // Arguments and limits
  "invalidArgument",
  "invalidValue",
  "invalidState",
  "limitExceeded",
  "rateLimited",
  "unsupported",
  "planExhausted",
  // Keys and transactions
  "keyExists",
  "keyChanged",
  "contended",
  "notAwaited",
  "sumNeedsBigint",
  "writeResponseTooLarge",
  "writeUnsettled",
  "earlierWriteFailed",
  // Watches and live views
  "watchEnded",
  "watchInterrupted",
  "readerTooSlow",
  "storeRewound",
  // Leases, locks and jobs
  "leaseRevoked",
  "lockHeld",
  "lockReentered",
  "lockLost",
  "noServiceEndpoint",
  "jobLost",
  "jobTimedOut",
  // Collections and functions
  "notUnique",
  "indexNotReady",
  "indexMismatch",
  "indexMissing",
  "catalogDamaged",
  "notDeclared",
  "functionTimedOut",
  "runTooLarge",
  // The outbox
  "outboxFull",
  "outboxUnavailable",
  "outboxTooNew",
  "outboxOfOtherCluster",
  "outboxWriteNotFound",
  "outboxWriteRefused",
  // Connections and outages
  "unreachable",
  "unexpectedResponse",
  "wrongCluster",
  "closed",
  "misconfigured",
  "internal",
  "storageDamaged",
  // Authentication
  "tokenRefused",
  "tokenUnavailable",
  "forbidden",
  // Named stores
  "storeNotFound",
  "storeExists",
  "storeNotReady",
  "storeReplaced",
  "storeChangeFailed",
  "tooManyStores",
  // Membership
  "memberChangeRefused",
] as const;

export type CauseCode = (typeof CAUSE_CODES)[number];

export function isCauseCode(code: string | undefined): code is CauseCode {
  return CAUSE_CODES.includes(code as CauseCode);
}
