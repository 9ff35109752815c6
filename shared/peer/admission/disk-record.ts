/**
 * A member's local disk record: the disk's id, whether the member participates from it, and the
 * disks under which it knows the others (see `admission.ts`). It isn't part of the replicated
 * state, the log or any snapshot. It is JSON, so that people can read it:
 *
 *   { "format": 1, "disk": 123, "takesPart": true, "known": [["8e9e05c52164694d", 456, "took"], ...] }
 *
 * It also holds the repairs of the disk (`repair/repair-record.ts`). Every change is durable when its method returns.
 */
import type { Bytes } from "../../base/bytes.ts";
import { textOf, utf8 } from "../../base/bytes.ts";
import type { Acquaintance } from "../../wire/peer-call.ts";

/** Where a host keeps the record. */
export interface RecordStore {
  /** Returns undefined if nothing was ever written to this disk. */
  read(): Bytes | undefined;
  /** Replaces the record as a whole; durable when it returns. */
  write(record: Bytes): void;
}

export interface KnownDisk {
  readonly disk: number;
  readonly as: Acquaintance;
}

/** A repair that has not ended. */
export interface Repair {
  /** `condemned`: the damaged data are still in place. */
  readonly stage: "condemned" | "refilling";
  readonly reason: string;
  /** What the member must get from the others. It abstains unless that is only the database. */
  readonly lost: "database" | "log" | "all";
  /** The last term in which the member may have voted or acknowledged, and its vote if that is known. */
  readonly term: number;
  readonly vote: string | undefined;
  /** The members at that time, if they were readable. */
  readonly members?:
    | readonly { readonly id: string; readonly peerUrls: readonly string[] }[]
    | undefined;
  /** The repair's number, or that of the first one if more damage has interrupted it. */
  readonly firstNumber: number;
  /** The first of those numbers under which a database is set aside. */
  readonly databaseNumber?: number | undefined;
}

export interface RepairHistory {
  /** The repairs that have begun, which is also the latest one's number. */
  readonly count: number;
  /** The wall-clock times of the recent ones. */
  readonly times: readonly number[];
}

interface Repairs {
  readonly repair?: Repair | undefined;
  readonly history?: RepairHistory | undefined;
}

interface StoredRepairs extends Repairs {
  /** `databaseStage` marks the repair of only a database (`toStored`). */
  readonly repair?: (Repair & { readonly databaseStage?: Repair["stage"] }) | undefined;
}

interface RecordFile extends StoredRepairs {
  readonly format: number;
  readonly disk: number;
  readonly takesPart: boolean;
  readonly known: readonly (readonly [string, number, Acquaintance])[];
}

const FORMAT = 1;
/** The format during a repair. Releases up to 0.4.0 refuse it, as they must, because they would vote. */
const REPAIR_FORMAT = 2;

export class DiskRecord {
  readonly disk: number;
  readonly #store: RecordStore;
  /** The state as it is on disk, since only what is durable was promised. */
  #takesPart: boolean;
  #known: ReadonlyMap<bigint, KnownDisk>;
  #repairs: Repairs;

  private constructor(store: RecordStore, file: RecordFile) {
    this.#store = store;
    this.#repairs = fromStored(file);
    this.disk = file.disk;
    this.#takesPart = file.takesPart;
    this.#known = new Map(file.known.map(([id, disk, as]) => [BigInt(`0x${id}`), { disk, as }]));
  }

  /** Reads the record, or begins one for a disk that has none yet. */
  static open(
    store: RecordStore,
    fresh: { readonly disk: () => number; readonly takesPart: boolean },
  ): DiskRecord {
    const stored = DiskRecord.stored(store);
    if (stored !== undefined) return stored;
    const { takesPart } = fresh;
    const file = { format: FORMAT, disk: fresh.disk(), takesPart, known: [] };
    const record = new DiskRecord(store, file);
    record.#write(takesPart, new Map());
    return record;
  }

  /** Returns undefined for a disk that has no record yet. */
  static stored(store: RecordStore): DiskRecord | undefined {
    const bytes = store.read();
    return bytes && new DiskRecord(store, parse(bytes));
  }

  get repair(): Repair | undefined {
    return this.#repairs.repair;
  }

  get history(): RepairHistory {
    return this.#repairs.history ?? { count: 0, times: [] };
  }

  setRepair(repair: Repair | undefined, history: RepairHistory): void {
    this.#write(this.#takesPart, this.#known, { repair, history });
  }

  get takesPart(): boolean {
    return this.#takesPart;
  }

