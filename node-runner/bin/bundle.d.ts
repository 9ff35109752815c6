/** The types of `bundle.js`, for tests that bundle a program of their own like the executable. */

export function bundle(entryPoint?: string): { text: string; paths: string[] };
