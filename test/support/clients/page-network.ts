/** A cluster in virtual time, and clients that reach it over a network with latency and outages. */
import type { Bytes } from "../../../shared/base/bytes.ts";
import { pause } from "../../../shared/base/time/timers.ts";
import { connect } from "../../../shared/sdk/client/index.ts";
import type { ConnectOptions, Store } from "../../../shared/sdk/client/index.ts";
import { simulate, startTestCluster } from "../../../shared/sdk/testing/index.ts";
import type {
  TestCluster,
  TestClusterOptions,
  TestMember,
} from "../../../shared/sdk/testing/index.ts";
import type { MemorySocket } from "../../../shared/sdk/testing/memory-socket.ts";
import { memberAt } from "../../../shared/sdk/testing/test-cluster.ts";
import { decodeCallBatch, encodeCallFrame, joinFrames } from "../../../shared/wire/link-codec.ts";
import type { LinkCallFrame } from "../../../shared/wire/link.ts";
import { interceptEvents } from "./socket-events.ts";

/** The scenario's own cluster can't be restarted from within, so the body gets another one. */
export async function inVirtualTime(
  body: (cluster: TestCluster) => Promise<void>,
  { seed = 1, ...options }: TestClusterOptions & { readonly seed?: number } = {},
): Promise<void> {
  const scenario = async (): Promise<void> => {
    const cluster = await startTestCluster({ tickMilliseconds: 100, ...options });
    await body(cluster);
    await cluster.stop();
  };
  await simulate({ seed, faults: [] }, scenario, { members: 1 });
}

export class PageNetwork {
  oneWayMilliseconds = 20;
  /** Drops `eagerProgress`, as members and edges before 0.3.0 do. */
  isOldRelease = false;
  /** The traffic of its sockets. */
  readonly sent: LinkCallFrame[] = [];
  receivedBytes = 0;
  readonly #cluster: TestCluster;
  readonly #sockets: MemorySocket[] = [];
  #downUntil = -Infinity;

  constructor(cluster: TestCluster) {
    this.#cluster = cluster;
  }

  connect(options: ConnectOptions = {}): Store<string> {
    const { members } = this.#cluster;
    return connect({
      ...options,
      endpoints: members.map(({ url }) => url),
      share: true,
      platform: {
        openSocket: (url) => {
          this.#checkUp();
          return this.#delayed(memberAt(members, url).openSocket());
        },
        fetch: async (url, init) => {
          // Requests overtake each other.
          await pause(2 * this.oneWayMilliseconds * Math.random());
          this.#checkUp();
          const response = await memberAt(members, url).fetch(init);
          await pause(this.oneWayMilliseconds);
          this.#checkUp();
          return response;
        },
      },
    });
  }

  /** Breaks all connections, with the messages on their way, and refuses new ones for a time. */
  fail(milliseconds: number): void {
    this.#downUntil = performance.now() + milliseconds;
    for (const socket of this.#sockets.splice(0)) socket.cut();
  }

  #checkUp(): void {
    if (performance.now() < this.#downUntil) throw new TypeError("the network is down");
  }

  #delayed(socket: MemorySocket): MemorySocket {
    this.#sockets.push(socket);
    const later = (run: () => void): void => void setTimeout(run, this.oneWayMilliseconds);
    const send = socket.send.bind(socket);
    socket.send = (data) => later(() => send(typeof data === "string" ? data : this.#pass(data)));
    return interceptEvents(socket, ({ type, data }, deliver) => {
      if (data instanceof ArrayBuffer) this.receivedBytes += data.byteLength;
      if (type === "message") later(deliver);
      else deliver();
    });
  }

  #pass(batch: Bytes): Bytes {
    const frames = decodeCallBatch(batch).map((frame) =>
      frame.kind === "watchCreate" && this.isOldRelease
        ? { ...frame, create: { ...frame.create, eagerProgress: false } }
        : frame,
    );
    this.sent.push(...frames);
    return joinFrames(frames.map(encodeCallFrame));
  }
}

/** After a call of the result, nothing arrives that the member sends on the sockets that it has by then. */
export function muteLater(member: TestMember): () => void {
  let opened = 0;
  let muted = 0;
  const open = member.openSocket.bind(member);
  member.openSocket = () => {
    const number = (opened += 1);
    return interceptEvents(open(), ({ type }, deliver) => {
      if (type !== "message" || number > muted) deliver();
    });
  };
  return () => void (muted = opened);
}
