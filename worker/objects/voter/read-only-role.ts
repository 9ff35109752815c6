/**
 * The role of a lone voter while the free plan's rows of the day are used up. No member can run,
 * because even an election writes. So it serves reads straight from storage, and refuses the rest.
 *
 * Those reads are linearizable: a lone voter stores each write's effect before it responds, and a call
 * reaches only the current instance (`unary-link.ts`). WebSockets would need the fence's row.
 */
import { isOutOfRows } from "../../../shared/base/cloudflare-errors.ts";
import { RpcError } from "../../../shared/api/errors.ts";
import type { Bytes } from "../../../shared/base/bytes.ts";
import { Lessor } from "../../../shared/lease/lessor.ts";
import { createStore } from "../../../shared/mvcc/mvcc-store.ts";
import { ReadScheduler } from "../../../shared/peer/service/kv/read-scheduler.ts";
import { StoredReads } from "../../../shared/peer/service/kv/stored-reads.ts";
import { StateMachine } from "../../../shared/peer/state/state-machine.ts";
import { readOnlyServices } from "../../../shared/replica/read-only-services.ts";
import type { CallGroup, GroupPart } from "../../cluster/call-group.ts";
import { addressOf, type Roster } from "../../cluster/roster.ts";
import type { ControlCall, LinkResult, VoterStatus } from "../../cluster/voter-control.ts";
import { voterId } from "../../cluster/voter-ids.ts";
import {
  serveBatch,
  serveGroup,
  serveLinkPost,
  type UnaryNode,
} from "../../host/link/unary-link.ts";
import { routeOf } from "../../cluster/object-url.ts";
import type { ObjectTimers } from "../../host/object-timers.ts";
import { DURABLE_CONFIG } from "../../host/peer-node.ts";
import { wantsSocket } from "../../http/upgrade.ts";
import { memberLimits } from "../../host/member-limits.ts";
import { SqlBackend } from "../../sql/sql-backend.ts";
import { consume, type Sql } from "../../sql/sql.ts";
import { readRestore } from "../restore/restore-record.ts";
import { Role, type RoleParts } from "../role.ts";
import { readRecord } from "./voter-record.ts";

/** Requests find out this often whether rows can be written again. */
const PROBE_MILLISECONDS = 1000;

const REFUSAL =
  "the free plan's written rows of the day are used up: until 00:00 UTC, or until you upgrade the plan, the store serves only reads over HTTP";

function refuse(): never {
  throw new RpcError("resourceExhausted", REFUSAL, { code: "planExhausted" });
}

export class ReadOnlyRole extends Role {
  protected readonly refusal = REFUSAL;
  readonly #sql: Sql;
  readonly #roster: Roster;
  readonly #status: VoterStatus;
  readonly #node: UnaryNode;
  readonly #timers: ObjectTimers;
  #probedAt = Date.now();

  /** Throws unless the object is the only member of its store. */
  constructor({ name, context, settings, room }: RoleParts) {
    super();
    const { sql } = context.storage;
    const record = readRecord(sql, addressOf(name.value)?.cluster ?? "");
    if (record?.role !== "voter" || readRestore(sql)?.state === "prepared") throw notAlone();
    const backend = new SqlBackend(sql);
    const now = room.timers.wallClock;
    const lessor = new Lessor(backend, now(), () => 0);
    const state = new StateMachine({ backend, store: createStore(backend), lessor });
    const { roster } = record;
    const clusterId = BigInt(`0x${roster.clusterId}`);
    const memberId = voterId(name.value);
    const isAlone = state.members.members.every(({ id }) => id === memberId);
    if (!isAlone || roster.seats.length > 1 || state.users.isEnabled) throw notAlone();
    const { revision } = state.store;
    const raftTerm = state.appliedTerm;
    const { budgets } = DURABLE_CONFIG;
    const reads = new StoredReads({
      state,
      budgets,
      config: { ...DURABLE_CONFIG, ...memberLimits(settings) },
      turns: new ReadScheduler({ now, defer: (step) => room.timers.defer(step) }, budgets),
      header: () => ({ clusterId, memberId, revision, raftTerm }),
      now,
      refuse,
    });
    const services = readOnlyServices(
      {
        range: (query, level, call) => reads.range(query, level, call),
        txn: (op, _level, call) => reads.txn(op, call),
        openWatch: refuse,
        streams: { open: refuse },
      },
      refuse,
    );
    const { appliedIndex } = state;
    const seats = roster.seats.map((seat) => ({ ...seat, hasStarted: true }));
    const confirmed = { index: appliedIndex, seats };
    const progress = { leads: true, appliedIndex, revision, raftTerm, confirmed };
    this.#sql = sql;
    this.#timers = room.timers;
    this.#roster = roster;
    this.#status = { state: "up", roster, alarms: ["norows"], ...progress };
    this.#node = { clusterId, memberId, peer: { services: { ...services, appliedIndex } } };
  }

  override hasEnded(): boolean {
    if (Date.now() - this.#probedAt < PROBE_MILLISECONDS) return false;
    this.#probedAt = Date.now();
    try {
      consume(this.#sql.exec("UPDATE fence SET turns = turns + 1"));
      return true;
    } catch (error) {
      return !isOutOfRows(error);
    }
  }

  override async link(batch: Bytes): Promise<LinkResult> {
    return [await serveBatch(this.#node, batch)];
  }

  override linkGroup(group: CallGroup): Promise<GroupPart> {
    return serveGroup(this.#node, group, this.#timers, () => ({}));
  }

  override fetch(request: Request): Promise<Response> | Response {
    const isPost = routeOf(request) === undefined && !wantsSocket(request);
    return isPost ? serveLinkPost(this.#node, request) : super.fetch(request);
  }

  override control(call: ControlCall): Promise<unknown> {
    if (call.kind === "roster") return Promise.resolve(this.#roster);
    return call.kind === "status" ? Promise.resolve(this.#status) : super.control(call);
  }
}

function notAlone(): Error {
  return new Error(
    "the free plan's written rows of the day are used up: wait until 00:00 UTC, or upgrade the plan",
  );
}