  known(member: bigint): KnownDisk | undefined {
    return this.#known.get(member);
  }

  /** The participating members, as reported to others. */
  get took(): readonly { readonly member: bigint; readonly disk: number }[] {
    return [...this.#known].flatMap(([member, { disk, as }]) =>
      as === "took" ? [{ member, disk }] : [],
    );
  }

  /** Promises a disk that it is its member's only one, unless another has that promise. */
  meet(member: bigint, disk: number): void {
    if (this.#known.has(member)) return;
    this.#add(new Map([[member, { disk, as: this.#takesPart ? "met" : "early" }]]));
  }

  /** Records participating disks. A disk that is already known to participate stays. */
  learn(disks: readonly { readonly member: bigint; readonly disk: number }[]): void {
    const news = disks.filter(({ member }) => this.#known.get(member)?.as !== "took");
    if (news.length === 0) return;
    this.#add(new Map(news.map(({ member, disk }) => [member, { disk, as: "took" }])));
  }

  /**
   * Records that the member participates. With `founds`, it bootstraps with other blank members,
   * who may rely on its early promises; otherwise those become ordinary promises.
   */
  takePart(options: {
    readonly founds: boolean;
    readonly met: readonly { readonly member: bigint; readonly disk: number }[];
  }): void {
    const known = new Map(this.#known);
    for (const { member, disk } of options.met) {
      if (!known.has(member)) known.set(member, { disk, as: "early" });
    }
    if (!options.founds) {
      for (const [member, each] of known) {
        if (each.as === "early") known.set(member, { disk: each.disk, as: "met" });
      }
    }
    this.#write(true, known);
  }

  /** Drops removed members, whose ids are never reused. */
  forget(isRemoved: (member: bigint) => boolean): void {
    const left = [...this.#known].filter(([member]) => !isRemoved(member));
    if (left.length === this.#known.size) return;
    this.#write(this.#takesPart, new Map(left));
  }

  #add(changes: ReadonlyMap<bigint, KnownDisk>): void {
    this.#write(this.#takesPart, new Map([...this.#known, ...changes]));
  }

  #write(
    takesPart: boolean,
    known: ReadonlyMap<bigint, KnownDisk>,
    repairs: Repairs = this.#repairs,
  ): void {
    const file: RecordFile = {
      format: repairs.repair === undefined ? FORMAT : REPAIR_FORMAT,
      disk: this.disk,
      takesPart,
      known: [...known].map(([id, { disk, as }]) => [id.toString(16), disk, as]),
      ...toStored(repairs),
    };
    this.#store.write(utf8(`${JSON.stringify(file)}\n`));
    this.#takesPart = takesPart;
    this.#known = known;
    this.#repairs = repairs;
  }
}

/**
 * Release 0.5.0 can't repair a database alone. To that release, such a repair therefore reads as an order to set
 * everything aside. The order has the next number, because a database may be kept under the current one.
 */
function toStored({ repair, history }: Repairs): StoredRepairs {
  if (repair?.lost !== "database") return { repair, history };
  return {
    repair: { ...repair, stage: "condemned", lost: "all", databaseStage: repair.stage },
    history: history && { ...history, count: history.count + 1 },
  };
}

function fromStored({ repair: stored, history }: StoredRepairs): Repairs {
  if (stored?.databaseStage === undefined) return { repair: stored, history };
  const { databaseStage, ...repair } = stored;
  // When 0.5.0 has carried the order out, it changes the stage and keeps the field that it doesn't know.
  if (repair.stage === "refilling") return { repair, history };
  return {
    repair: { ...repair, stage: databaseStage, lost: "database" },
    history: history && { ...history, count: history.count - 1 },
  };
}

function parse(bytes: Bytes): RecordFile {
  let file: Partial<RecordFile> = {};
  try {
    file = JSON.parse(textOf(bytes)) as Partial<RecordFile>;
  } catch (cause) {
    throw new Error("the record of the member's disk is damaged", { cause });
  }
  const { format, disk, takesPart, known } = file;
  if (
    typeof format === "number" &&
    format !== FORMAT &&
    !(format === REPAIR_FORMAT && "repair" in file)
  ) {
    throw new Error(
      `the record of the member's disk has format ${format}: a newer version wrote it`,
    );
  }
  if (!Number.isSafeInteger(disk) || typeof takesPart !== "boolean" || !Array.isArray(known)) {
    throw new Error("the record of the member's disk is damaged");
  }
  return file as RecordFile;
}
