/** The flags in the layouts of `link-values.ts`. This file imports nothing, so that bundlers inline them. */

export const PUT_PREVIOUS_KV = 1;
export const PUT_IGNORE_VALUE = 2;
export const PUT_IGNORE_LEASE = 4;
export const PUT_TTL = 8;
export const PUT_ADDS = 16;
export const PUT_MERGES = 32;

/** Members before 0.2.0 ignore this flag, and count. */
export const RANGE_SKIPS_COUNT = 128;
export const RANGE_WITH_EXPIRIES = 256;
export const RANGE_IS_PAGE = 512;
export const RANGE_IS_NO_PAGE = 1024;

export const TXN_WITH_RECEIPT = 4;
