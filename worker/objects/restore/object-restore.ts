/** Connects a restore (`coordinator.ts`), and the export for a fork, to the Durable Object of a voter. */
import { RESTORE_PATH } from "../../../shared/peer/backup/restore-protocol.ts";
import { routeOf } from "../../cluster/object-url.ts";
import { addressOf } from "../../cluster/roster.ts";
import type { CallDepth } from "../../host/peer-transport/call-depth.ts";
import type { EdgeEnv } from "../../upstream/bindings.ts";
import { StoreObjects } from "../../upstream/voters/store-objects.ts";
import type { VoterContext } from "../voter-context.ts";
import { EXPORT_PATH, serveExport } from "./fork-export.ts";
import { Coordinator } from "./coordinator.ts";
import type { RestoreHost } from "./participant.ts";
import { callerOf, PARTICIPANT_PATH } from "./restore-calls.ts";
import type { RestoreCall } from "./restore-calls.ts";

/** Pending responses leave within this time. Their callers retry if they don't. */
const RESTART_MILLISECONDS = 100;

export interface ObjectRestoreOptions extends Pick<
  RestoreHost,
  "serving" | "isVoter" | "report" | "after"
> {
  readonly context: VoterContext;
  readonly env: EdgeEnv;
  readonly depth: CallDepth;
}

export class ObjectRestore {
  readonly #coordinator: Coordinator;
  readonly #depth: CallDepth;

  constructor({ context, env, depth, serving, isVoter, report, after }: ObjectRestoreOptions) {
    this.#depth = depth;
    const address = addressOf(context.id.name ?? "");
    const abort = (): void => context.abort("the voter restarts after a restore");
    this.#coordinator = new Coordinator({
      sql: context.storage.sql,
      number: address?.number ?? -1,
      serving,
      isVoter,
      report,
      call: (...call) =>
        callerOf(new StoreObjects(env, address?.cluster, after), depth.next)(...call),
      after,
      restart: () => void context.storage.sync().then(() => after(RESTART_MILLISECONDS, abort)),
    });
  }

  /** Returns true if the member must not start: a restore is in doubt, and the object restarts once it is settled. */
  resume(): boolean {
    return this.#coordinator.participant.resume();
  }

  get isServing(): boolean {
    return !this.#coordinator.participant.isStopped;
  }

  get isUploading(): boolean {
    return this.#coordinator.participant.isUploading;
  }

  owns(request: Request): boolean {
    return (
      request.url.includes(RESTORE_PATH) && routeOf(request)?.startsWith(RESTORE_PATH) === true
    );
  }

  /** Throws `HttpError`. */
  async fetch(request: Request): Promise<Response> {
    const route = routeOf(request);
    const { searchParams } = new URL(request.url);
    // Voters up to 0.3.0 send no depth.
    if (route === PARTICIPANT_PATH) {
      this.#depth.calledByVoter(Number(searchParams.get("depth")) || undefined);
    } else this.#depth.calledForControl();
    const body = new Uint8Array(await request.arrayBuffer());
    if (route === EXPORT_PATH) {
      return serveExport(await this.#coordinator.participant.running(), body);
    }
    if (route !== PARTICIPANT_PATH) return this.#coordinator.step(searchParams, body);
    const call = JSON.parse(searchParams.get("call") ?? "") as RestoreCall;
    return Response.json(await this.#coordinator.handle(call, body));
  }
}
