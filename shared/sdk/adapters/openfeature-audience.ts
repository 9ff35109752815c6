/**
 * Finds out whether the app handles changed flags. Only then is a watch worth keeping a Durable Object awake.
 *
 * OpenFeature's SDK subscribes to all events of a provider, whatever the app does, and has no public list of
 * its clients. So this file reads two of its protected fields. If they are missing, any subscriber counts.
 */
import type { ProviderEvents } from "./openfeature-events.ts";

const CHANGED = "PROVIDER_CONFIGURATION_CHANGED";
/** A server's provider never emits this event, so its handlers are those that the SDK adds to every event. */
const UNUSED = "PROVIDER_CONTEXT_CHANGED";
/** All copies of the SDK share their state through this global. */
const SDK = Symbol.for("@openfeature/js-sdk/api");

type Emitter = Pick<ProviderEvents, "getHandlers">;

interface Sdk extends Emitter {
  readonly allProviders?: readonly unknown[];
  readonly _clientEvents?: ReadonlyMap<unknown, Emitter>;
}

export function hasChangeHandler(provider: { readonly events: Emitter }): boolean {
  const subscribers = provider.events.getHandlers(CHANGED).length;
  const sdk = Reflect.get(globalThis, SDK) as Sdk | undefined;
  const clients = sdk?.["_clientEvents"];
  if (!(clients instanceof Map) || !sdk?.allProviders?.includes(provider)) return subscribers > 0;
  if (subscribers > provider.events.getHandlers(UNUSED).length) return true;
  const emitters: Emitter[] = [sdk, ...clients.values()];
  return emitters.some((emitter) => emitter.getHandlers(CHANGED).length > 0);
}
