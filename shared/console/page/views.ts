/** The list of views, and the route in the URL fragment that selects one. */
import { useEffect, useState } from "preact/hooks";
import { fromAddress } from "./key-name.ts";
import type { KeyName } from "./key-name.ts";

/** Each view's title, and the letter that leads there after `g`. Its name is also its icon's. */
export const VIEWS = {
  overview: { title: "Overview", letter: "o" },
  keys: { title: "Keys", letter: "k" },
  collections: { title: "Collections", letter: "t" },
  functions: { title: "Functions", letter: "f" },
  changes: { title: "Changes", letter: "c" },
  queues: { title: "Queues", letter: "j" },
  locks: { title: "Locks", letter: "l" },
  quotas: { title: "Quotas", letter: "q" },
  activity: { title: "Activity", letter: "a" },
  cluster: { title: "Cluster", letter: "m" },
  stores: { title: "Stores", letter: "s" },
} as const;

export type ViewName = keyof typeof VIEWS;
export const VIEW_NAMES = Object.keys(VIEWS) as readonly ViewName[];

export interface Route {
  readonly view: ViewName;
  /** The key, queue, collection or function, as in `#/keys/config/color`. */
  readonly selected: KeyName | undefined;
}

export function useRoute(): Route {
  const [hash, setHash] = useState(location.hash);
  useEffect(() => {
    const follow = (): void => setHash(location.hash);
    window.addEventListener("hashchange", follow);
    // An effect runs after the first frame, and the URL may have changed by then.
    follow();
    return () => window.removeEventListener("hashchange", follow);
  }, []);
  const [, name, rest = ""] = /^#\/(\w+)\/?(.*)$/s.exec(hash) ?? [];
  const view = VIEW_NAMES.find((each) => each === name) ?? "overview";
  return { view, selected: rest === "" ? undefined : fromAddress(rest) };
}
