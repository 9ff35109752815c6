/**
 * Makes the live views of an ordered client change together. Each view has a watch of its own, so it
 * stages its states here, and the group shows the newest revision that all of them know.
 *
 *   revision     7  8  9  10 11
 *   view A       a1 a1 a2 a2 a3     B read again at 10, and doesn't know its state at 9.
 *   view B       b1 b1 ?  b2        The group shows a2 and b2, and a3 once B has reached 11.
 *
 * A view without events learns of a revision from a progress notification. A link sends those with
 * any other response (`WatchCreate.eagerProgress`). If none comes, the group has the view ask.
 */
import { deferred } from "../../../base/deferred.ts";
import * as LIMITS from "../../../base/link-limits.ts";
import { runtimeTimer } from "../../../base/time/timers.ts";
import type { ClientCore } from "../store/core.ts";
import type { Store } from "../store/store.ts";
import { OrderedCaller } from "../../../transport/ordered-caller.ts";

/** A view's handle on its group. */
export interface ViewMember {
  /** False if the view is on its own, so that `stage` shows a state at once. */
  readonly isGrouped: boolean;
  /**
   * Adds the state that the view has at `revision`. The revisions since the last `reached` count as
   * unknown. Each `show` is called, in order. It must call listeners in a microtask, when the other
   * views have changed too.
   */
  stage(revision: number, show: () => void): void;
  /** Reports that the last staged state still holds at `revision`. */
  reached(revision: number): void;
  /** Drops the states that were not shown. Later calls have no effect. */
  leave(): void;
}

/** The wait for a notification that may be on its way, before a view asks for one. */
const GRACE_MILLISECONDS = 20;
/** A member ignores the request of a watch that is catching up, so the view asks again. */
const ASK_AGAIN_MILLISECONDS = 500;
/** How long a view that lags may hold up the others, or a write: its read may meet an election, and back off. */
const HOLD_MILLISECONDS_MAX = 5000;
/** The longest pause between two requests to a view that hangs, while nothing changes. */
const REJOIN_MILLISECONDS_MAX = 600_000;

export const ALONE: ViewMember = {
  isGrouped: false,
  stage: (_revision, show) => show(),
  reached: () => undefined,
  leave: () => undefined,
};

/** Adds a view to its client's group. `catchUp` asks it to report that it has reached a revision. */
export function joinViews(
  { scope }: Pick<Store<unknown>, "scope">,
  catchUp: (revision: number) => void,
): ViewMember {
  const { client, core } = scope;
  if (!(client instanceof OrderedCaller)) return ALONE;
  client.views ??= new ViewGroup(core);
  // oxlint-disable-next-line typescript/no-unsafe-class-instance-assignment -- only the line above sets it
  return (client.views as ViewGroup).join(catchUp);
}

/** What a view has at the revisions [from, through]. */
interface State {
  readonly from: number;
  through: number;
  /** Undefined once it is shown. */
  show: (() => void) | undefined;
}

interface View {
  /** The states in order, of which only the first may be shown. Empty while the view loads. */
  readonly states: State[];
  /** The revision that the page has shown while it had this view, perhaps with views that have left since. */
  floor: number;
  readonly catchUp: (revision: number) => void;
}

class ViewGroup {
  readonly #core: ClientCore;
  readonly #views = new Set<View>();
  /** The writes that wait to be shown. */
  readonly #writes = new Set<{ readonly revision: number; readonly resolve: () => void }>();
  /** A view has lagged for too long. Each shows its newest state, until those agree again. */
  #isApart = false;
  #isScheduled = false;
  /** A change was just shown, and the next ones are coalesced. */
  #isResting = false;
  /** Defined while a state or a write waits for a view. */
  #cancelChase: (() => void) | undefined;
  /** Defined while the views are apart: the next request to those that lag. */
  #rejoin: { readonly delay: number; readonly cancel: () => void } | undefined;

  constructor(core: ClientCore) {
    this.#core = core;
  }

  join(catchUp: View["catchUp"]): ViewMember {
    const view: View = { states: [], floor: 0, catchUp };
    this.#views.add(view);
    return {
      isGrouped: true,
      stage: (revision, show) => {
        view.states.push({ from: revision, through: revision, show });
        this.#schedule();
      },
      reached: (revision) => {
        const last = view.states.at(-1);
        if (last === undefined || last.through >= revision) return;
        last.through = revision;
        this.#schedule();
      },
      leave: () => {
        this.#views.delete(view);
        this.#schedule();
      },
    };
  }

