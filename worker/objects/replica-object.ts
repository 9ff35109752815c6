/**
 * A replica as a Durable Object: `shared/replica` on its SQLite, fed by one link that it opens to
 * the members. The edge calls it with `fetch`, like a member. After an eviction it resumes from its
 * storage. An alarm restarts it while it has watchers. A replica that gets no requests for a while
 * stops following, so that it costs nothing.
 *
 * A new replica of a named store first registers with the store's controller, which erases it with the store.
 * A beacon (`upstream/voters/own-region.ts`) is an object of this class that stores nothing, and only responds.
 */
import { readableNames } from "../../shared/api/stores.ts";
import { DurableObject } from "cloudflare:workers";
import { logJson } from "../../shared/base/log-json.ts";
import { messageOf } from "../../shared/base/message-of.ts";
import { OBJECT_BUDGETS } from "../../shared/peer/budgets.ts";
import type { Host } from "../../shared/peer/host.ts";
import { ReplicaCore } from "../../shared/replica/replica.ts";
import type { ReplicaStatus } from "../../shared/replica/replica.ts";
import { REPLICA_TIMING } from "../../shared/replica/replica-host.ts";
import type { EdgeEnv } from "../upstream/bindings.ts";
import { COMPACTION_WINDOWS } from "../host/isolate-budget.ts";
import { serveDurableLink } from "../host/link/durable-link.ts";
import type { CallGroup, GroupPart } from "../cluster/call-group.ts";
import { serveGroup } from "../host/link/unary-link.ts";
import type { LinkNode } from "../host/link/socket-link.ts";
import { LinkRoom } from "../host/link/link-room.ts";
import { ObjectTimers } from "../host/object-timers.ts";
import { NO_FENCE } from "../sql/fence.ts";
import { SqlBackend } from "../sql/sql-backend.ts";
import { StoreObjects } from "../upstream/voters/store-objects.ts";
import { HttpError, problemResponse } from "../http/problem.ts";
import { followerConfig } from "../upstream/named-stores/store-config.ts";
import { partsOfName, rangeOf, replicaCluster } from "../upstream/replicas/followed-ranges.ts";
import { isBeacon } from "../upstream/voters/own-region.ts";
import { passedName } from "../cluster/stubs.ts";
import { FollowerUpstream } from "./follower-upstream.ts";
import { ObjectName } from "./object-name.ts";

/** How long a replica without readers keeps following, and how often that is checked. */
const REPLICA_IDLE_MILLISECONDS = 600_000;
const REPLICA_WATCHDOG_MILLISECONDS = 60_000;

const REGISTERED_KEY = "registered";
/** The response to `erase` leaves within this time. */
const RESTART_MILLISECONDS = 100;

/** The Durable Object that keeps a copy of one prefix near its readers. Bind it as `REPLICA`. */
export class Replica extends DurableObject<EdgeEnv> {
  /** Undefined if the store was deleted. */
  #core: ReplicaCore | undefined;
  #backend: SqlBackend | undefined;
  readonly #name = new ObjectName(this.ctx);
  readonly #room = new LinkRoom(new ObjectTimers(this.ctx.storage));
  #lastRequestAt = Date.now();
  #hasAlarm = false;

  constructor(context: DurableObjectState, env: EdgeEnv) {
    super(context, env);
    if (this.#name.isKnown) void this.#open(this.#name.value);
  }

  #open(name: string): Promise<void> | void {
    if (isBeacon(name)) return;
    const context = this.ctx;
    const objects = new StoreObjects(this.env, replicaCluster(name));
    if (objects.named === undefined || context.storage.kv.get(REGISTERED_KEY) === true) {
      this.#start(name);
      return;
    }
    // A failure resets the object, and its callers ask the voters.
    return context.blockConcurrencyWhile(async () => {
      if ((await objects.checkIn({ replica: name })) === undefined) return;
      context.storage.kv.put(REGISTERED_KEY, true);
      this.#start(name);
    });
  }

