/**
 * Stops a read once its response can't be sent: it exceeds what the call's protocol carries, or the
 * memory that one read may hold. So a refused read costs at most that much, however large its range.
 */
import { RpcError } from "../../../api/errors.ts";
import type { KeyValue } from "../../../base/key-value.ts";
import { KEY_VALUE_OVERHEAD_BYTES } from "../../../mvcc/key-value-proto.ts";
import type { Gathered } from "../../../mvcc/store.ts";
import type { Budgets } from "../../budgets.ts";
import type { CallContext } from "../../services.ts";

/** The JS heap of a decoded key-value, apart from the bytes of its key and value. */
const DECODED_KEY_VALUE_BYTES = 256;
/** The fewest bytes that any protocol adds to a key-value. */
const CARRIED_KEY_VALUE_BYTES_MIN = 7;

const ADVICE = "ask for fewer keys (limit), and read the rest in further pages";

/** The error of a read whose response can't be sent. */
export function responseTooLarge(reason: string): RpcError {
  return new RpcError("outOfRange", `the response is too large: ${reason}: ${ADVICE}`, {
    code: "responseTooLarge",
  });
}

function holdsTooMuch(bytesMax: number): RpcError {
  return responseTooLarge(`a read may hold at most ${bytesMax} bytes of memory`);
}

/** A get needs no `ReadBounds`, unless its caller has room for less than its one value. */
export function checkGet([kv]: readonly KeyValue[], resultBytesMax = Infinity): void {
  if (kv === undefined) return;
  const bytes = kv.key.length + kv.value.length + DECODED_KEY_VALUE_BYTES;
  if (bytes > resultBytesMax) throw holdsTooMuch(resultBytesMax);
}

/** The bounds of one call, whose ranges count together. */
export class ReadBounds {
  readonly #call: CallContext;
  readonly #heldBytesMax: number;
  #carriedBefore = 0;
  #heldBefore = 0;
  #carried = 0;
  #held = 0;

  constructor(call: CallContext, budgets: Pick<Budgets, "readBytes">, resultBytesMax = Infinity) {
    this.#call = call;
    this.#heldBytesMax = Math.min(budgets.readBytes, resultBytesMax);
  }

  /**
   * Throws `RpcError` if the current range has grown too large. `isEncoded` says that a taker
   * encodes its key-values as they are read.
   */
  check({ keys, bytes, bytesAtLeast, sorting }: Gathered, isEncoded = false): void {
    const { carrier } = this.#call;
    this.#carried = this.#carriedBefore + bytesAtLeast + keys * CARRIED_KEY_VALUE_BYTES_MIN;
    if (carrier !== undefined && this.#carried > carrier.bytesLeft) {
      throw responseTooLarge(carrier.limitText);
    }
    const held = sorting ?? { keys, bytes };
    const perKey = isEncoded && !sorting ? KEY_VALUE_OVERHEAD_BYTES : DECODED_KEY_VALUE_BYTES;
    this.#held = this.#heldBefore + held.bytes + held.keys * perKey;
    if (this.#held > this.#heldBytesMax) throw holdsTooMuch(this.#heldBytesMax);
  }

  /** Ends the current range of a transaction. */
  nextRange(): void {
    this.#carriedBefore = this.#carried;
    this.#heldBefore = this.#held;
  }
}
