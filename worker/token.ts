/**
 * `quorate/token`: signs the tokens of pages, on any runtime. It loads nothing of the edge's routes
 * or the console, so a framework's build needn't process those.
 */
export { signToken } from "./auth/sign-token.ts";
export type { TokenOptions } from "./auth/sign-token.ts";
export type { TokenPermissions } from "./auth/permissions.ts";
