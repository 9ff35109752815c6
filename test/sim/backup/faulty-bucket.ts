/** A bucket in virtual time that can be slow, down, full or refusing, lose its responses, or hang. */
import type { Prng } from "../../../shared/base/prng.ts";
import { BackupError } from "../../../shared/peer/backup/bucket.ts";
import type { Bucket } from "../../../shared/peer/backup/bucket.ts";
import type { SimProcess } from "../../../shared/sdk/testing/simulation/sim-process.ts";
import type { World } from "../../../shared/sdk/testing/simulation/virtual-time.ts";
import { MemoryBucket } from "../../support/backup/memory-bucket.ts";

const FAULTS = ["slow", "down", "full", "flaky", "losesResponses", "hangs"] as const;
export type BucketState = "healthy" | (typeof FAULTS)[number];

const HEALTHY_MILLISECONDS_MAX = 80;
const SLOW_MILLISECONDS_MAX = 4000;
/** A full bucket still takes the empty object that completes a base. */
const FREE_BYTES = 50;

export class FaultyBucket {
  stored = new MemoryBucket();
  state: BucketState = "healthy";
  /** A locked bucket refuses deletes. */
  isLocked = false;
  readonly counts = { calls: 0, puts: 0, failedCalls: 0, deletedObjects: 0 };
  /** Called when a put has taken effect, before its caller hears of it. */
  onPut: (name: string, process: SimProcess) => void = () => {};
  readonly #world: World;
  readonly #prng: Prng;

  constructor(world: World) {
    this.#world = world;
    this.#prng = world.prng.fork();
  }

  /** Alternates between faults and health until `until`. */
  async misbehave(until: number): Promise<void> {
    while (this.#world.now < until) {
      this.state = this.state === "healthy" ? this.#prng.pick(FAULTS) : "healthy";
      this.#world.note(`the bucket is ${this.state}`);
      await this.#world.sleep(Math.min(this.#prng.between(1000, 9000), until - this.#world.now));
    }
    this.state = "healthy";
  }

  /** The bucket as a process sees it. A call that it has sent takes effect even if it crashes. */
  seenBy(process: SimProcess): Bucket {
    return {
      put: (name, bytes) =>
        this.#call(process, `put ${name}`, async () => {
          if (this.state === "full" && bytes.length > FREE_BYTES) throw new BackupError("full");
          if (this.stored.objects.has(name)) this.#world.fail(`${name} was overwritten`);
          await this.stored.put(name, bytes);
          this.counts.puts += 1;
          this.onPut(name, process);
        }),
      get: (name) => this.#call(process, `get ${name}`, () => this.stored.get(name)),
      list: (range) => this.#call(process, `list ${range.folder}`, () => this.stored.list(range)),
      delete: (names) =>
        this.#call(process, `delete ${names.join()}`, async () => {
          if (this.isLocked) throw new BackupError("locked");
          this.counts.deletedObjects += names.length;
          return this.stored.delete(names);
        }),
    };
  }

  async #call<Result>(
    process: SimProcess,
    what: string,
    effect: () => Promise<Result>,
  ): Promise<Result> {
    const { state } = this;
    const never = new Promise<never>(() => {});
    if (!process.alive) return never;
    this.counts.calls += 1;
    const latencyMax = state === "slow" ? SLOW_MILLISECONDS_MAX : HEALTHY_MILLISECONDS_MAX;
    await this.#world.sleep(this.#prng.below(latencyMax));
    this.#world.note(`${process.name} ${what}: ${state}`);
    const isRefused = state === "down" || (state === "flaky" && this.#prng.chance(0.4));
    const [outcome] = await Promise.allSettled([
      isRefused ? Promise.reject(new Error()) : effect(),
    ]);
    if (state === "hangs") return never;
    await process.sleep(this.#prng.below(latencyMax));
    if (outcome.status === "fulfilled" && state !== "losesResponses") return outcome.value;
    this.counts.failedCalls += 1;
    throw new BackupError(`the bucket is ${state}`);
  }
}
