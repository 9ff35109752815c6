/** The types of `bundle.js`, for its tests, and for those that bundle a program of their own like the executable. */

export function bundle(entryPoint?: string): { text: string; paths: string[] };
export function licensesOf(paths: readonly string[]): string;
