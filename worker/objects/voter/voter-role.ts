/**
 * The role of a serverless store's voter or witness. It passes the object's events to the `Voter`,
 * unless a restore has stopped that.
 *
 * An idle voter holds no timer and its sockets hibernate, so the platform may evict it. A request, a
 * message or its alarm starts it again.
 */
import type { Bytes } from "../../../shared/base/bytes.ts";
import { scheduleOf } from "../../../shared/functions/timers.ts";
import type { CallGroup, GroupPart, VoterNews } from "../../cluster/call-group.ts";
import { CALLERS_HEADER, httpKindOf, WIDTH_HEADER } from "../../cluster/http-call.ts";
import { routeOf } from "../../cluster/object-url.ts";
import { fullResponse, TIERS_HEADER } from "../../cluster/regional-tiers.ts";
import { isBusyAt, levelsOf } from "../../cluster/relay-tree.ts";
import { addressOf, type VoterAddress } from "../../cluster/roster.ts";
import { MISDIRECTED, type ControlCall, type LinkResult } from "../../cluster/voter-control.ts";
import { CallDepth } from "../../host/peer-transport/call-depth.ts";
import { serveDurableLink } from "../../host/link/durable-link.ts";
import { GroupedRoutes } from "../../host/routes/grouped-routes.ts";
import { serveCall, serveGroup } from "../../host/link/unary-link.ts";
import { memberLimits } from "../../host/member-limits.ts";
import { serveObjectRoute } from "../../host/routes/object-routes.ts";
import { startPeerNode, type PeerNode } from "../../host/peer-node.ts";
import type { PeerStub } from "../../host/peer-transport/stub-transport.ts";
import { HttpError } from "../../http/problem.ts";
import { wantsSocket } from "../../http/upgrade.ts";
import { readBackupSettings } from "../../settings/backup-settings.ts";
import { DIRECTORY_CLUSTER } from "../../settings/settings.ts";
import { delegateRange } from "../relay/relay-placement.ts";
import { treeHost } from "../relay/relay-role.ts";
import { forgetJobs } from "../functions/job-alarm.ts";
import { TreeSizer } from "../relay/tree-sizer.ts";
import { ObjectRestore } from "../restore/object-restore.ts";
import { COMPLETING, isEmpty } from "../restore/participant.ts";
import { Role, type RoleParts, type VoterApp } from "../role.ts";
import type { VoterContext } from "../voter-context.ts";
import { Voter, type VoterSeat } from "./voter.ts";
import { describeStorage } from "../../../shared/peer/repair/storage-state.ts";
import { storeVersions } from "./store-versions.ts";
import { settingsOf } from "../../settings/settings.ts";

export class VoterRole extends Role {
  protected readonly refusal = "the object is a voter";
  readonly #parts: RoleParts;
  readonly #depth: CallDepth;
  readonly #restore: ObjectRestore;
  readonly #tree: TreeSizer;
  readonly #routes: GroupedRoutes;
  /** Undefined if the object started with a restore in doubt. */
  readonly #voter: Voter | undefined;
  /** The app's code, once the member has started. */
  #app: VoterApp | undefined;

