/** Who holds and who waits, where keys of this client, older ones and etcd's meet. */
import { expect, test } from "vitest";
import { utf8 } from "../../../shared/base/bytes.ts";
import { encodeLockNote } from "../../../shared/sdk/client/coordination/lock-note.ts";
import { lockKindText, lockStates } from "../../../shared/sdk/client/coordination/lock-states.ts";

const MUTEX = encodeLockNote({ lock: "mutex", since: 0 });
const PERMIT = encodeLockNote({ lock: "semaphore", permits: 2, since: 0 });
const BARRIER = encodeLockNote({ lock: "barrier", since: 0 });

test.each([
  ["a/read= a/read= a/write= a/read=", "holds holds waits waits", "read (assumed)"],
  ["a/write= a/read= a/write=", "holds waits waits", "write (assumed)"],
  [`a/read=${MUTEX} a/read= a/write=${MUTEX}`, "holds waits holds", "mutex"],
  [`a= a= a=${PERMIT}`, "holds holds waits", "semaphore of 2"],
  ["a= a=", "holds waits", "mutex (assumed; may be a semaphore)"],
  ["a/waiters= a/waiters=", "holds waits", "mutex (assumed; may be a barrier)"],
  ['a={"lock":1} a={"lock":', "holds waits", "election (assumed)"],
  [`a/waiters=${BARRIER} a/waiters=`, "present present", "barrier"],
])("%s: %s", (keys, states, firstKind) => {
  const queued = keys.split(" ").map((each, createRevision) => {
    const [queue = "", value = ""] = each.split("=");
    return { queue, createRevision, value: utf8(value) };
  });
  const found = lockStates(queued).flat();
  expect(found.map(({ state }) => state).join(" ")).toBe(states);
  expect(found.map(lockKindText)[0]).toBe(firstKind);
});
