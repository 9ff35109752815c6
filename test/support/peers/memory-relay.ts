/** A regional relay in this process, in front of an in-memory member. Its parts are those of `RegionalRole`. */
import type { Bytes } from "../../../shared/base/bytes.ts";
import { serveLink } from "../../../shared/peer/link/link-service.ts";
import { WindowReplica } from "../../../shared/replica/window-replica.ts";
import { realTimer } from "../../../shared/base/time/real-time.ts";
import { FixedRing } from "../../../shared/transport/endpoints.ts";
import type { TestMember } from "../../../shared/sdk/testing/index.ts";
import { MemorySocket } from "../../../shared/sdk/testing/memory-socket.ts";
import { withLiveFunctions } from "../../../shared/sdk/testing/test-edge.ts";
import { ObjectTimers } from "../../../worker/host/object-timers.ts";
import { FollowerUpstream } from "../../../worker/objects/follower-upstream.ts";
import { CallForwarder } from "../../../worker/objects/relay/call-forwarder.ts";
import { configOf } from "../../../worker/upstream/edge-config.ts";
import { memberOver, type Member } from "../../../worker/upstream/members/members.ts";

function asVoter(member: TestMember): Member {
  const openSocket = member.openSocket.bind(member);
  const post = async (body: Bytes): Promise<Uint8Array<ArrayBuffer>> => {
    const init = { body, signal: new AbortController().signal };
    const response = await member.fetch(init as Parameters<TestMember["fetch"]>[0]);
    return new Uint8Array(await response.arrayBuffer());
  };
  const fetch: Member["fetch"] = async (_path, { body }) => new Response(await post(body as Bytes));
  return { ...memberOver(member.url, fetch, ({ batch }) => post(batch)), dial: () => openSocket() };
}

/** From now on the member's clients have their sockets at the relay, and `member.watches` counts those there. */
export async function putRelayBefore(
  member: TestMember,
  options: Pick<ConstructorParameters<typeof WindowReplica>[0], "budget"> = {},
): Promise<WindowReplica> {
  // A test that gives its client a wrong clock mocks `Date`, which a real relay wouldn't share.
  const timers = new ObjectTimers(undefined, { now: () => performance.now(), after: realTimer });
  const config = {
    ...configOf({ QUORATE_PEERS: member.url }),
    members: new FixedRing([asVoter(member)]),
  };
  const upstream = new FollowerUpstream(config, timers);
  const calls = new CallForwarder({ upstream, timers, timeoutMilliseconds: 30_000, heard() {} });
  const relay = new WindowReplica({
    ...upstream.followerOptions(() => undefined),
    ...options,
    timing: { askMilliseconds: 300_000, silenceMillisecondsMax: 900_000, noteMilliseconds: 0 },
    forward: (request, call) => calls.forward(request, call),
    appliedIndex: () => upstream.appliedIndex,
    fatal(error) {
      throw error;
    },
  });
  relay.start();
  if (!(await relay.whenFollowing())) throw new Error("the relay does not follow its member");
  const sockets = new Set<MemorySocket>();
  const link = { clusterId: relay.clusterId ?? 0n, memberId: 0n, push: true, accepts: () => true };
  member.openSocket = () => {
    const socket = new MemorySocket(
      (port) => withLiveFunctions(port, (inner) => serveLink(relay.services, inner, link)),
      () => sockets.delete(socket),
    );
    sockets.add(socket);
    return socket;
  };
  member.cutClients = () => sockets.forEach((socket) => socket.cut());
  const get = (): number => relay.state.store.watches.watcherCount;
  Object.defineProperty(member, "watches", { get, configurable: true });
  return relay;
}