  constructor(parts: RoleParts) {
    super();
    this.#parts = parts;
    const { name, env, settings, sleep, report, onFatal } = parts;
    const context = namedContext(parts);
    const after = scheduleOf(parts.room.timers);
    this.#depth = new CallDepth({
      after,
      requestAlarm: () => sleep.interrupt(),
      isDirectory: settings.cluster === DIRECTORY_CLUSTER,
    });
    this.#tree = new TreeSizer({
      now: parts.room.timers.now,
      isAlone: () => this.#voter?.listed === undefined,
      isOff: !settings.hasRelays,
      place: (range) =>
        delegateRange(treeHost(parts, addressOf(name.value) as VoterAddress), range),
    });
    if (!settings.hasRelays) parts.links.occupancy.keepAllSockets();
    this.#routes = new GroupedRoutes(parts.room);
    const options = {
      sql: context.storage.sql,
      timers: parts.room.timers,
      tickMilliseconds: settings.tickMilliseconds,
      limits: memberLimits(settings),
      versions: storeVersions(settings, settingsOf(env)),
      backup: readBackupSettings(env, settings),
      sleep,
      objectStorage: context.storage,
      depth: this.#depth,
      report,
    };
    const start = (seat: VoterSeat): PeerNode => {
      name.store();
      this.#app = parts.app?.inVoter(parts);
      if (this.#app === undefined) forgetJobs(parts.context.storage.kv);
      return startPeerNode({ ...options, ...seat, app: this.#app });
    };
    this.#restore = new ObjectRestore({
      depth: this.#depth,
      context,
      env,
      after,
      report,
      serving: () => this.serving(),
      // Only a voter can start with a restore in doubt.
      isVoter: () => this.#voter?.hasData ?? true,
    });
    const isInDoubt = this.#restore.resume();
    this.#voter = isInDoubt
      ? undefined
      : new Voter({ context, env, after, report, onFatal, start });
  }

  override get resumedNode(): PeerNode | undefined {
    return this.#voter?.node;
  }

  override async serving(): Promise<PeerNode> {
    const node = await this.#activeVoter.serving();
    checkStorage(node);
    return node;
  }

  override async fetch(request: Request): Promise<Response> {
    if (this.#restore.owns(request)) return this.#restore.fetch(request);
    this.#depth.calledByEdge();
    const voter = this.#activeVoter;
    const node = await voter.serving();
    checkStorage(node);
    voter.noteUse();
    return voter.annotate(await this.#serve(node, request));
  }

  override async link(batch: Bytes, callers?: number): Promise<LinkResult | undefined> {
    this.#depth.calledByEdge();
    const node = this.#nodeForCall();
    if (node === undefined) return undefined;
    this.#tree.count({ origins: 1, callers, width: 0 });
    const replies = await serveCall(node, batch);
    return replies && [replies, this.#voter?.listed, this.#tree.width];
  }

  override linkGroup(group: CallGroup): Promise<GroupPart> | undefined {
    this.#depth.calledByEdge(levelsOf(group.width));
    const node = this.#nodeForCall();
    if (node !== undefined) this.#tree.count(group);
    const news = (): VoterNews => ({ listed: this.#voter?.listed, width: this.#tree.width });
    const { timers } = this.#parts.room;
    return node && serveGroup(node, group, timers, news, (call) => this.#routes.serve(node, call));
  }

  override get receiver(): PeerStub {
    return this.#activeVoter.receiver;
  }

  override control(call: ControlCall): Promise<unknown> {
    this.#depth.calledForControl();
    return this.#activeVoter.control(call);
  }

  override alarm(): void {
    const node = this.#voter?.node;
    if (node === undefined) return;
    this.#app?.alarm({
      isEmpty: () => isEmpty(node.backend),
      isUploading: this.#restore.isUploading,
    });
    if (this.#parts.sleep.fired()) node.peer.wake();
    this.#depth.alarmFired();
  }

  override receive(socket: WebSocket, data: string | ArrayBuffer): void {
    this.#voter?.noteUse();
    this.#parts.links.receive(socket, data);
  }

  /** Returns the member for a call by RPC, or undefined if the call must be declined. */
  #nodeForCall(): PeerNode | undefined {
    const node = this.#restore.isServing ? this.#voter?.servingNode : undefined;
    if (node === undefined || node.peer.services.storage?.refusal() !== undefined) return undefined;
    this.#voter?.noteUse();
    return node;
  }

  #serve(node: PeerNode, request: Request): Promise<Response> | Response {
    const { links, room } = this.#parts;
    const isFull = (): boolean => links.occupancy.isFull || isBusyAt(this.#tree.width);
    if (request.headers.has(TIERS_HEADER) && isFull()) return fullResponse();
    const route = routeOf(request);
    if (route !== undefined)
      return this.#routes.take(route) ?? this.#serveRoute(node, request, route);
    return wantsSocket(request)
      ? links.accept(node, request)
      : serveDurableLink(node, request, room);
  }

  /** A call that could travel through relays counts toward their tree, and learns its width. */
  async #serveRoute(node: PeerNode, request: Request, route: string): Promise<Response> {
    const served = serveObjectRoute(node, request, route, this.#parts.room);
    if (httpKindOf(route) === undefined || wantsSocket(request)) return served;
    const callers = Number(request.headers.get(CALLERS_HEADER) ?? 1);
    this.#tree.count({ origins: 1, callers, width: 0 });
    const response = await served;
    const { width } = this.#tree;
    if (width !== undefined) response.headers.set(WIDTH_HEADER, `${width}`);
    return response;
  }

  /** Throws 503 while a restore has stopped the member: its backend may hold uncommitted rows. */
  get #activeVoter(): Voter {
    if (this.#voter === undefined || !this.#restore.isServing) throw new HttpError(503, COMPLETING);
    return this.#voter;
  }
}

/** Sends the edge to another voter while this one is under repair. */
function checkStorage({ peer }: PeerNode): void {
  const { storage } = peer.services;
  if (storage?.refusal() === undefined) return;
  // A repair that has found no leader sleeps between its attempts.
  peer.wake();
  throw new HttpError(MISDIRECTED, `a voter's ${describeStorage(storage.state)}`);
}

/** The object's context, with the name that the platform may not have told. */
function namedContext({ name, context }: RoleParts): VoterContext {
  return {
    id: { name: name.value },
    storage: context.storage,
    getWebSockets: () => context.getWebSockets(),
    abort: (reason) => context.abort(reason),
  };
}