  /**
   * Resolves once every view shows `revision` or a later one, or the group has given up on it. The
   * write has succeeded, so at the client's timeout it resolves all the same.
   */
  async whenShown(revision: number): Promise<void> {
    if (this.#views.size === 0 || !this.#hasProgress) return;
    const { promise, resolve } = deferred();
    const write = { revision, resolve };
    const cancel = runtimeTimer(this.#core.caller.timeoutMilliseconds ?? Infinity, resolve);
    this.#writes.add(write);
    this.#schedule();
    await promise;
    cancel();
    this.#writes.delete(write);
    this.#schedule();
  }

  /** A watch over server-sent events can't ask for its progress. */
  get #hasProgress(): boolean {
    return this.#core.dialer?.fallback?.isOn !== true;
  }

  #schedule(): void {
    if (this.#isScheduled || (this.#isResting && this.#writes.size === 0)) return;
    this.#isScheduled = true;
    queueMicrotask(() => {
      this.#isScheduled = false;
      this.#advance();
    });
  }

  #advance(): void {
    const loaded = [...this.#views].filter(({ states }) => states.length > 0);
    const isTogether = this.#hasProgress && !this.#isApart;
    const revision = isTogether ? commonRevision(loaded) : Infinity;
    const shows = revision === undefined ? [] : loaded.flatMap((view) => takeShows(view, revision));
    for (const show of shows) show();
    if (shows.length > 0) {
      for (const view of this.#views) view.floor = isTogether ? (revision as number) : 0;
      this.#rest();
    }
    this.#isApart &&= commonRevision(loaded) === undefined;
    this.#planRejoin();

    let shown = Infinity;
    for (const view of this.#views) shown = Math.min(shown, shownRevision(view));
    for (const write of this.#writes) if (write.revision <= shown) write.resolve();

    const isWaiting = this.#awaitedRevision() > shown;
    if (!isWaiting || (isTogether && shows.length > 0)) {
      this.#cancelChase?.();
      this.#cancelChase = undefined;
    }
    if (isWaiting && this.#cancelChase === undefined) this.#chase(GRACE_MILLISECONDS, 0);
  }

  #rest(): void {
    if (this.#isResting) return;
    this.#isResting = true;
    runtimeTimer(LIMITS.liveRestMilliseconds, () => {
      this.#isResting = false;
      this.#schedule();
    });
  }

  /** Returns the newest revision of a write or a state that is not shown yet; 0 if there is none. */
  #awaitedRevision(): number {
    let awaited = 0;
    for (const { revision } of this.#writes) awaited = Math.max(awaited, revision);
    const isHolding = [...this.#views].some(({ states }) => states.at(-1)?.show);
    return isHolding ? Math.max(awaited, this.#newestRevision()) : awaited;
  }

  #newestRevision(): number {
    let newest = 0;
    // A new view may have read an older revision than the others show.
    for (const { states, floor } of this.#views) {
      newest = Math.max(newest, floor, states.at(-1)?.from ?? 0);
    }
    return newest;
  }

  #askToReach(revision: number): void {
    for (const { states, catchUp } of this.#views) {
      if ((states.at(-1)?.through ?? Infinity) < revision) catchUp(revision);
    }
  }

  /**
   * Views that are apart agree again only if the one that lags is asked. On an idle page the delay
   * doubles, so that its store can sleep. A change ends that backoff, but postpones no request.
   */
  #planRejoin(): void {
    if (this.#isApart && (this.#rejoin?.delay ?? Infinity) <= ASK_AGAIN_MILLISECONDS) return;
    this.#rejoin?.cancel();
    this.#rejoin = undefined;
    if (this.#isApart) this.#rejoinAfter(GRACE_MILLISECONDS);
  }

  #rejoinAfter(delay: number): void {
    const next = Math.min(Math.max(ASK_AGAIN_MILLISECONDS, 2 * delay), REJOIN_MILLISECONDS_MAX);
    const cancel = runtimeTimer(delay, () => {
      this.#rejoinAfter(next);
      this.#askToReach(this.#newestRevision());
    });
    this.#rejoin = { delay, cancel };
  }

  /** Has the views that lag catch up, after a delay. `held` is how long they have lagged so far. */
  #chase(delay: number, held: number): void {
    this.#cancelChase = runtimeTimer(delay, () => {
      this.#askToReach(this.#awaitedRevision());
      // An outage stops all views, so its time doesn't count.
      const total = this.#core.endpoints.state === "connected" ? held + delay : held;
      if (total < HOLD_MILLISECONDS_MAX) this.#chase(ASK_AGAIN_MILLISECONDS, total);
      else this.#giveUp();
    });
  }

  #giveUp(): void {
    this.#cancelChase = undefined;
    this.#isApart = true;
    this.#advance();
    for (const write of this.#writes) write.resolve();
  }
}

/** Returns the newest revision at which every view has a state, unless the page would go back to it. */
function commonRevision(views: readonly View[]): number | undefined {
  // Each round lowers the candidate to the end of some state.
  for (let candidate = Infinity; ;) {
    let lowest = candidate;
    for (const { states, floor } of views) {
      const state = states.findLast(({ from }) => from <= candidate);
      if (state === undefined || candidate < floor) return undefined;
      lowest = Math.min(lowest, state.through);
    }
    if (lowest === candidate) return candidate;
    candidate = lowest;
  }
}

/** Makes the state at `revision` the view's first, and returns the calls that show it. */
function takeShows({ states }: View, revision: number): (() => void)[] {
  const position = states.findLastIndex(({ from }) => from <= revision);
  const shows = states.slice(0, position + 1).flatMap(({ show }) => show ?? []);
  states.splice(0, position);
  (states[0] as State).show = undefined;
  return shows;
}

/** Returns the last revision at which the shown state is known to hold; 0 if none is shown. */
function shownRevision({ states: [first] }: View): number {
  return first === undefined || first.show ? 0 : first.through;
}
