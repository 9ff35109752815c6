/**
 * The table of all methods of etcd's API, by service and name, implemented over the services. The
 * listeners respond to any other method with Unimplemented.
 */
import { Watch, type WatchRequest } from "../../api/gen/etcdserverpb/rpc_pb.js";
import type { CallContext, Services, WatchResponse, WatchService } from "../services.ts";
import { authMethods } from "./auth-methods.ts";
import { clusterMethods, ownClusterMethods } from "./cluster-methods.ts";
import { encodeWatchResponse, encodeWatchRow } from "./encode.ts";
import { ALWAYS_SERVING, healthMethods } from "./health-methods.ts";
import { kvMethods } from "./kv-methods.ts";
import { leaseMethods } from "./lease-methods.ts";
import { guardLearner } from "./learner-guard.ts";
import { maintenanceMethods, ownMaintenanceMethods } from "./maintenance-methods.ts";
import { streaming, type ResponseSink, type MethodTable, type StreamHandler } from "./method.ts";
import { watchMessage } from "./replies.ts";
import { guardRequests } from "./request-guard.ts";
import { guardStreams } from "./stream-guard.ts";
import { watchCreateOf } from "./requests.ts";
import { lockMethods } from "./lock-methods.ts";

export type ProtoServices = MethodTable;

export function protoServices(services: Services): ProtoServices {
  const methods: ProtoServices = {
    ...dataMethods(services),
    "etcdserverpb.Cluster": clusterMethods(services.cluster),
    "quoratepb.Cluster": ownClusterMethods(services.cluster),
    "etcdserverpb.Maintenance": maintenanceMethods(services.maintenance),
    "quoratepb.Maintenance": ownMaintenanceMethods(services.maintenance),
    "etcdserverpb.Auth": authMethods(services.auth),
    "grpc.health.v1.Health": healthMethods(ALWAYS_SERVING),
  };
  return guardRequests(guardLearner(guardStreams(methods, services), services), services);
}

/** The methods for keys, leases, watches, locks and elections, without their guards. */
export function dataMethods(services: Pick<Services, "kv" | "lease" | "watch">): ProtoServices {
  return {
    "etcdserverpb.KV": kvMethods(services.kv),
    "etcdserverpb.Lease": leaseMethods(services.lease),
    "etcdserverpb.Watch": {
      Watch: streaming(
        "bidi",
        Watch.method.watch,
        (sink, call) => openWatch(services.watch, sink, call),
        {
          encode: encodeWatchResponse,
          encodeRow: encodeWatchRow,
          message: watchMessage,
        },
      ),
    },
    ...lockMethods(services),
  };
}

function openWatch(
  watch: WatchService,
  sink: ResponseSink<WatchResponse>,
  call: CallContext,
): StreamHandler<WatchRequest> {
  const stream = watch.open(sink, call);
  return {
    receive({ requestUnion: union }) {
      if (union.case === "createRequest") stream.create(watchCreateOf(union.value));
      else if (union.case === "cancelRequest") stream.cancel(union.value.watchId);
      else if (union.case === "progressRequest") stream.progress();
    },
    // As in etcd, events continue after a half-close. The call ends when the client cancels it.
    halfClose: () => undefined,
    drained: () => stream.resume(),
    closed: () => stream.close(),
  };
}
