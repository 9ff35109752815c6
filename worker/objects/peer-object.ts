/**
 * The Durable Object of a member. Its name decides its role (`role.ts`), to which it forwards every
 * event. The edge calls `link`, `linkGroup`, `fetch`, `control` and `manage`, and voters call each
 * other's `deliver`, `ask` and `stream`.
 *
 * The platform gives up an alarm after six failures in a row, and a constructor that throws fails
 * each attempt. So the constructor never throws: an object that can't start reports why when it is
 * called, keeps its alarm, and tries again.
 */
import { isOutOfRows } from "../../shared/base/cloudflare-errors.ts";
import { readableNames } from "../../shared/api/stores.ts";
import { DurableObject } from "cloudflare:workers";
import type { Bytes } from "../../shared/base/bytes.ts";
import { logJson } from "../../shared/base/log-json.ts";
import { messageOf } from "../../shared/base/message-of.ts";
import { OWN_CALL } from "../../shared/peer/services.ts";
import type { CallGroup, GroupPart } from "../cluster/call-group.ts";
import { parseRegionalName } from "../cluster/regional-tiers.ts";
import { parseRelayName } from "../cluster/relay-tree.ts";
import { addressOf } from "../cluster/roster.ts";
import { controlledStore } from "../cluster/store-entry.ts";
import type { ControllerCall, ControllerReply } from "../cluster/store-entry.ts";
import { passedName } from "../cluster/stubs.ts";
import type { ControlCall, LinkResult } from "../cluster/voter-control.ts";
import { HibernatingLinks } from "../host/link/hibernating-links.ts";
import { LinkRoom } from "../host/link/link-room.ts";
import { ObjectAlarm } from "../host/object-alarm.ts";
import { ObjectTimers } from "../host/object-timers.ts";
import type { Delivery, PeerStub } from "../host/peer-transport/stub-transport.ts";
import { problemResponse } from "../http/problem.ts";
import { memberOfObject } from "../settings/hosted-members.ts";
import { settingsOf } from "../settings/settings.ts";
import type { EdgeEnv } from "../upstream/bindings.ts";
import { isBeacon } from "../upstream/voters/own-region.ts";
import { BeaconRole } from "./beacon.ts";
import { ControllerRole } from "./controller/controller-role.ts";
import { MemberRole } from "./member-role.ts";
import { NAMELESS, ObjectName } from "./object-name.ts";
import { RegionalRole } from "./relay/regional-role.ts";
import { RelayRole } from "./relay/relay-role.ts";
import { Role, type ObjectApp, type RoleParts } from "./role.ts";
import { ReadOnlyRole } from "./voter/read-only-role.ts";
import { VoterRole } from "./voter/voter-role.ts";
import { RestartForRepair } from "../../shared/peer/repair/repair-record.ts";

/** The delay before a failed start is retried. A store with one voter is unavailable meanwhile. */
const AGAIN_MILLISECONDS = 2000;
/** The alarm that starts a repair must reach the next instance, and not the one that sets it. */
const REPAIR_ALARM_MILLISECONDS = 500;

/** The voters of this isolate whose last instance ended because the day's rows were used up. */
const outOfRows = new Set<string>();

/** The Durable Object in which a serverless store runs. Export it, and bind it as `PEER`. */
export class PeerObject extends DurableObject<EdgeEnv> implements PeerStub {
  /** The app's code, in the class that `withFunctions` returns. */
  static readonly app: ObjectApp | undefined;

  readonly #name = new ObjectName(this.ctx);
  readonly #timers = new ObjectTimers(this.ctx.storage);
  readonly #room = new LinkRoom(this.#timers);
  readonly #links = new HibernatingLinks(this.ctx, this.#room);
  readonly #sleep = new ObjectAlarm(this.ctx.storage, () => this.#links.saveAll());
  /** The timer that retries a failed start. It would hold the clock of a later role, so each start cancels it. */
  #cancelRetry: (() => void) | undefined;
  #role = this.#start();

  /** See `ControlStub.link`. */
  async link(batch: Bytes, callers?: number): Promise<LinkResult | undefined> {
    return this.#serve((role) => role.link(batch, callers));
  }

  /** See `ControlStub.linkGroup`. */
  async linkGroup(group: CallGroup, name?: string): Promise<GroupPart | undefined> {
    return this.#serve((role) => role.linkGroup(group), name);
  }

  async deliver(...call: Parameters<PeerStub["deliver"]>): Promise<Delivery | void> {
    return this.#serve((role) => role.receiver.deliver(...call));
  }

  async ask(...call: Parameters<PeerStub["ask"]>): Promise<Bytes> {
    return this.#serve((role) => role.receiver.ask(...call));
  }

  async stream(...call: Parameters<PeerStub["stream"]>): Promise<void> {
    return this.#serve((role) => role.receiver.stream(...call));
  }

  /** Inspects or changes the store's set of voters. */
  async control(call: ControlCall, name?: string): Promise<unknown> {
    return this.#serve((role) => role.control(call), name);
  }

  /** Looks up, creates or deletes the named store that this object controls. */
  async manage(call: ControllerCall, name?: string): Promise<ControllerReply> {
    return this.#serve((role) => role.manage(call), name);
  }

