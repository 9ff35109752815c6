/** Tells what stays in memory after a garbage collection. */
import { setImmediate } from "node:timers/promises";
import { setFlagsFromString } from "node:v8";
import { runInNewContext } from "node:vm";

setFlagsFromString("--expose-gc");
const collect = runInNewContext("gc") as () => void;

/** Follows objects without keeping them alive. */
export class Survivors {
  readonly #references: WeakRef<object>[] = [];

  follow<Value extends object>(value: Value): Value {
    this.#references.push(new WeakRef(value));
    return value;
  }

  /** Returns these bytes as a view of a larger message, and follows that message. */
  inMessage(bytes: Uint8Array): Uint8Array {
    const view = new Uint8Array(this.follow(new ArrayBuffer(4096)), 1, bytes.length);
    view.set(bytes);
    return view;
  }

  async count(): Promise<number> {
    // A weak reference keeps its object until the task that created it ends.
    await setImmediate();
    collect();
    return this.#references.filter((each) => each.deref() !== undefined).length;
  }
}

export function heapBytes(): number {
  collect();
  return process.memoryUsage().heapUsed;
}