  #start(name: string): void {
    const context = this.ctx;
    const config = followerConfig(this.env, replicaCluster(name));
    const parts = partsOfName(name);
    if (parts === undefined) throw new TypeError(`${JSON.stringify(name)} is not a replica's name`);
    this.#name.store();
    const report: Host["report"] = (level, message, fields) => {
      console.log(logJson({ level, replica: readableNames(name), message, ...fields }));
    };
    const fatal = (error: unknown): void => {
      const text = messageOf(error);
      console.error(logJson({ level: "error", replica: readableNames(name), message: text }));
      context.abort(text);
    };
    const { timers } = this.#room;
    const backend = new SqlBackend(context.storage.sql, {
      reserveForCompaction: COMPACTION_WINDOWS.join(),
    });
    backend.startBackground({
      schedule: (milliseconds, run) => timers.after(milliseconds, run),
      fatal,
    });
    this.#backend = backend;
    this.#core = new ReplicaCore({
      ...rangeOf(parts.range),
      ...new FollowerUpstream(config, timers).followerOptions(report),
      backend,
      budgets: OBJECT_BUDGETS,
      timing: REPLICA_TIMING,
      readLeases: config.settings.readLeases.includes(parts.range),
      fatal,
    });
    this.#follow();
  }

  override async fetch(request: Request): Promise<Response> {
    if (this.#name.learn(passedName(request))) await this.#open(this.#name.value);
    if (this.#name.isKnown && isBeacon(this.#name.value))
      return new Response(null, { status: 204 });
    const node = this.#serving();
    if (node !== undefined) return serveDurableLink(node, request, this.#room);
    const reason = this.#core ? "the replica is still copying its range" : "the store was deleted";
    return problemResponse(new HttpError(503, reason));
  }

  /** Serves several reads in one event. If it declines them, their POSTs say why. */
  async linkGroup(group: CallGroup, name?: string): Promise<GroupPart | undefined> {
    if (this.#name.learn(name)) await this.#open(this.#name.value);
    const node = this.#serving();
    return node && serveGroup(node, group, this.#room.timers, () => ({}));
  }

  /** Notes a request, and returns the replica if it has a copy. */
  #serving(): LinkNode | undefined {
    if (this.#core === undefined) return undefined;
    this.#lastRequestAt = this.#room.timers.wallClock();
    this.#follow();
    const { clusterId, incarnation, services } = this.#core;
    if (clusterId === undefined) return undefined;
    // A replica reads its storage in the turn in which it responds, so it needs no fence.
    return { clusterId, memberId: incarnation, peer: { services }, fence: NO_FENCE };
  }

  /** Reports the replica's state, for operators and tests. */
  status(): ReplicaStatus | undefined {
    return this.#core?.status;
  }

  /** Deletes everything that the replica stores. The store's controller calls it. */
  async erase(): Promise<void> {
    const core = this.#core;
    this.#core = undefined;
    core?.stop();
    this.#backend?.stopBackground();
    await this.ctx.storage.deleteAlarm();
    await this.ctx.storage.deleteAll();
    await this.ctx.storage.sync();
    // The restart closes the watchers' sockets.
    if (core !== undefined)
      setTimeout(() => this.ctx.abort("the store was deleted"), RESTART_MILLISECONDS);
  }

  /** Restarts the object, as a deploy does. This is for operators and tests. */
  restart(): void {
    this.ctx.abort("restarted by its operator");
  }

  override async alarm(): Promise<void> {
    this.#hasAlarm = false;
    if (this.#core === undefined) return;
    const { watchers } = this.#core.status;
    const isWanted = watchers > 0 || Date.now() - this.#lastRequestAt < REPLICA_IDLE_MILLISECONDS;
    if (isWanted) this.#follow();
    else this.#core.stop();
  }

  #follow(): void {
    this.#core?.start();
    if (this.#hasAlarm) return;
    this.#hasAlarm = true;
    void this.ctx.storage.setAlarm(Date.now() + REPLICA_WATCHDOG_MILLISECONDS);
  }
}
