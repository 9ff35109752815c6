/** The trips of a write through the JSON gateway. */
import { expect, test } from "vitest";
import { EMPTY } from "../../../../shared/base/bytes.ts";
import { HealthTable } from "../../../../worker/upstream/members/member-health.ts";
import { memberOver } from "../../../../worker/upstream/members/members.ts";
import { requestPeer } from "../../../../worker/upstream/peer-request.ts";
import { useVirtualTime } from "../../../support/virtual-time.ts";

useVirtualTime();

function ringOf(count: number, { isServerless = false, probesEachWrite = true }) {
  const paths: string[] = [];
  let status = 200;
  const current = memberOver(`one of ${count}`, async (path) => {
    paths.push(path);
    return new Response(null, { status });
  });
  const route = {
    members: { count, current: { ...current, isServerless }, leave: () => undefined },
    health: new HealthTable(),
    settings: { timeoutMilliseconds: 5000, probesEachWrite },
  };
  /** Returns the paths of the requests that one write takes. */
  return async (responding = 200): Promise<string[]> => {
    status = responding;
    await requestPeer(route as never, { path: "/put", headers: {}, body: EMPTY, write: true });
    return paths.splice(0);
  };
}

test.each([1, 3])(
  "with QUORATE_PROBE_EACH_WRITE=off, a write probes one of %i members only if that is new, has failed, or was idle",
  async (count) => {
    const write = ringOf(count, { probesEachWrite: false });
    expect(await write()).toEqual(["/version", "/put"]);
    expect(await write()).toEqual(["/put"]);
    await write(503);
    expect(await write()).toEqual(["/version", "/put"]);
    await new Promise((resolve) => setTimeout(resolve, 20_000));
    expect(await write()).toEqual(["/version", "/put"]);
  },
);

test("a sole voter gets no probe", async () => {
  expect(await ringOf(1, { isServerless: true })()).toEqual(["/put"]);
});
