/**
 * A simulated Cloudflare for the production Worker: the binding `PEER`, isolates of the edge, and the
 * calls between them. As on the platform, a call arrives at most once, the calls of one stub arrive in
 * order, a stub that has failed stays broken, and only copies cross it.
 */
import type { Store } from "../../../../shared/sdk/client/store/store.ts";
import { currentProcess } from "../../../../shared/sdk/testing/simulation/virtual-globals.ts";
import type { World } from "../../../../shared/sdk/testing/simulation/virtual-time.ts";
import { checkMessage, checkReasons } from "../../../worker/platform/invariants.ts";
import type { Exemptions } from "../../../worker/platform/invariants.ts";
import type { Violate } from "../../../worker/platform/rules.ts";
import type { Faults } from "./faults.ts";
import { Isolate, type Settled } from "./isolates.ts";
import type { ObjectStorage } from "./object-storage.ts";
import { SimObject, type ObjectHost } from "./sim-object.ts";
import type { SimSocket } from "./sockets.ts";
import { worker, type ObjectMethods } from "./worker-module.ts";

export const SECRET = "the secret of the simulated edge";

/** A call of an object's method. */
export interface Call {
  readonly from: Isolate;
  readonly to: SimObject;
  readonly method: string;
  readonly args: readonly unknown[];
  /** The method, with the kind of a control call or the step of a restore. */
  readonly label: string;
  /** Set if it calls a function that an earlier call has returned. */
  readonly returned?: Returned | undefined;
}

/** Such a function runs in its own instance, even if that is superseded. */
interface Returned {
  readonly owner: Isolate;
  readonly run: () => unknown;
}

/** A result with functions among its properties, on its way to the caller. */
class WithFunctions {
  readonly owner = currentProcess() as Isolate;
  readonly data: object;
  readonly functions: [string, () => unknown][];

  constructor(result: object) {
    const entries = Object.entries(result);
    this.functions = entries.filter(([, value]) => typeof value === "function");
    const data = entries.filter(([, value]) => typeof value !== "function");
    this.data = structuredClone(Object.fromEntries(data));
  }
}

function copyOf(result: unknown): unknown {
  const isPlain = Object(result).constructor === Object;
  const hasFunction =
    isPlain && Object.values(Object(result)).some((each) => typeof each === "function");
  return hasFunction ? new WithFunctions(result as object) : structuredClone(result);
}

/** What happens to a call in the network. */
export interface Fate {
  readonly request: Leg;
  readonly response: Leg;
  /** Called when the request has arrived. */
  readonly arrived?: (() => void) | undefined;
}

export interface Leg {
  readonly milliseconds: number;
  readonly isLost?: boolean;
}

interface Stub {
  readonly from: Isolate;
  readonly to: SimObject;
  lastArrival: number;
  broken: Error | undefined;
}

/** A request or a response as it crosses a stub. */
interface Message {
  readonly url: string;
  readonly init: { method?: string; status?: number; headers: [string, string][] };
  readonly body: ArrayBuffer | null;
  readonly webSocket?: SimSocket | undefined;
}

export class Platform implements ObjectHost {
  readonly world: World;
  readonly objects = new Map<string, SimObject>();
  /** The calls that have left their callers, and have neither failed nor been answered. */
  readonly inFlight = new Set<Call>();
  /** Called whenever an object's durable state may have changed. */
  onCommit: (object: SimObject) => void = () => undefined;
  /** Called when a call leaves its caller. */
  onCall: (call: Call) => void = () => undefined;
  /** The class of the instances that start from now on. */
  objectClass = worker.PeerObject;
  readonly #faults: Faults;
  readonly #storages: ObjectStorage[] = [];
  readonly #edges: (Edge | undefined)[] = [];
  #variables: Readonly<Record<string, string>> = {};
  #exemptions: Exemptions = {};

  constructor(world: World, faults: Faults) {
    this.world = world;
    this.#faults = faults;
  }

