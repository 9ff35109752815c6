/** Where the user is: the links to the views, and whether the store is local or deployed. */
import type { JSX } from "preact";
import { useState } from "preact/hooks";
import type { Monitored } from "./cluster/monitor.ts";
import { isLocalStore } from "./session/locality.ts";
import { Icon } from "./ui/icons.tsx";
import { VIEWS } from "./views.ts";
import type { ViewName } from "./views.ts";

interface NavigationProps {
  readonly names: readonly ViewName[];
  readonly current: ViewName;
}

/** A phone has one row with the first views and the current one. Its last button reveals the others. */
export function Navigation({ names, current }: NavigationProps): JSX.Element {
  const [isOpen, setOpen] = useState(false);
  return (
    <nav class={isOpen ? "views open" : "views"} aria-label="Views">
      {names.map((name) => (
        <a
          key={name}
          href={`#/${name}`}
          aria-current={name === current ? "page" : undefined}
          onClick={() => setOpen(false)}
        >
          <Icon name={name} />
          {VIEWS[name].title}
        </a>
      ))}
      <button type="button" aria-expanded={isOpen} onClick={() => setOpen(!isOpen)}>
        <Icon name={isOpen ? "close" : "more"} />
        {isOpen ? "Less" : "More"}
      </button>
    </nav>
  );
}

export function Locality({ monitored }: { readonly monitored: Monitored }): JSX.Element {
  const { cluster } = monitored;
  const urls = cluster?.members?.flatMap((each) => [...each.peerUrls, ...each.clientUrls]) ?? [];
  const isLocal = isLocalStore(location.origin, urls);
  // Until the first sample, a loopback address may still turn out to lead to deployed members.
  const localTitle = cluster === undefined ? "Store" : "Local store";
  return (
    <aside class={isLocal ? "locality" : "locality warn"} aria-label="Location">
      <strong>{isLocal ? localTitle : "Deployed store"}</strong> at {location.host}
    </aside>
  );
}
