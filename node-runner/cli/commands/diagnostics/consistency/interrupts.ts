/** Tells a first Ctrl-C, which asks for an orderly end, from a later one, which refuses to wait for it. */

const SIGNALS = ["SIGINT", "SIGTERM"] as const;
/** Under `npx` or `npm run`, one Ctrl-C arrives twice: from the terminal, and forwarded by npm. */
const ECHO_MILLISECONDS = 1000;

/** Returns a function that stops listening. */
export function onInterrupts(
  source: NodeJS.EventEmitter,
  handlers: { readonly first: () => void; readonly later: () => void },
): () => void {
  let firstAt: number | undefined;
  const listener = (): void => {
    if (firstAt === undefined) {
      firstAt = performance.now();
      handlers.first();
    } else if (performance.now() - firstAt >= ECHO_MILLISECONDS) {
      handlers.later();
    }
  };
  for (const signal of SIGNALS) source.on(signal, listener);
  return () => {
    for (const signal of SIGNALS) source.off(signal, listener);
  };
}
