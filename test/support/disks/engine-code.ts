/** The SQLite backend with its store, as one entry that tests also bundle from the last release's sources. */
export { createStore } from "../../../shared/mvcc/mvcc-store.ts";
export { storedChanges, storedSizes } from "../../../shared/mvcc/stored-changes.ts";
export { SqlBackend } from "../../../worker/sql/sql-backend.ts";
