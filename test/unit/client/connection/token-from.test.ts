/** `tokenFrom`: what a client makes of each response of an app's token route. */
import { afterEach, expect, test, vi } from "vitest";
import { tokenFrom } from "../../../../shared/sdk/client/index.ts";
import { withToken } from "../../../../shared/transport/token.ts";

afterEach(() => vi.unstubAllGlobals());

function presented(status: number, body: string): Promise<unknown> {
  vi.stubGlobal("fetch", async () => new Response(body, { status }));
  return withToken(tokenFrom("/api/token"), 10_000, async (token) => token);
}

test("the response's text is the token", async () => {
  expect(await presented(200, "a.b.c\n")).toBe("a.b.c");
});

test.each([
  [401, "log in", "unauthenticated"],
  [403, "", "unauthenticated"],
  [502, "gateway", "unavailable"],
  [200, "<!doctype html>", "invalidArgument"],
  [200, '{"token":"a.b.c"}', "invalidArgument"],
])("%i with %j fails as %s", async (code, body, status) => {
  const message: unknown = expect.stringContaining("GET /api/token");
  await expect(presented(code, body)).rejects.toMatchObject({ status, message });
});