  /** Fails the run, unless it is exempt from the invariant. */
  readonly violate: Violate = (invariant, text) => {
    if (!(invariant in this.#exemptions)) this.world.fail(`${invariant}: ${text}`);
  };

  /** Lets the run break these invariants from now on. */
  exempt(exemptions: Exemptions): void {
    checkReasons(exemptions);
    this.#exemptions = exemptions;
  }

  /** Restarts everything with these variables in addition to the present ones. */
  deploy(variables: Readonly<Record<string, string>> = {}): void {
    this.#variables = { ...this.#variables, ...variables };
    this.world.note(`deploy ${JSON.stringify(this.#variables)}`);
    for (const object of this.objects.values()) object.crash();
    for (const edge of this.#edges) edge?.isolate.kill();
  }

  object(name: string): SimObject {
    const object = this.objects.get(name) ?? new SimObject(name, this);
    this.objects.set(name, object);
    return object;
  }

  /** The edge's isolate with this number. A new one, with empty caches, replaces one that was killed. */
  edge(number: number): Edge {
    const known = this.#edges[number];
    if (known?.isolate.alive === true) return known;
    const isolate = this.newIsolate(`edge${number}`);
    return (this.#edges[number] = new Edge(isolate, this.envOf(isolate)));
  }

  /** Returns a process that can call objects and hold sockets. */
  newIsolate(name: string): Isolate {
    return new Isolate(this.world, name, this.violate);
  }

  envOf(from: Isolate): object {
    // An object's name includes its jurisdiction, so one namespace serves for all.
    const PEER = {
      getByName: (name: string) => this.#stubOf(from, this.object(name)),
      jurisdiction: () => PEER,
    };
    return { ...this.#variables, QUORATE_SECRET: SECRET, PEER };
  }

  flushMilliseconds(): number {
    return this.#faults.flushMilliseconds();
  }

  committed(object: SimObject): void {
    this.onCommit(object);
    this.#faults.committed(object);
  }

  own(storage: ObjectStorage): ObjectStorage {
    this.#storages.push(storage);
    return storage;
  }

  close(): void {
    for (const storage of this.#storages) storage.close();
  }

  #stubOf(from: Isolate, to: SimObject): object {
    const stub: Stub = { from, to, lastArrival: 0, broken: undefined };
    const methodOf = (name: string) =>
      name === "fetch"
        ? (input: string | Request, init?: RequestInit) => this.#fetch(stub, input, init)
        : (...args: unknown[]) => this.#call(stub, name, structuredClone(args));
    const isMethod = (name: string | symbol) => typeof name === "string" && name !== "then";
    return new Proxy(
      {},
      { get: (_, name) => (isMethod(name) ? methodOf(String(name)) : undefined) },
    );
  }

  async #fetch(stub: Stub, input: string | Request, init: RequestInit = {}): Promise<Response> {
    const { signal, ...rest } = init;
    const request = await messageOf(new Request(input, rest));
    signal?.throwIfAborted();
    const response = await new Promise<Message>((resolve, reject) => {
      signal?.addEventListener("abort", () => reject(signal.reason as Error));
      (this.#call(stub, "fetch", [request]) as Promise<Message>).then((message) => {
        if (signal?.aborted === true) message.webSocket?.cut();
        resolve(message);
      }, reject);
    });
    const { webSocket } = response;
    webSocket?.attach(this.world, stub.from);
    return new Response(response.body, { ...response.init, ...(webSocket && { webSocket }) });
  }

  /** Turns the functions of a result into calls of the instance that has returned them. */
  #withStubs(stub: Stub, result: unknown): unknown {
    if (!(result instanceof WithFunctions)) return result;
    const stubs = result.functions.map(([name, run]) => [
      name,
      () => this.#call(stub, name, [], { owner: result.owner, run }),
    ]);
    return { ...result.data, ...Object.fromEntries(stubs) };
  }

  #call(
    stub: Stub,
    method: string,
    args: readonly unknown[],
    returned?: Returned,
  ): Promise<unknown> {
    const { from, to, broken } = stub;
    if (broken !== undefined) return Promise.reject(broken);
    const call = { from, to, method, args, label: labelOf(method, args[0]), returned };
    return new Promise((resolve, reject) => {
      const settle = (settled: Settled): void => {
        if ("value" in settled) return resolve(this.#withStubs(stub, settled.value));
        if ("retryable" in settled.error) stub.broken = settled.error;
        reject(settled.error);
      };
      from.output(() => this.#send(stub, call, (settled) => from.enter(() => settle(settled))));
    });
  }

  #send(stub: Stub, call: Call, settle: (settled: Settled) => void): void {
    const { world } = this;
    const { from, to, method, label } = call;
    const lost = {
      error: Object.assign(new Error("Network connection lost."), { retryable: true }),
    };
    if (method !== "fetch") checkMessage(`a call of ${method}`, call.args, this.violate);
    this.inFlight.add(call);
    this.onCall(call);
    const { request, response, arrived } = this.#faults.fateOf(call);
    const reply = (settled: Settled): void => {
      if (method !== "fetch" && "value" in settled) {
        const { value } = settled;
        const data = value instanceof WithFunctions ? value.data : value;
        checkMessage(`the result of ${method}`, data, this.violate);
      }
      world.schedule(response.milliseconds, () => {
        const outcome = response.isLost === true ? lost : settled;
        if ("error" in outcome) world.note(`${from.name} < ${to.name} ${label}: ${outcome.error}`);
        this.inFlight.delete(call);
        // A socket that its caller never gets is broken.
        if (method === "fetch" && "value" in settled && (outcome === lost || !from.alive)) {
          (settled.value as Message).webSocket?.cut();
        }
        settle(outcome);
      });
    };
    stub.lastArrival = Math.max(stub.lastArrival, world.now + request.milliseconds);
    world.schedule(stub.lastArrival - world.now, () => {
      if (request.isLost === true || to.isDown) return reply(lost);
      world.note(`${from.name} > ${to.name} ${label}`);
      const { owner, run } = call.returned ?? {};
      if (owner === undefined) to.serve((methods) => invoke(methods, call), reply);
      else if (owner.alive)
        owner.serve(() => invoke({ [call.method]: run } as ObjectMethods, call), reply);
      else reply(lost);
      arrived?.();
    });
  }
}

/** One isolate of the edge, as its users call it. A call fails if the isolate is killed meanwhile. */
export class Edge {
  readonly isolate: Isolate;
  readonly #env: object;

  constructor(isolate: Isolate, env: object) {
    this.isolate = isolate;
    this.#env = env;
  }

  /** Sends an HTTP request with the edge's secret. */
  fetch(method: string, path: string, body?: string | Uint8Array): Promise<Response> {
    const headers = { authorization: `Bearer ${SECRET}`, "content-type": "application/json" };
    const init = { method, headers, ...(body !== undefined && { body }) };
    return this.serve(new Request(`http://localhost${path}`, init));
  }

  serve(request: Request): Promise<Response> {
    return this.#run(() => worker.default.fetch(request, this.#env));
  }

  /** Runs Worker code that uses `openStore`, for the named store or the default one. */
  withStore<Result>(
    store: string | undefined,
    use: (store: Store<string>) => Promise<Result>,
  ): Promise<Result> {
    return this.#run(() => use(worker.openStore(this.#env, store === undefined ? {} : { store })));
  }

  /** Calls a method of the object with this name. */
  callObject<Result>(name: string, method: string, ...args: unknown[]): Promise<Result> {
    const { PEER } = this.#env as { PEER: { getByName(name: string): ObjectMethods } };
    return this.#run(() => PEER.getByName(name)[method]?.(...args) as Promise<Result>);
  }

  #run<Result>(work: () => Promise<Result>): Promise<Result> {
    return new Promise((resolve, reject) => {
      this.isolate.serve(work, (settled) =>
        "value" in settled ? resolve(settled.value as Result) : reject(settled.error),
      );
    });
  }
}

/** Runs a call inside its object. Only the text of an error crosses a stub. */
async function invoke(methods: ObjectMethods, { method, args }: Call): Promise<unknown> {
  try {
    if (methods[method] === undefined) throw new TypeError(`the object has no method "${method}"`);
    if (method !== "fetch") return copyOf(await methods[method](...args));
    const { url, init, body } = args[0] as Message;
    return await messageOf(
      (await methods[method](new Request(url, { ...init, body }))) as Response,
    );
  } catch (error) {
    throw Object.assign(new Error((error as Error).message), { remote: true });
  }
}

async function messageOf(sent: Request | Response): Promise<Message> {
  const head = sent instanceof Request ? { method: sent.method } : { status: sent.status };
  const { webSocket } = sent as Pick<Message, "webSocket">;
  const body = sent.body === null ? null : await sent.arrayBuffer();
  return { url: sent.url, init: { ...head, headers: [...sent.headers] }, body, webSocket };
}

function labelOf(method: string, argument: unknown): string {
  const { kind, url } = Object(argument) as { readonly kind?: string; readonly url?: string };
  const step = url && /(?:step=|"kind":")(\w+)|(\w+)$/.exec(decodeURIComponent(url));
  return [method, kind ?? step?.[1] ?? step?.[2] ?? []].flat().join(" ");
}
