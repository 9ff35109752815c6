/** The part of `node:async_hooks` that the strict platform uses; Workers offer it under `nodejs_compat`. */
declare module "node:async_hooks" {
  export class AsyncLocalStorage<Store> {
    static bind(callback: () => void): () => void;
    getStore(): Store | undefined;
    run<Result>(store: Store, callback: () => Result): Result;
  }
}
