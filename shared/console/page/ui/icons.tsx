/** The console's icons: strokes on a grid of 20 by 20, in the text's color. */
import type { JSX } from "preact";

const PATHS = {
  overview: "M2.5 10.5h3.5l2.2-6 3.6 11 2.2-5h3.5",
  keys: "M10 13.5a3.5 3.5 0 1 1-7 0 3.5 3.5 0 0 1 7 0M9 11l7.5-7.5M14 6l2.5 2.5",
  collections: "M3 4h14v12H3zM3 8h14M3 12h14M8 8v8",
  activity: "M3.5 5h13M3.5 10h8.5M3.5 15h4",
  functions: "M14.5 3.5c-2.5-.5-3.6.5-4 3l-1 7c-.4 2.5-1.5 3.5-4 3M7 8.5h6.5",
  changes: "M17 10a7 7 0 1 1-14 0 7 7 0 0 1 14 0M10 6v4l2.8 1.8",
  queues: "M3 5h14M3 10h14M3 15h6M13 15h4m-1.8-2 2 2-2 2",
  locks:
    "M5.5 9h9a1 1 0 0 1 1 1v6a1 1 0 0 1-1 1h-9a1 1 0 0 1-1-1v-6a1 1 0 0 1 1-1M7 9V6a3 3 0 0 1 6 0v3",
  quotas: "M4.2 15.5a7.5 7.5 0 1 1 11.6 0zM10 11.5 13 7.5",
  cluster: "M3 3.5h14v5H3zM3 11.5h14v5H3zM6 6h.1M6 14h.1",
  stores: "M4 5c0-3 12-3 12 0s-12 3-12 0v10c0 3 12 3 12 0V5M4 10c0 3 12 3 12 0",
  folder: "M2.5 5.5a1 1 0 0 1 1-1h4l2 2h7a1 1 0 0 1 1 1v7a1 1 0 0 1-1 1h-13a1 1 0 0 1-1-1z",
  more: "M4.5 10h.1M10 10h.1M15.5 10h.1",
  fork: "M6 3.5v13M6 13c0-4 8-2 8-6.5v-3M4 5.5l2-2 2 2m4 0 2-2 2 2",
  export: "M10 3v9.5M6.5 9l3.5 3.5L13.5 9M4 14v2.5h12V14",
  delete: "M3.5 5.5h13M8 5.5v-2h4v2M5 5.5l.7 11h8.6l.7-11M8.5 9v4m3-4v4",
  next: "m8 5.5 4.5 4.5L8 14.5",
  choose: "m7 8 3-3 3 3M7 12l3 3 3-3",
  back: "M12 5.5 7.5 10l4.5 4.5",
  close: "m5.5 5.5 9 9m0-9-9 9",
  plus: "M10 4.5v11M4.5 10h11",
  refresh: "M16 10a6 6 0 1 1-2-4.5l2 1.8M16 3.5v3.8h-3.8",
  search: "M14 9A5 5 0 1 1 4 9a5 5 0 0 1 10 0m-1.4 3.6 4 4",
  good: "m5 10.5 3.5 3.5L15 6.5",
  warn: "M10 5v6.5M10 15h.01",
  bad: "m6 6 8 8m0-8-8 8",
  system: "M3 4h14v9.5H3zM7 16.5h6M10 13.5v3",
  light:
    "M13 10a3 3 0 1 1-6 0 3 3 0 0 1 6 0M10 2.5V4m0 12v1.5M2.5 10H4m12 0h1.5M4.7 4.7l1 1m8.6 8.6 1 1m0-10.6-1 1m-8.6 8.6-1 1",
  dark: "M16.5 12A7 7 0 1 1 8 3.5a6.2 6.2 0 0 0 8.5 8.5",
  keyboard: "M2.5 5h15v10h-15zM6 8.5h.1m3.9 0h.1m3.9 0h.1M7 12h6",
  leave: "M8 3.5H4v13h4M8.5 10H17m-3-3 3 3-3 3",
} as const;

export type IconName = keyof typeof PATHS;

/** An icon is decoration: a text or a label beside it carries the meaning. */
export function Icon({ name }: { readonly name: IconName }): JSX.Element {
  return (
    <svg class={`icon icon-${name}`} viewBox="0 0 20 20" aria-hidden="true">
      <path d={PATHS[name]} />
    </svg>
  );
}

/** The mark shows a quorum: two members of three. */
export function Brand(): JSX.Element {
  return (
    <h1 class="brand">
      <svg viewBox="0 0 32 32" aria-hidden="true">
        <rect width="32" height="32" rx="8" fill="#4f52d9" />
        <circle cx="16" cy="10.5" r="4" fill="#fff" />
        <circle cx="10" cy="21" r="4" fill="#fff" />
        <circle cx="22" cy="21" r="3.1" fill="none" stroke="#fff" stroke-width="1.8" />
      </svg>
      <span>Quorate</span>
    </h1>
  );
}
