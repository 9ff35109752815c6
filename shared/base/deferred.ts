/** A replacement for `Promise.withResolvers`, which browsers before 2024 lack. */
export interface Deferred<Value> {
  readonly promise: Promise<Value>;
  readonly resolve: (value: Value | PromiseLike<Value>) => void;
  readonly reject: (reason: unknown) => void;
}

export function deferred<Value = void>(): Deferred<Value> {
  let made: Omit<Deferred<Value>, "promise"> | undefined;
  const promise = new Promise<Value>((resolve, reject) => {
    made = { resolve, reject };
  });
  return { promise, ...(made as unknown as Omit<Deferred<Value>, "promise">) };
}
