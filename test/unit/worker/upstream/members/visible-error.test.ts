/** Who sees the members' URLs in an error. `test/edge/members/slips.test.ts` has the routes of a real outage. */
import { expect, test, vi } from "vitest";
import { RpcError } from "../../../../../shared/api/errors.ts";
import { utf8 } from "../../../../../shared/base/bytes.ts";
import { LiveLink } from "../../../../../shared/functions/live/live-link.ts";
import { RUNTIME_TIMERS } from "../../../../../shared/functions/timers.ts";
import { decodeReplyBatch } from "../../../../../shared/wire/link-codec.ts";
import { EVERYTHING, type Grant } from "../../../../../worker/auth/grant.ts";
import { visibleError } from "../../../../../worker/upstream/members/visible-error.ts";
import { configOf } from "../../../../../worker/upstream/edge-config.ts";

const MEMBER = "http://m1.invalid";
const OUTAGE = new RpcError("unavailable", `${MEMBER} is down`, { code: "unreachable" });
const HIDDEN = { status: "unavailable", message: expect.not.stringContaining(MEMBER) };
const USER: Grant = { ...EVERYTHING, signIn: { kind: "user", name: "ada", authorization: "" } };
const { listed } = configOf({ QUORATE_PEERS: MEMBER });

test("one of etcd's users is no administrator, although the edge grants it everything", () => {
  expect(visibleError(OUTAGE, listed, EVERYTHING)).toBe(OUTAGE);
  expect(visibleError(OUTAGE, listed, USER)).toMatchObject({ ...HIDDEN, code: "unreachable" });
});

test("a live function ends with the error that its caller may see", async () => {
  const toClient = vi.fn();
  const admit = (): never => {
    throw OUTAGE;
  };
  const link = new LiveLink(
    { toMember() {}, toClient, visible: (error) => visibleError(error, listed, USER) },
    { timers: RUNTIME_TIMERS, admit, release() {} },
  );
  const call = { method: "run", name: "count", args: utf8("[]") } as const;
  link.fromClient([{ kind: "subscribe", stream: 1, call }]);
  await expect.poll(() => toClient).toHaveBeenCalled();
  expect(decodeReplyBatch(toClient.mock.lastCall?.[0])).toMatchObject([{ failure: HIDDEN }]);
  link.close();
});
