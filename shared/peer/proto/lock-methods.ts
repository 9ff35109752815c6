/** The methods of v3lockpb.Lock and v3electionpb.Election. */
import {
  Election,
  type LeaderKey,
  type LeaderRequest,
} from "../../api/gen/v3electionpb/election_pb.js";
import { Lock } from "../../api/gen/v3lockpb/lock_pb.js";
import { RpcError, rpcError, isTableCode } from "../../api/errors.ts";
import type { Services } from "../services.ts";
import { LockService } from "../service/lock/lock-service.ts";
import type {
  LeaderResponse,
  LeaderKey as Leader,
  LeaderWatch,
} from "../service/lock/lock-service.ts";
import { mapMethods, streaming, unary } from "./method.ts";
import type { ResponseSink, MethodTable, ProtoMethod } from "./method.ts";
import { headerMessage, headerOnly, keyValueMessage } from "./replies.ts";

export function lockMethods(services: Pick<Services, "kv" | "lease" | "watch">): MethodTable {
  const lines = new LockService(services);
  const methods: MethodTable = {
    "v3lockpb.Lock": {
      Lock: unary(Lock.method.lock, (request, call) => lines.lock(request, call), {
        message: ({ header, key }) => ({ header: headerMessage(header), key }),
      }),
      Unlock: unary(Lock.method.unlock, ({ key }, call) => lines.unlock(key, call), headerOnly),
    },
    "v3electionpb.Election": {
      Campaign: unary(Election.method.campaign, (request, call) => lines.campaign(request, call), {
        message: ({ header, leader: { revision, ...leader } }) => ({
          header: headerMessage(header),
          leader: { ...leader, rev: BigInt(revision) },
        }),
      }),
      Proclaim: unary(
        Election.method.proclaim,
        async ({ leader, value }, call) =>
          lines.proclaim({ leader: leaderOf(leader), value }, call),
        headerOnly,
      ),
      Leader: unary(Election.method.leader, ({ name }, call) => lines.leader(name, call), {
        message: leaderMessage,
      }),
      Observe: streaming(
        "serverStream",
        Election.method.observe,
        (sink: ResponseSink<LeaderResponse>, call) => {
          let watch: LeaderWatch | undefined;
          return {
            receive: ({ name }: LeaderRequest) => {
              watch = lines.observe(name, sink, call);
            },
            halfClose: () => undefined,
            drained: () => watch?.resume(),
            closed: () => watch?.close(),
          };
        },
        { message: leaderMessage },
      ),
      Resign: unary(
        Election.method.resign,
        async ({ leader }, call) => lines.resign(leaderOf(leader), call),
        headerOnly,
      ),
    },
  };
  return mapMethods(methods, (_path, method): ProtoMethod =>
    method.kind !== "unary"
      ? method
      : {
          ...method,
          handle: (request, call) =>
            method.handle(request, call).catch((error: unknown) => {
              throw refusalOf(error);
            }),
        },
  );
}

/**
 * etcd implements these calls through an internal client, so its errors reach callers with the
 * status `unknown` and their original text. Retryable errors keep their status here.
 */
function refusalOf(error: unknown): unknown {
  if (!(error instanceof RpcError) || !isTableCode(error.code)) return error;
  const isRefusal = !["unavailable", "canceled", "deadlineExceeded"].includes(error.status);
  return isRefusal ? new RpcError("unknown", error.message, { code: error.code }) : error;
}

function leaderMessage({ header, kv }: LeaderResponse) {
  return { header: headerMessage(header), kv: keyValueMessage(kv) };
}

function leaderOf(leader: LeaderKey | undefined): Leader {
  if (leader === undefined) throw rpcError("electionLeaderMissing");
  const { name, key, rev, lease } = leader;
  return { name, key, revision: Number(rev), lease };
}
