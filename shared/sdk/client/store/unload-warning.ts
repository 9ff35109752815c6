/** Makes a web page ask its user before it closes with calls that the store has not acknowledged. */
import type { Connection } from "../../../transport/connection.ts";

type Listen = (type: "beforeunload", listener: (event: { preventDefault(): void }) => void) => void;

/** The listener exists only while calls are pending, because it keeps a page out of Firefox's bfcache. */
export function warnBeforeUnload(connection: Connection): void {
  const page = globalThis as { addEventListener?: Listen; removeEventListener?: Listen };
  const warn: Parameters<Listen>[1] = (event) => event.preventDefault();
  connection.pendingListeners.add(() => {
    if (connection.pendingCalls > 0) page.addEventListener?.("beforeunload", warn);
    else page.removeEventListener?.("beforeunload", warn);
  });
}
