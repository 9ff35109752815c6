/**
 * The Worker's bindings on the strict platform. Stubs of objects count, delay and fail their calls,
 * and pass each call's depth along. R2 buckets are metered.
 */
import { checkMessage } from "./invariants.ts";
import {
  currentInvocation,
  currentObject,
  Invocation,
  ObjectInstance,
  realPause,
} from "./invocation.ts";
import type { Depth, Fault } from "./rules.ts";
import { configure, exceeds, matches, noteEnforced, notePeak, platform, violate } from "./state.ts";

type Method = (...values: unknown[]) => unknown;

/** Carries the depth of a `fetch`. An RPC has a last argument with this property. */
const DEPTH = "x-strict-depth";
const R2_CLASSES = {
  put: "r2ClassA",
  list: "r2ClassA",
  get: "r2ClassB",
  head: "r2ClassB",
} as const;

const strictEnvs = new WeakMap<object, object>();
const faultHits = new WeakMap<Fault, number>();
/** Calls in flight, by the id of the object that is called. */
const inFlight = new Map<string, number>();

/** Returns the same result for the same `env`, because the edge keeps its caches by that. */
export function strictEnv<Env extends object>(env: Env): Env {
  configure(env);
  const entries = (): [string, unknown][] =>
    Object.entries(env).map(([name, binding]) => [name, strictBinding(binding)]);
  const strict = strictEnvs.get(env) ?? Object.fromEntries(entries());
  strictEnvs.set(env, strict);
  return strict as Env;
}

function strictBinding(binding: unknown): unknown {
  const kind = Object.prototype.toString.call(binding);
  if (kind.endsWith("DurableObjectNamespace]")) return strictNamespace(binding as object);
  return kind === "[object R2Bucket]" ? meteredBucket(binding as object) : binding;
}

/** A proxy whose method calls go through `intercept`. */
function intercepted(
  target: object,
  intercept: (name: string, values: unknown[], real: Method) => unknown,
): object {
  return new Proxy(target, {
    get(_, name): unknown {
      const value: unknown = Reflect.get(target, name);
      if (typeof value !== "function" || typeof name !== "string") return value;
      const real: Method = (...values): unknown => Reflect.apply(value, target, values);
      return (...values: unknown[]) => intercept(name, values, real);
    },
  });
}

function meteredBucket(bucket: object): object {
  return intercepted(bucket, (name, values, real) => {
    if (name in R2_CLASSES) platform.report.bill[R2_CLASSES[name as keyof typeof R2_CLASSES]] += 1;
    const result = real(...values);
    return currentInvocation()?.completion(Promise.resolve(result)) ?? result;
  });
}

function strictNamespace(namespace: object): object {
  return intercepted(namespace, (name, values, real) => {
    const result = real(...values);
    if (name === "jurisdiction") return strictNamespace(result as object);
    return name === "get" || name === "getByName"
      ? strictStub(result as DurableObjectStub)
      : result;
  });
}

function strictStub(stub: DurableObjectStub): object {
  const id = stub.id.toString();
  const name = stub.name ?? id;
  const byStub = (currentInvocation()?.depth.byStub ?? 1) + 1;
  let broken: Error | undefined;

  async function call(method: string, values: unknown[], real: Method): Promise<unknown> {
    const caller = currentInvocation() ?? new Invocation();
    const { attempts } = platform.report;
    attempts[`${name} ${method}`] = (attempts[`${name} ${method}`] ?? 0) + 1;
    if (broken !== undefined) throw broken;
    const depth = { byStub, byEvent: caller.depth.byEvent + 1 };
    checkLimits(caller, depth);
    checkMessage(`a call of ${method}`, values, violate);
    const latency = caller instanceof ObjectInstance ? platform.rules.latencyMilliseconds : 0;
    const fault = faultOf(name, method);
    // A call that needn't wait leaves at once, as it does without the wrapper.
    for (const wait of [() => caller.outputGate(), () => caller.connect()]) {
      const waiting = wait();
      if (waiting !== undefined) await waiting;
    }
    const queued = (inFlight.get(id) ?? 0) + 1;
    inFlight.set(id, queued);
    try {
      if (latency > 0) await realPause(latency);
      // A request that only waits for a promise would be cancelled as hung.
      if (fault === "hang") await realPause(2 ** 31 - 1);
      const failure = exceeds("queuedCallsMax", queued) ? "overloaded" : fault;
      if (failure === undefined || failure === "lostResponse") {
        const result = await real(...withDepth(method, values, depth));
        if (latency > 0) await realPause(latency);
        if (failure === undefined) return result;
      }
      broken = failure === "overloaded" ? overloaded() : disconnected();
      throw broken;
    } finally {
      inFlight.set(id, (inFlight.get(id) ?? 1) - 1);
      caller.disconnect();
      caller.enter();
    }
  }

  async function askBeacon(method: string, values: unknown[], real: Method): Promise<unknown> {
    const invariants = currentObject()?.invariants;
    invariants?.beaconAsked();
    const response = (await call(method, values, real)) as Response;
    invariants?.beaconResponded(Number(response.headers.get("x-quorate-time")));
    return response;
  }

  return intercepted(stub, name.startsWith("beacon:clock:") ? askBeacon : call);
}

function checkLimits(caller: Invocation, depth: Depth): void {
  notePeak("depthByStub", depth.byStub);
  notePeak("depthByEvent", depth.byEvent);
  caller.countSubrequest();
  if (exceeds("depthMax", Math.max(depth.byStub, depth.byEvent))) {
    throw new Error("Subrequest depth limit exceeded.");
  }
  if (exceeds("dailyCallsMax", platform.report.bill.calls + 1)) {
    throw new Error("Exceeded allowed volume of requests in Durable Objects free tier.");
  }
}

function faultOf(name: string, method: string): Fault["kind"] | undefined {
  const fault = platform.rules.faults.find(
    (each) =>
      matches(each.objects, name) &&
      matches(each.methods, method) &&
      (faultHits.get(each) ?? 0) < (each.count ?? Infinity),
  );
  if (fault === undefined) return undefined;
  faultHits.set(fault, (faultHits.get(fault) ?? 0) + 1);
  noteEnforced("faults");
  return fault.kind;
}

function overloaded(): Error {
  const error = new Error("Durable Object is overloaded. Too many requests queued.");
  return Object.assign(error, { overloaded: true });
}

function disconnected(): Error {
  return Object.assign(new Error("Network connection lost."), { retryable: true });
}

function withDepth(method: string, values: unknown[], depth: Depth): unknown[] {
  if (method !== "fetch") return [...values, { [DEPTH]: depth }];
  const request = new Request(...(values as ConstructorParameters<typeof Request>));
  request.headers.set(DEPTH, JSON.stringify(depth));
  return [request];
}

/** Takes the depth out of a call's arguments. Undefined if the caller had no strict stub. */
export function takeDepth(values: unknown[]): Depth | undefined {
  const [first] = values;
  if (first instanceof Request) {
    return (JSON.parse(first.headers.get(DEPTH) ?? "null") as Depth | null) ?? undefined;
  }
  const last = values.at(-1);
  if (typeof last !== "object" || last === null || !(DEPTH in last)) return undefined;
  values.pop();
  return last[DEPTH] as Depth;
}
