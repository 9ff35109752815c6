/**
 * The standard WebSocket close codes (RFC 6455 section 7.4.1, and IANA's registry). Those of idle leases are in
 * `idle-lease.ts`. This file imports nothing, so that bundlers inline it.
 */

export const CLOSE_NORMAL = 1000;
export const CLOSE_GOING_AWAY = 1001;
export const CLOSE_PROTOCOL_ERROR = 1002;
export const CLOSE_UNSUPPORTED_DATA = 1003;
/** The close frame had no code. This code must not be sent. */
export const CLOSE_NO_STATUS = 1005;
/** The connection ended without a close frame. This code must not be sent. */
export const CLOSE_ABNORMAL = 1006;
export const CLOSE_POLICY_VIOLATION = 1008;
export const CLOSE_TOO_BIG = 1009;
export const CLOSE_INTERNAL_ERROR = 1011;
export const CLOSE_SERVICE_RESTART = 1012;
export const CLOSE_TRY_AGAIN_LATER = 1013;
