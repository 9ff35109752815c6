/** A member's URLs by its host's name and by its address. */
import { expect, test } from "vitest";
import { placeProblem } from "../../../../../node-runner/member/discovery/same-host.ts";

const problem = (own: readonly string[], advertised: readonly string[]) =>
  placeProblem("a", { own, advertised });

test("--initial-cluster may name the host whose address is advertised", async () => {
  expect(await problem(["http://localhost:1"], ["http://127.0.0.1:1"])).toBeUndefined();
  expect(await problem(["http://LOCALHOST:1"], ["http://localhost:1"])).toBeUndefined();
  expect(await problem(["unix:///b", "unix:///a"], ["unix:///a", "unix:///b"])).toBeUndefined();
});

test.each([
  [["http://localhost:1"], ["http://localhost:2"]],
  [["http://localhost:1"], ["https://localhost:1"]],
  [["http://localhost:1"], ["http://localhost:1", "http://localhost:2"]],
  [
    ["http://localhost:1", "http://127.0.0.1:1"],
    ["http://localhost:1", "http://localhost:2"],
  ],
  [["unix:///a"], ["unix:///b"]],
])("%j in --initial-cluster is not %j", async (own, advertised) => {
  expect(await problem(own, advertised)).toContain("make them equal");
});
