/** worker/http/problem: what the edge's errors reveal about its members, and how a program tells them apart. */
import { expect, test } from "vitest";
import { RpcError } from "../../../../shared/api/errors.ts";
import { createApp } from "../../../../worker/app.ts";
import { problemOf } from "../../../../worker/http/problem.ts";

test.each(["/kv?key=a", "/kv?prefix=a", "/v3/kv/range"])(
  "%s names peers out of reach without their passwords",
  async (path) => {
    const env = { QUORATE_PEERS: "http://user:s3cr3t@127.0.0.1:9", QUORATE_TIMEOUT_MS: "100" };
    const init = path.startsWith("/v3") ? { method: "POST", body: "{}" } : {};
    const answer = await createApp().fetch(new Request(`http://127.0.0.1${path}`, init), env);
    expect(answer.status).toBe(503);
    const text = await answer.text();
    expect(text).toContain("http://127.0.0.1:9");
    expect(text).not.toContain("s3cr3t");
  },
);

test.each([
  ["compacted", "urn:quorate:error:compacted"],
  ["forbidden", "about:blank"],
  ["responseTooLarge", "about:blank"],
  ["tooManyConflicts", "about:blank"],
] as const)("a problem names the code %s, and keeps its type of 0.4.0", (code, type) => {
  const problem = problemOf(new RpcError("unknown", "it failed", { code }));
  expect(problem).toMatchObject({ type, errorCode: code });
});
