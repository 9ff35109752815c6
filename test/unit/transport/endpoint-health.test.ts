/** The rule for leaving an endpoint: which errors count against it, for each kind of failure. */
import { expect, test, vi } from "vitest";
import { RpcError, rpcError } from "../../../shared/api/errors.ts";
import { deadlineError } from "../../../shared/transport/caller.ts";
import { reportFailure, type FailureKind } from "../../../shared/transport/endpoint-health.ts";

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
