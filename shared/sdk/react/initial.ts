/** Decides when a hook shows the result that a server has rendered, in place of the store's. */
import { createContext, useContext } from "react";
import type { RangeState } from "./shared-range.ts";
import { isEqual, useDerived } from "./stable.ts";

/** A hook's `initial`. Its value is undefined if the server found none. */
export interface Initial {
  readonly value: unknown;
}

/** A server's result, and the client and range with which the hook got it. */
interface Offer {
  readonly initial: Initial | undefined;
  readonly client: object | undefined;
  /** The name includes the user. */
  readonly name: string;
}

/**
 * Whether a `StoreProvider` has gone on to another user or store. It mounts its children again, so
 * their hooks can't tell that a server's result was the previous user's.
 */
export const HasSwitched = /* @__PURE__ */ createContext(false);

export function initialIn(options: { readonly initial?: unknown }): Initial | undefined {
  return "initial" in options ? { value: options.initial } : undefined;
}

/**
 * Returns the server's result until the range has been read. It belongs to the range and the user
 * with which it came, so it is never shown for others.
 */
export function useInitial(offer: Offer, state: RangeState): Initial | undefined {
  const hasSwitched = useContext(HasSwitched);
  const isRead = state.revision > 0 || state.entries.size > 0;
  const { initial, isOver } = useDerived<Offer & { readonly isOver: boolean }>((last) => {
    if (last === undefined || !isEqual(last.initial, offer.initial))
      return { ...offer, isOver: isRead };
    const isElsewhere = last.client !== offer.client || last.name !== offer.name;
    return { ...last, isOver: last.isOver || isRead || isElsewhere };
  });
  return isOver || hasSwitched ? undefined : initial;
}
