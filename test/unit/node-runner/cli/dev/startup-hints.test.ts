/** The commands that `npm start` suggests. */
import { expect, test } from "vitest";
import { introduction } from "../../../../../node-runner/cli/dev/startup-hints.ts";
import { parseStartOptions } from "../../../../../node-runner/cli/dev/options.ts";

test("with a secret in .dev.vars they say how to show it", () => {
  const options = parseStartOptions([]);
  expect(introduction(options, true)).toContain("Authorization: Bearer");
  expect(introduction(options, false)).not.toContain("Authorization");
});

test("without an edge the examples call the members, and without members the edge", () => {
  const members = introduction(parseStartOptions(["--port=4000", "--no-edge"]), false);
  expect(members).toContain("Console: http://127.0.0.1:4000/console");
  expect(members).toContain("first-steps.ts http://127.0.0.1:4000\n");
  expect(members).not.toContain("curl");
  const edge = introduction(parseStartOptions(["--serverless", "--edge-port=5000"]), false);
  expect(edge).toContain("curl 'http://127.0.0.1:5000/kv?key=greeting'");
  expect(edge).not.toContain("etcdctl");
});
