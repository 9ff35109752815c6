/**
 * One simulated Durable Object: its storage, its alarm, and the instance that runs the production
 * `PeerObject`. The next event after a crash starts a new instance.
 */
import { EPOCH_MILLISECONDS } from "../../../../shared/sdk/testing/simulation/sim-process.ts";
import type { World } from "../../../../shared/sdk/testing/simulation/virtual-time.ts";
import { LINK_PING, LINK_PONG } from "../../../../shared/wire/link.ts";
import type { Violate } from "../../../worker/platform/rules.ts";
import { Instance, type Isolate, type Settled } from "./isolates.ts";
import { ObjectStorage } from "./object-storage.ts";
import type { SimSocket } from "./sockets.ts";
import type { ObjectClass, ObjectMethods } from "./worker-module.ts";

/** The platform repeats an alarm whose handler did not finish after this time. */
const ALARM_RETRY_MILLISECONDS = 2000;

export interface ObjectHost {
  readonly world: World;
  readonly objectClass: ObjectClass;
  readonly violate: Violate;
  envOf(isolate: Isolate): object;
  flushMilliseconds(): number;
  committed(object: SimObject): void;
  /** Takes a storage that must be closed at the end of the run. */
  own(storage: ObjectStorage): ObjectStorage;
}

interface Running {
  readonly instance: Instance;
  readonly storage: ObjectStorage;
  /** Constructs the object at its first call. */
  methods(): ObjectMethods;
}

export class SimObject {
  readonly name: string;
  storage: ObjectStorage;
  /** Until this time of the world no event reaches the object. */
  downUntil = 0;
  readonly #host: ObjectHost;
  #running: Running | undefined;
  /** The instance in which the alarm's handler runs. */
  #alarmed: Instance | undefined;
  #alarm: { readonly at: number | null; readonly cancel?: () => void } = { at: null };

  constructor(name: string, host: ObjectHost) {
    this.name = name;
    this.#host = host;
    this.storage = host.own(new ObjectStorage());
  }

  get instance(): Instance | undefined {
    return this.#running?.instance;
  }

  get isDown(): boolean {
    return this.#host.world.now < this.downUntil;
  }

  /** Delivers an event. `work` runs inside the current instance. */
  serve(work: (methods: ObjectMethods) => unknown, reply: (settled: Settled) => void): void {
    const running = this.#start();
    const { instance } = running;
    instance.serveCall(() => {
      instance.inputArrived();
      return work(running.methods());
    }, reply);
  }

  /** Discards the memory, and the writes that are not durable. */
  crash(): void {
    this.instance?.kill();
  }

  loseStorage(): void {
    this.crash();
    this.storage = this.#host.own(new ObjectStorage());
    this.#committed();
  }

  #start(): Running {
    if (this.#running !== undefined) return this.#running;
    const { storage, name } = this;
    const host = this.#host;
    storage.rollBack();
    const instance: Instance = new Instance(host.world, name, storage, {
      violate: host.violate,
      flushMilliseconds: () => host.flushMilliseconds(),
      committed: () => this.#committed(),
      superseded: () => {
        this.storage = host.own(storage.copy());
        this.#vacate(instance);
        this.#committed();
      },
      died: () => this.#vacate(instance),
    });
    const context = {
      id: { name },
      storage: storage.open(instance),
      getWebSockets: () => instance.openSockets.filter(({ canHibernate }) => canHibernate),
      setWebSocketAutoResponse: () => undefined,
      acceptWebSocket: (socket: SimSocket) => {
        socket.canHibernate = true;
        socket.attach(host.world, instance);
        socket.addEventListener("close", () => construct()["webSocketClose"]?.(socket));
        socket.addEventListener("message", ({ data }) => {
          if (data === LINK_PING) socket.send(LINK_PONG);
          else construct()["webSocketMessage"]?.(socket, data);
        });
      },
      waitUntil: () => undefined,
      abort: (reason: string) => {
        host.world.note(`${name} aborts: ${reason}`);
        instance.kill(reason);
      },
    };
    let methods: ObjectMethods | undefined;
    const construct = () => (methods ??= new host.objectClass(context, host.envOf(instance)));
    this.#running = { instance, storage, methods: construct };
    return this.#running;
  }

  #vacate(instance: Instance): void {
    if (this.instance === instance) this.#running = undefined;
    if (this.#alarmed === instance) this.#alarmEnded();
  }

  #committed(): void {
    if (this.storage.durableAlarm !== this.#alarm.at) this.#arm(0);
    this.#host.committed(this);
  }

  #alarmEnded(delay = ALARM_RETRY_MILLISECONDS): void {
    this.#alarmed = undefined;
    this.#arm(delay);
  }

  #arm(delayMin: number): void {
    const { world } = this.#host;
    const at = this.storage.durableAlarm;
    this.#alarm.cancel?.();
    this.#alarm = { at };
    if (at === null || this.#alarmed !== undefined) return;
    const delay = Math.max(delayMin, at - EPOCH_MILLISECONDS - world.now);
    this.#alarm = { at, cancel: world.schedule(delay + 1, () => this.#fire()) };
  }

  #fire(): void {
    if (this.isDown) return this.#arm(Math.min(this.downUntil - this.#host.world.now, 3_600_000));
    const running = this.#start();
    const { instance, storage } = running;
    // A pending write may have moved the alarm.
    if (storage.isDirty) return this.#arm(0);
    this.#host.world.note(`${this.name} alarm`);
    this.#alarmed = instance;
    const handle = async (): Promise<void> => {
      storage.beginAlarm();
      await running.methods()["alarm"]?.();
      storage.endAlarm(instance);
    };
    instance.serveCall(handle, (settled) => {
      if (this.#alarmed === instance) this.#alarmEnded("value" in settled ? 0 : undefined);
    });
  }
}