  /** Restarts the object as a deploy does, losing what is not durable. Operators and tests use it. */
  restart(): void {
    this.ctx.abort("restarted by its operator");
  }

  /**
   * Returns the hash of the data at a revision, as Maintenance.HashKV does. Operators and tests use
   * it.
   */
  async hashKv(revision: number): Promise<{ hash: number; compactRevision: number }> {
    const { peer } = await this.#serve((role) => role.serving());
    const { hash, compactRevision } = await peer.services.maintenance.hashKv(revision, OWN_CALL);
    return { hash, compactRevision };
  }

  override async fetch(request: Request): Promise<Response> {
    try {
      return await this.#serve((role) => role.fetch(request), passedName(request));
    } catch (error) {
      return problemResponse(error);
    }
  }

  override alarm(): Promise<void> | void {
    return this.#serve((role) => role.alarm());
  }

  override webSocketMessage(socket: WebSocket, data: string | ArrayBuffer): void {
    void this.#serve((role) => role.receive(socket, data));
  }

  override webSocketClose(socket: WebSocket): void {
    void this.#timers.admit(() => this.#links.closed(socket));
  }

  override webSocketError(socket: WebSocket): void {
    void this.#timers.admit(() => this.#links.closed(socket));
  }

  /**
   * Passes an event to the role that handles it. An object that lacked only its name starts with the
   * first call that passes it.
   */
  #serve<Result>(
    handle: (role: Role) => Result | Promise<Result>,
    name?: string,
  ): Result | Promise<Result> {
    return this.#timers.admit(() => {
      if (this.#name.learn(name) || this.#role.hasEnded()) this.#role = this.#start();
      return handle(this.#role);
    });
  }

  #start(): Role {
    this.#cancelRetry?.();
    const role = this.#tryRole();
    this.#links.restore(role.resumedNode);
    return role;
  }

  #tryRole(): Role {
    let name: string | undefined;
    try {
      name = this.#name.value;
      return startRole(this.#partsFor(name));
    } catch (error) {
      const fault = messageOf(error);
      if (fault !== NAMELESS) console.error(logLine(name, "error", `can't start: ${fault}`));
      if (error instanceof RestartForRepair) void this.#restartForRepair(fault);
      const timer = setTimeout(() => this.ctx.abort(`starts again: ${fault}`), AGAIN_MILLISECONDS);
      this.#cancelRetry = () => clearTimeout(timer);
      return new FailedRole(fault, this.#sleep);
    }
  }

  /** An abort discards what isn't durable, such as the record of the damage. The alarm starts the repair. */
  async #restartForRepair(reason: string): Promise<void> {
    await this.ctx.storage.setAlarm(Date.now() + REPAIR_ALARM_MILLISECONDS);
    await this.ctx.storage.sync();
    this.ctx.abort(reason);
  }

  #partsFor(name: string): RoleParts {
    return {
      name: this.#name,
      context: this.ctx,
      env: this.env,
      settings: settingsOf(this.env, addressOf(name)?.cluster),
      room: this.#room,
      links: this.#links,
      sleep: this.#sleep,
      app: (this.constructor as typeof PeerObject).app,
      report: (level, message, fields) => {
        if (level !== "debug") console.log(logLine(name, level, message, fields));
      },
      onFatal: (error) => {
        const { message } = error;
        console.error(logLine(name, "error", message));
        if (isOutOfRows(message)) outOfRows.add(name);
        if (error instanceof RestartForRepair) void this.#restartForRepair(message);
        else this.ctx.abort(message);
      },
    };
  }
}

function startRole(parts: RoleParts): Role {
  const relay = parseRelayName(parts.name.value);
  if (relay !== undefined) return new RelayRole(parts, relay.voter, relay.place);
  const regional = parseRegionalName(parts.name.value);
  if (regional !== undefined) return new RegionalRole(parts, regional.cluster, regional.place);
  if (isBeacon(parts.name.value)) return new BeaconRole();
  const ofApp = parts.app?.roleOf(parts);
  if (ofApp !== undefined) return ofApp;
  const store = controlledStore(parts.name.value);
  if (store !== undefined) return new ControllerRole(parts, store);
  const member = memberOfObject(parts.name.value, parts.settings.hostedMembers);
  if (member !== undefined) return new MemberRole(parts, member);
  try {
    if (!outOfRows.delete(parts.name.value)) return new VoterRole(parts);
  } catch (error) {
    if (!isOutOfRows(error)) throw error;
  }
  return new ReadOnlyRole(parts);
}

/** The role of an object that could not start. It refuses every call, and keeps its alarm. */
class FailedRole extends Role {
  protected readonly refusal: string;
  readonly #sleep: ObjectAlarm;

  constructor(reason: string, sleep: ObjectAlarm) {
    super();
    this.refusal = reason;
    this.#sleep = sleep;
  }

  override alarm(): void {
    this.#sleep.fired();
  }
}

function logLine(name: string | undefined, level: string, message: string, fields = {}): string {
  return logJson({ level, peer: name && readableNames(name), message, ...fields });
}
