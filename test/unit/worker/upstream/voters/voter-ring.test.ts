/** The edge's choice among a store's voters. */
import { afterEach, expect, test, vi } from "vitest";
import { EMPTY } from "../../../../../shared/base/bytes.ts";
import { Aborter } from "../../../../../shared/transport/aborter.ts";
import { deadlineError } from "../../../../../shared/transport/caller.ts";
import { createApp } from "../../../../../worker/app.ts";
import { REGIONS_HEADER, VOTERS_HEADER } from "../../../../../worker/cluster/voter-control.ts";
import { VoterRing } from "../../../../../worker/upstream/voters/voter-ring.ts";
import { VoterRoute } from "../../../../../worker/upstream/voters/voter-route.ts";
import { untyped } from "../../../../support/untyped.ts";

afterEach(() => vi.useRealTimers());

test("requests go to the voter nearest to their origin, and return to it a minute after its failure", async () => {
  vi.useFakeTimers({ toFake: ["Date"] });
  const down = new Set<string>();
  const headers = { [VOTERS_HEADER]: "0,1,2", [REGIONS_HEADER]: "enam,wnam,weur" };
  const getByName = (name: string) => ({
    fetch: async () => {
      if (down.has(name)) throw new Error("down");
      return new Response(name, { headers });
    },
  });
  const env = { PEER: { getByName }, QUORATE_VOTERS: "3" };
  const voterFor = async (cf: object): Promise<string> => {
    const request = Object.assign(new Request("http://localhost/version"), { cf });
    return (await createApp().fetch(request, env)).text();
  };
  const [warsaw, tokyo] = [
    { continent: "EU", longitude: "21" },
    { continent: "AS", country: "JP" },
  ];
  // The first response tells where the voters are.
  expect([await voterFor(warsaw), await voterFor(warsaw)]).toEqual(["quorate/0", "quorate/2"]);
  expect([await voterFor(tokyo), await voterFor({})]).toEqual(["quorate/1", "quorate/1"]);
  down.add("quorate/2");
  expect(await voterFor(warsaw)).toBe("quorate/0");
  down.clear();
  expect(await voterFor(warsaw)).toBe("quorate/0");
  vi.advanceTimersByTime(60_000);
  expect(await voterFor(warsaw)).toBe("quorate/2");
});

test("a busy voter's timeouts send one call a second to look the voters up, and the others stay grouped", async () => {
  vi.useFakeTimers({ toFake: ["Date"] });
  using grouped = vi.spyOn(VoterRoute.prototype, "send").mockResolvedValue(EMPTY);
  using posted = vi
    .spyOn(VoterRoute.prototype, "fetch")
    .mockImplementation(async () => new Response(EMPTY as Uint8Array<ArrayBuffer>));
  const lookUp = vi.fn(async () => ({}));
  const ring = new VoterRing(untyped({ cluster: "quorate", settings: { voters: 1 }, lookUp }));
  for (let call = 0; call < 30; call += 1) {
    ring.leave(ring.current, deadlineError({ write: true }));
    await ring.current.link(EMPTY, untyped({ aborter: new Aborter() }));
    vi.advanceTimersByTime(100);
  }
  expect([lookUp, posted, grouped].map(({ mock }) => mock.calls.length)).toEqual([3, 3, 27]);
});
