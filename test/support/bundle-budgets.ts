/** The most bytes that the client's bundles may have, minified and gzipped. Each is set with up to a tenth to spare. */

/** Keys, transactions, watches, leases and both transports. */
export const CORE_BYTES_MAX = 45 * 1024;
/** A page with functions, a collection, `useLive` and `useQuery`, without React itself. */
export const PAGE_BYTES_MAX = 79 * 1024;
