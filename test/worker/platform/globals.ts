/**
 * Replaces the global clock, timers, sockets and `fetch`, so that a request or an object gets those of
 * its `Invocation`. Other code keeps local workerd's.
 */
import { checkMessage } from "./invariants.ts";
import { closeQuietly, currentInvocation, currentObject, REAL } from "./invocation.ts";
import { platform, violate } from "./state.ts";

type Callback = (...values: unknown[]) => void;

class ClampedTimer {
  clear: () => void = () => undefined;
}

function replace(owner: object, name: string, value: unknown): void {
  Object.defineProperty(owner, name, { value, configurable: true, writable: true });
}

function replaceTimers(kind: "Timeout" | "Interval" | "Immediate"): void {
  const realSet = Reflect.get(globalThis, `set${kind}`) as (...values: unknown[]) => unknown;
  const realClear = Reflect.get(globalThis, `clear${kind}`) as (timer: unknown) => void;
  replace(globalThis, `set${kind}`, (callback: Callback, ...rest: unknown[]) => {
    const invocation = currentInvocation();
    if (invocation === undefined) return realSet(callback, ...rest);
    const milliseconds = kind === "Immediate" ? 0 : Number(rest.shift() ?? 0);
    const timer = new ClampedTimer();
    const set = (): void => {
      timer.clear = invocation.setTimer(milliseconds, () => {
        if (kind === "Interval") set();
        callback(...rest);
      });
    };
    set();
    return timer;
  });
  replace(globalThis, `clear${kind}`, (timer: unknown) =>
    timer instanceof ClampedTimer ? timer.clear() : realClear(timer),
  );
}

/** Makes a socket's events those of the invocation that listens, and holds its messages at the output gate. */
function replaceSockets(): void {
  const real = (name: string) => Reflect.get(WebSocket.prototype, name) as Callback;
  const listen = real("addEventListener");
  replace(
    WebSocket.prototype,
    "addEventListener",
    function (this: WebSocket, type: string, listener: Callback, options: unknown) {
      const invocation = currentInvocation();
      const object = currentObject();
      if (object !== undefined && !object.sockets.has(this)) {
        object.sockets.add(this);
        listen.call(this, "close", () => object.sockets.delete(this));
        if (object.isStill) closeQuietly(this);
      }
      const handle = (event: unknown): void => {
        invocation?.enter();
        object?.renewLimits();
        if (type === "message") object?.inputArrived();
        if (invocation === undefined) listener(event);
        else invocation.run(() => listener(event));
      };
      listen.call(this, type, handle, options);
    },
  );
  for (const name of ["send", "close"]) {
    const output = real(name);
    replace(WebSocket.prototype, name, function (this: WebSocket, ...values: unknown[]) {
      checkMessage("a WebSocket message", values, violate);
      const gate = currentObject()?.outputGate();
      if (gate === undefined) return output.apply(this, values);
      // The caller may reuse its buffer, and the socket may close meanwhile.
      const copies = structuredClone(values);
      gate.then(() => output.apply(this, copies)).catch(() => undefined);
    });
  }
}

/** Returns the URL under which the `originProxy` serves an `https://` or `wss://` URL, and others as they are. */
function throughOriginProxy(url: string): string {
  const { originProxy } = platform.rules;
  return originProxy === null ? url : url.replace(/^(http|ws)s:\/\//, `$1://${originProxy}/`);
}

export function replaceGlobals(): void {
  const realFetch = globalThis.fetch.bind(globalThis);

  replace(Date, "now", () => currentInvocation()?.now() ?? REAL.now());
  replace(performance, "now", () => currentInvocation()?.now() ?? REAL.now());
  replace(globalThis, "fetch", async (...call: Parameters<typeof fetch>) => {
    currentInvocation()?.countSubrequest();
    const request = new Request(...call);
    const response = realFetch(throughOriginProxy(request.url), request);
    return currentInvocation()?.completion(response) ?? response;
  });
  for (const kind of ["Timeout", "Interval", "Immediate"] as const) replaceTimers(kind);
  replaceSockets();
  const construct = (Real: typeof WebSocket, [url, protocols]: [string, string[]?]): WebSocket =>
    new Real(throughOriginProxy(url), protocols);
  replace(globalThis, "WebSocket", new Proxy(WebSocket, { construct }));
}
