/**
 * The edge's real socket code behind a slow line, in virtual time. The line carries one message after the
 * other towards the client. Its clock advances only once the processes at both ends have had time to react.
 */
import { setImmediate as nextTurn } from "node:timers/promises";
import type { Bytes } from "../../../shared/base/bytes.ts";
import { defaultPlatform } from "../../../shared/transport/platform.ts";
import type { ClientPlatform, SocketLike } from "../../../shared/transport/platform.ts";
import { ClientSocket } from "../../../worker/api/link/client-socket.ts";
import { EVERYTHING } from "../../../worker/auth/grant.ts";
import { Params } from "../../../worker/http/params.ts";
import { Upstream } from "../../../worker/upstream/upstream.ts";
import { configOver } from "../peers/edge-config.ts";

const EDGE_URL = "http://localhost/link";
/** The event-loop iterations in which a member responds to a request, and so the length of an instant. */
const TURNS_PER_INSTANT = 12;

export interface LineOptions {
  readonly bitsPerSecond: number;
  readonly roundTripMilliseconds: number;
  /** Opens the edge's socket to its member. */
  readonly openMember: () => SocketLike;
}

class LineEnd extends EventTarget {
  readonly readyState = 1;
  binaryType = "arraybuffer";
  readonly send: (data: Bytes | string) => void;
  readonly close: () => void;

  constructor(send: LineEnd["send"], close: () => void) {
    super();
    this.send = send;
    this.close = close;
  }

  /** A client's failure detector runs in real time, so it must always see a sign of life. */
  get receivedBytes(): number {
    return Math.floor(performance.now());
  }

  receive(data: Bytes | string): void {
    const message = typeof data === "string" ? data : Uint8Array.from(data).buffer;
    this.dispatchEvent(new MessageEvent("message", { data: message }));
  }
}

export class SlowLine {
  /** The virtual time in milliseconds. */
  now = 0;
  bitsPerSecond: number;
  /** The bytes that have reached clients, and the sockets that these have opened. */
  carriedBytes = 0;
  sockets = 0;
  /** The longest time that a small response would have waited for the line. A test may reset it. */
  queueMillisecondsMax = 0;
  readonly platform: ClientPlatform = { ...defaultPlatform(), openSocket: () => this.#open() };
  readonly #options: LineOptions;
  /** They are sorted by time, and those of one time by their arrival. */
  readonly #events: { readonly at: number; readonly act: () => void }[] = [];
  readonly #cuts = new Set<() => void>();
  #busyUntil = 0;
  #isRunning = false;

  constructor(options: LineOptions) {
    this.#options = options;
    this.bitsPerSecond = options.bitsPerSecond;
  }

  /** Breaks all sockets, and loses what was on the line. */
  cut(): void {
    for (const cut of this.#cuts) cut();
    this.#busyUntil = this.now;
  }

  #open(): SocketLike {
    const { openMember, roundTripMilliseconds } = this.#options;
    const cut = (): void => {
      if (!this.#cuts.delete(cut)) return;
      for (const end of [client, edge]) end.dispatchEvent(new Event("close"));
    };
    const arrive = (sentAt: number, act: () => void): void =>
      this.#schedule(sentAt + roundTripMilliseconds / 2, () => this.#cuts.has(cut) && act());
    const client = new LineEnd((data) => arrive(this.now, () => edge.receive(data)), cut);
    const edge: LineEnd = new LineEnd((data) => {
      const milliseconds = (8000 * data.length) / this.bitsPerSecond;
      this.#busyUntil = Math.max(this.#busyUntil, this.now) + milliseconds;
      this.queueMillisecondsMax = Math.max(this.queueMillisecondsMax, this.#busyUntil - this.now);
      arrive(this.#busyUntil, () => {
        this.carriedBytes += data.length;
        client.receive(data);
      });
    }, cut);
    this.#cuts.add(cut);
    this.sockets += 1;
    const config = configOver("http://127.0.0.1:1", {
      openSocket: openMember,
      now: () => this.now,
    });
    const exchange = {
      request: new Request(EDGE_URL),
      config,
      env: {},
      grant: EVERYTHING,
      upstream: new Upstream(config, EVERYTHING),
      params: new Params(EDGE_URL, []),
    };
    new ClientSocket(exchange, edge as unknown as SocketLike).start();
    return client as unknown as SocketLike;
  }

  #schedule(at: number, act: () => void): void {
    const position = this.#events.findLastIndex((event) => event.at <= at) + 1;
    this.#events.splice(position, 0, { at, act });
    if (!this.#isRunning) void this.#run();
  }

  async #run(): Promise<void> {
    this.#isRunning = true;
    while (this.#events.length > 0) {
      for (let turn = 0; turn < TURNS_PER_INSTANT; turn += 1) await nextTurn();
      const [event] = this.#events.splice(0, 1);
      this.now = event?.at ?? this.now;
      event?.act();
    }
    this.#isRunning = false;
  }
}
