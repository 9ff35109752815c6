/** Which errors count against an endpoint, for each kind of failure, and how long its record's evidence lasts. */
import { expect, test, vi } from "vitest";
import { RpcError, rpcError } from "../../../shared/api/errors.ts";
import { deadlineError } from "../../../shared/transport/caller.ts";
import {
  EndpointHealth,
  WindowHealth,
  reportFailure,
  type FailureKind,
} from "../../../shared/transport/endpoint-health.ts";
import { untyped } from "../../support/untyped.ts";

const ENDPOINT = { name: "m1", link: vi.fn(), dial: vi.fn() };
const ERRORS = {
  noLeader: rpcError("noLeader"),
  leaderChanged: rpcError("leaderChanged"),
  timeout: rpcError("timeout"),
  deadline: deadlineError({ write: false }),
  overloaded: new RpcError("unavailable", "overloaded", { cause: { overloaded: true } }),
  refused: rpcError("requestTooManyRequests"),
  none: undefined,
};

test.each<[FailureKind, boolean, string[]]>([
  ["attempt", false, ["noLeader", "timeout", "deadline"]],
  ["attempt", true, ["noLeader", "timeout"]],
  ["call", false, ["noLeader", "timeout"]],
  ["call", true, ["noLeader"]],
  ["stream", false, ["noLeader", "leaderChanged", "timeout", "overloaded"]],
  ["watch", false, ["noLeader", "leaderChanged", "timeout", "deadline", "overloaded", "none"]],
  ["watch", true, ["noLeader", "leaderChanged", "timeout", "overloaded", "none"]],
  ["lost", false, Object.keys(ERRORS)],
  ["unfit", false, Object.keys(ERRORS)],
])("%s, while other calls are served (%s): only %j leave", (kind, isServing, leaving) => {
  for (const [name, error] of Object.entries(ERRORS)) {
    const leave = vi.fn();
    const counts = leaving.includes(name);
    expect(reportFailure({ leave }, ENDPOINT, kind, error, isServing), name).toBe(counts);
    expect(leave.mock.calls, name).toEqual(counts ? [[ENDPOINT, error]] : []);
  }
});

const RECORDS = {
  socket: (now: () => number) => new EndpointHealth(now),
  window: (now: () => number) => new WindowHealth(untyped({ size: 10 }), now),
};

test.each([
  { owner: "socket", silentAt: 900, stuckAt: 2000 },
  { owner: "window", silentAt: 900, stuckAt: 2500 },
] as const)(
  "a $owner's record is silent $silentAt ms after a call, and stops serving after $stuckAt ms",
  ({ owner, silentAt, stuckAt }) => {
    let now = 0;
    const health = RECORDS[owner](() => now);
    expect(health).toMatchObject({ isSilent: true, isServingQueue: false });
    health.served();
    now = silentAt - 1;
    expect(health.isSilent).toBe(false);
    now = silentAt;
    expect(health.isSilent).toBe(true);
    now = stuckAt - 1;
    expect(health.isServingQueue).toBe(true);
    now = stuckAt;
    health.heard();
    expect(health).toMatchObject({ isSilent: false, isServingQueue: false });
  },
);

test("no queue explains a timeout while the window is unlimited", () => {
  const health = new WindowHealth(untyped({ size: Infinity }), () => 0);
  health.served();
  expect(health).toMatchObject({ isBusy: false, isServingQueue: false });
});
