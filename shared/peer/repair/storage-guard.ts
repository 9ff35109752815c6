/** The owner of one rule: a member that doubts its storage stops serving and leading. */
import type { StorageDamage } from "../../base/storage-damage.ts";
import type { StorageState } from "./storage-state.ts";

export class StorageGuard {
  readonly #fail: (damage: StorageDamage) => void;
  #state: StorageState = { kind: "healthy" };

  constructor(fail: (damage: StorageDamage) => void) {
    this.#fail = fail;
  }

  get state(): StorageState {
    return this.#state;
  }

  /** Takes this member out of service, because its database is damaged. */
  reportDamage(damage: StorageDamage): void {
    if (this.#state.kind === "damaged") return;
    this.#state = { kind: "damaged", reason: damage.message };
    this.#fail(damage);
  }
}
