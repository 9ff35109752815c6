/** The proxy's table of etcd's methods: a member's own, over the link, and the forwarded rest. */
import { Auth, Cluster, Maintenance } from "../../../shared/api/gen/etcdserverpb/rpc_pb.js";
import { Maintenance as OwnMaintenance } from "../../../shared/api/gen/quoratepb/cluster_pb.js";
import { membersMessage } from "../../../shared/peer/proto/cluster-methods.ts";
import { healthMethods } from "../../../shared/peer/proto/health-methods.ts";
import { unary, type MethodTable, type ProtoMethod } from "../../../shared/peer/proto/method.ts";
import { dataMethods } from "../../../shared/peer/proto/methods.ts";
import { statusMessage } from "../../../shared/peer/proto/replies.ts";
import { guardRequests } from "../../../shared/peer/proto/request-guard.ts";
import { guardStreams } from "../../../shared/peer/proto/stream-guard.ts";
import type {
  CallContext,
  MembersResponse,
  PeerStatus,
  Services,
} from "../../../shared/peer/services.ts";
import { forwardedMethods, forwardedSignIn } from "./forwarded-methods.ts";
import { servingState } from "./health.ts";
import { kvService, leaseService } from "./link-services.ts";
import type { ProxyUpstream } from "./upstream.ts";

export interface MethodOptions extends Pick<Services, "watch" | "streams"> {
  /** The URL at which clients reach the proxy. */
  readonly advertisedUrl: string;
}

export function proxyMethods(upstream: ProxyUpstream, options: MethodOptions): MethodTable {
  const { watch, streams, advertisedUrl } = options;
  const methods: MethodTable = {
    ...dataMethods({ kv: kvService(upstream), lease: leaseService(upstream), watch }),
    "etcdserverpb.Cluster": {
      ...forwardedMethods(Cluster, upstream),
      MemberList: memberList(upstream, advertisedUrl),
    },
    "etcdserverpb.Maintenance": {
      ...forwardedMethods(Maintenance, upstream),
      Status: status(upstream),
    },
    "quoratepb.Maintenance": forwardedMethods(OwnMaintenance, upstream),
    "etcdserverpb.Auth": {
      ...forwardedMethods(Auth, upstream),
      Authenticate: forwardedSignIn(upstream),
    },
    "grpc.health.v1.Health": healthMethods(servingState(upstream)),
  };
  // Only the store can check a user's credentials.
  return guardRequests(guardStreams(methods, { streams }), { auth: { opens: () => true } });
}

/** Clients replace their endpoints with the list's, so the proxy is its only member, as etcd's proxy is. */
function memberList(upstream: ProxyUpstream, advertisedUrl: string): ProtoMethod {
  const handle = async (_request: unknown, call: CallContext): Promise<MembersResponse> => {
    const { header } = await upstream.call({ method: "status" }, call);
    const urls = { peerUrls: [advertisedUrl], clientUrls: [advertisedUrl] };
    const member = { id: header.memberId, name: "grpc-proxy", isLearner: false, ...urls };
    return { header, members: [member] };
  };
  return unary(Cluster.method.memberList, handle, { message: membersMessage });
}

/** Unlike the gateway's, the link's status needs no administrator's token. */
function status(upstream: ProxyUpstream): ProtoMethod {
  const handle = async (_request: unknown, call: CallContext): Promise<PeerStatus> => {
    const response = await upstream.call({ method: "status" }, call);
    // The message has its alarms among the errors.
    return { ...response, raftTerm: response.header.raftTerm, alarms: [] };
  };
  return unary(Maintenance.method.status, handle, { message: statusMessage });
}
