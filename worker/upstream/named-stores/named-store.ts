/**
 * An isolate's route to one named store. It asks the store's controller once, and then calls the voters
 * directly. If they respond that their generation is over, it asks again. While the controller is down,
 * the directory's copy of the entry serves as well.
 */
import { RpcError } from "../../../shared/api/errors.ts";
import { storeCluster } from "../../../shared/api/stores.ts";
import { CONTROL_MILLISECONDS, StoreObjects } from "../voters/store-objects.ts";
import { followedRanges, type FollowedRanges } from "../replicas/followed-ranges.ts";
import { LastingLanes } from "../../../shared/transport/write-lanes.ts";
import { VoterRing } from "../voters/voter-ring.ts";
import { isCreatingRequest } from "./creating-writes.ts";
import { Directory } from "./directory.ts";
import { refusalResponse } from "./not-ready.ts";
import { callController, controllerStub, GONE, notReadyError } from "../../cluster/store-entry.ts";
import type { StoreEntry } from "../../cluster/store-entry.ts";
import { storeSpec } from "./store-options.ts";
import { settingsOf } from "../../settings/settings.ts";
import type { EdgeEnv } from "../bindings.ts";
import {
  memberOver,
  objectMember,
  viewOf,
  type Members,
  type RpcCall,
} from "../members/members.ts";
import { RPC_DECLINED, type RpcResult } from "../../cluster/call-group.ts";

/** A request is sent again after a stale entry, and after a concurrent creation. */
const ATTEMPTS_MAX = 4;

/** Who sends a request. */
export interface StoreCaller {
  /** The tenant that owns the store if this caller creates it. */
  readonly tenant: string | undefined;
  /** Returns false if the caller must not use this generation, because it has used another. */
  mayUse(generation: number): boolean;
  /** A request has reached this generation, or may have. */
  used(generation: number): void;
}

export class NamedStore {
  readonly name: string;
  readonly ring: VoterRing;
  readonly lanes = new LastingLanes();
  readonly #env: EdgeEnv;
  readonly #onReady: () => void;
  /** The entry and the replicas of a store that is known to be ready. `ring` then leads to that generation. */
  #ready: { readonly entry: StoreEntry; readonly followed: FollowedRanges | undefined } | undefined;

  /** `onReady` is called whenever a lookup finds the store ready. */
  constructor(env: EdgeEnv, name: string, onReady: () => void) {
    this.#onReady = onReady;
    this.name = name;
    this.#env = env;
    this.ring = new VoterRing(new StoreObjects(env, storeCluster({ name, generation: 0 })));
  }

  get readyEntry(): StoreEntry | undefined {
    return this.#ready?.entry;
  }

  get followed(): FollowedRanges | undefined {
    return this.#ready?.followed;
  }

  /** Returns the current entry, bypassing the cache. Throws `RpcError`. */
  async lookUp(): Promise<StoreEntry> {
    try {
      const milliseconds = 2 * CONTROL_MILLISECONDS;
      return this.#adopt(
        await callController(this.#env, this.name, { kind: "entry" }, milliseconds),
      );
    } catch (error) {
      const listed = await new Directory(this.#env).find(this.name).catch(() => undefined);
      if (listed?.state !== "ready") throw error;
      return this.#adopt(listed);
    }
  }

  /** Creates the store with the Worker's settings, unless it exists or was deleted. Throws `RpcError`. */
  async createImplicitly(tenant: string | undefined): Promise<StoreEntry> {
    const spec = storeSpec(this.#env, { tenant });
    const call = { kind: "create", spec, isImplicit: true } as const;
    return this.#adopt((await callController(this.#env, this.name, call)).entry);
  }

  /** Returns the store's members as this caller reaches them. */
  membersFor(caller: StoreCaller): Members {
    const { ring } = this;
    return viewOf(ring, (offset) => {
      const number = ring.numberAt(offset);
      return memberOver(
        ring.at(offset).name,
        (path, init) => this.#fetch(caller, number, path, init),
        (call) => this.#link(caller, number, call),
      );
    });
  }

  /** Like `VoterRing.link`. A store that isn't known to be ready is left to `#fetch`. */
  async #link(caller: StoreCaller, number: number, call: RpcCall): Promise<RpcResult> {
    const generation = this.readyEntry?.generation;
    if (generation === undefined || !caller.mayUse(generation)) return RPC_DECLINED;
    const sent = this.ring.link(number, call);
    return noteUse(caller, generation, sent, (replies) => replies === RPC_DECLINED);
  }

  /** Sends an authorized request to a voter, or to the controller if the store is not ready. */
  async #fetch(
    caller: StoreCaller,
    number: number,
    path: string,
    init: RequestInit,
  ): Promise<Response> {
    const route = path === "/link" ? undefined : path.replace(/\?.*/, "");
    const controller = objectMember(this.name, () => controllerStub(this.#env, this.name));
    const { body } = init;
    const creates = (): boolean => body instanceof Uint8Array && isCreatingRequest(route, body);
    try {
      for (let attempt = 0; attempt < ATTEMPTS_MAX; attempt += 1) {
        let entry = this.readyEntry;
        entry ??= creates() ? await this.createImplicitly(caller.tenant) : await this.lookUp();
        if (entry.state !== "ready" && creates()) throw notReadyError(entry);
        const response =
          entry.state === "ready"
            ? await this.#sendToVoter(entry, caller, () => this.ring.fetch(number, path, init))
            : await controller.fetch(path, init);
        if (response.status !== GONE) return response;
        await response.body?.cancel();
        if (this.readyEntry === entry) this.#ready = undefined;
      }
      throw new RpcError("unavailable", `the store "${this.name}" is changing: try again`, {
        code: "storeNotReady",
      });
    } catch (error) {
      if (error instanceof RpcError && body !== undefined) return refusalResponse(route, error);
      throw error;
    }
  }

  async #sendToVoter(
    { generation }: StoreEntry,
    caller: StoreCaller,
    send: () => Promise<Response>,
  ): Promise<Response> {
    if (!caller.mayUse(generation)) {
      throw new RpcError("notFound", `the store "${this.name}" was deleted, and created again`, {
        code: "storeReplaced",
      });
    }
    return noteUse(caller, generation, send(), ({ status }) => status === GONE);
  }

  #adopt(entry: StoreEntry): StoreEntry {
    if (entry.state !== "ready") {
      this.#ready = undefined;
      return entry;
    }
    const cluster = storeCluster(entry);
    const isKnown = this.ring.objects.cluster === cluster && this.#ready !== undefined;
    const followed = isKnown
      ? this.followed
      : followedRanges(this.#env, settingsOf(this.#env, cluster));
    if (!isKnown) this.ring.objects = new StoreObjects(this.#env, cluster);
    this.ring.learn(entry.roster);
    this.#ready = { entry, followed };
    this.#onReady();
    return entry;
  }
}

/** Counts a request as a use of the generation, unless it was declined. One that failed may have arrived. */
async function noteUse<Result>(
  caller: StoreCaller,
  generation: number,
  sent: Promise<Result>,
  isDeclined: (result: Result) => boolean,
): Promise<Result> {
  let mayHaveArrived = true;
  try {
    const result = await sent;
    mayHaveArrived = !isDeclined(result);
    return result;
  } finally {
    if (mayHaveArrived) caller.used(generation);
  }
}
