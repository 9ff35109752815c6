/** The types of `tuning.js`, for benchmarks that start a member without the executable. */

export function tuning(node: {
  readonly nodeMajor: number;
  readonly execArgv: readonly string[];
  readonly env: Readonly<Record<string, string>>;
}): { flags: string[]; env: Record<string, string> };
