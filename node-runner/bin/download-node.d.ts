/** The types of `download-node.js`, for the cost gate and tests. */

export function pinnedVersion(): string;

export function ensurePinnedNode(): string;
