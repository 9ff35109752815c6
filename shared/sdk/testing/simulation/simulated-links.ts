/**
 * The simulated network between one program and the members. Messages are delayed, keep their
 * order, and wait while the program is partitioned, like TCP with retransmission. Each is delivered
 * in the process that it is addressed to.
 */
import type { FunctionCaller } from "../../../wire/link.ts";
import type { Bytes } from "../../../base/bytes.ts";
import type { FetchLike, ResponseLike, SocketLike } from "../../../transport/platform.ts";
import type { MemorySocket } from "../memory-socket.ts";
import { memberAt } from "../test-cluster.ts";
import type { TestMember } from "../test-cluster.ts";
import type { SimProcess } from "./sim-process.ts";

const DELAY_MILLISECONDS = { low: 0.2, high: 5 } as const;

export interface LinkEnds {
  readonly program: SimProcess;
  /** The process in which the members run. */
  readonly cluster: SimProcess;
  readonly members: readonly TestMember[];
}

export class SimulatedLinks {
  readonly ends: LinkEnds;
  readonly #sockets = new Set<SimulatedSocket>();
  /** Functions that each break one POST in flight. */
  readonly #posts = new Set<() => void>();
  #silentUntil = 0;
  #slowUntil = 0;
  #slowMilliseconds = 0;
  /** Until when each silent member's messages are held, in the world's time. */
  readonly #membersSilentUntil = new Map<TestMember, number>();
  /** The round trips to distant members, in milliseconds. */
  readonly #roundTrips = new Map<TestMember, number>();
  #ambush: (() => void) | undefined;

  constructor(ends: LinkEnds) {
    this.ends = ends;
  }

  /** Holds back all messages in both directions for a time, then delivers them. */
  silence(milliseconds: number): void {
    this.#silentUntil = this.ends.program.world.now + milliseconds;
  }

  /** Holds back the messages to and from one member, as if it had lost its power. */
  silenceMember(member: TestMember, milliseconds: number): void {
    this.#membersSilentUntil.set(member, this.ends.program.world.now + milliseconds);
  }

  /** Puts a member at a distance, until the network heals. */
  setRoundTrip(member: TestMember, milliseconds: number): void {
    this.#roundTrips.set(member, milliseconds);
  }

  /** Adds up to `extraMilliseconds` of latency to each message, for a time. */
  slow(milliseconds: number, extraMilliseconds: number): void {
    this.#slowUntil = this.ends.program.world.now + milliseconds;
    this.#slowMilliseconds = extraMilliseconds;
  }

  /** Breaks all connections. New ones can be opened. */
  reset(): void {
    for (const socket of this.#sockets) socket.reset();
    for (const cut of this.#posts) cut();
    this.#posts.clear();
  }

  /** Calls `strike` instead of delivering the program's next message. */
  beforeNextAnswer(strike: () => void): void {
    this.#ambush = strike;
  }

  /** Delivers a message to the program, unless a fault intercepts it. */
  arrived(deliver: () => void): void {
    const strike = this.#ambush;
    this.#ambush = undefined;
    if (strike === undefined) deliver();
    else strike();
  }

  /** Ends all network faults. */
  heal(): void {
    this.#ambush = undefined;
    this.#silentUntil = 0;
    this.#slowUntil = 0;
    this.#membersSilentUntil.clear();
    this.#roundTrips.clear();
  }

  readonly openSocket = (url: string, caller?: FunctionCaller): SocketLike => {
    const socket = new SimulatedSocket(this, url, caller, () => this.#sockets.delete(socket));
    this.#sockets.add(socket);
    return socket;
  };

  readonly fetch = (
    url: string,
    { signal, ...init }: Parameters<FetchLike>[1],
    caller?: FunctionCaller,
  ): Promise<ResponseLike> => {
    const { program, cluster } = this.ends;
    const controller = new AbortController();
    signal.addEventListener("abort", () => cluster.enter(() => controller.abort()), { once: true });
    return new Promise<ResponseLike>((resolve, reject) => {
      const member = memberAt(this.ends.members, url);
      const there = new Direction(this, member, cluster);
      const back = new Direction(this, member, program);
      const cut = (): void => {
        there.carry(() => controller.abort());
        program.after(0, () => reject(new TypeError("the connection broke")));
      };
      this.#posts.add(cut);
      there.carry(() => {
        const pending = member.fetch({ ...init, signal: controller.signal }, caller);
        const arrive = (deliver: () => void): void =>
          back.carry(() => {
            this.#posts.delete(cut);
            deliver();
          });
        pending.then(
          (response) => arrive(() => this.arrived(() => resolve(response))),
          (error: unknown) => arrive(() => reject(error)),
        );
      });
    });
  };

  /** Returns when a message to or from the member arrives if it is sent now, in the world's time. */
  arrival(member: TestMember): number {
    const { world } = this.ends.program;
    const { low, high } = DELAY_MILLISECONDS;
    const part = world.prng.uint32() / 0x1_0000_0000;
    const extra = world.now < this.#slowUntil ? part * this.#slowMilliseconds : 0;
    const heldUntil = Math.max(this.#silentUntil, this.#membersSilentUntil.get(member) ?? 0);
    const distance = (this.#roundTrips.get(member) ?? 0) / 2;
    return Math.max(world.now, heldUntil) + distance + low + part * (high - low) + extra;
  }
}

/** One direction of a connection, which delivers in order. */
class Direction {
  readonly #links: SimulatedLinks;
  readonly #member: TestMember;
  readonly #to: SimProcess;
  #last = 0;

  constructor(links: SimulatedLinks, member: TestMember, to: SimProcess) {
    this.#links = links;
    this.#member = member;
    this.#to = to;
  }

  carry(arrive: () => void): void {
    this.#last = Math.max(this.#last, this.#links.arrival(this.#member));
    this.#to.after(this.#last - this.#to.world.now, arrive);
  }
}

type Listener = (event: {
  data?: unknown;
  code?: number;
  reason?: string;
  message?: string;
}) => void;

class SimulatedSocket implements SocketLike {
  binaryType = "arraybuffer";
  readonly #listeners: { readonly type: string; readonly listener: Listener }[] = [];
  readonly #there: Direction;
  readonly #back: Direction;
  readonly #program: SimProcess;
  readonly #ended: () => void;
  #member: MemorySocket | undefined;
  #open = true;

  constructor(
    links: SimulatedLinks,
    url: string,
    caller: FunctionCaller | undefined,
    ended: () => void,
  ) {
    const { program, cluster, members } = links.ends;
    const member = memberAt(members, url);
    this.#program = program;
    this.#there = new Direction(links, member, cluster);
    this.#back = new Direction(links, member, program);
    this.#ended = ended;
    this.#there.carry(() => {
      if (!this.#open) return;
      const socket = member.openSocket(caller);
      this.#member = socket;
      for (const type of ["open", "error", "message", "close"] as const) {
        const arrived: Listener = (event) =>
          this.#back.carry(() => links.arrived(() => this.#emit(type, event)));
        socket.addEventListener(type, arrived);
      }
    });
  }

  addEventListener(type: string, listener: Listener): void {
    this.#listeners.push({ type, listener });
  }

  send(data: Bytes | string): void {
    const batch = data.slice();
    this.#there.carry(() => this.#member?.send(batch));
  }

  close(): void {
    this.#end();
    this.#there.carry(() => this.#member?.close());
  }

  reset(): void {
    this.#there.carry(() => this.#member?.cut());
    this.#program.after(0, () => this.#emit("close", { code: 1006 }));
  }

  #emit(type: string, event: Parameters<Listener>[0]): void {
    if (!this.#open) return;
    if (type === "close" || type === "error") this.#end();
    for (const each of this.#listeners) if (each.type === type) each.listener(event);
  }

  #end(): void {
    this.#open = false;
    this.#ended();
  }
}
