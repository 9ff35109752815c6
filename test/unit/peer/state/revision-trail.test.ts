/** The positions that a member remembers are those that it had. */
import { expect, test } from "vitest";
import { Prng } from "../../../../shared/base/prng.ts";
import { RevisionTrail } from "../../../../shared/peer/state/revision-trail.ts";

test("recent indexes are exact, and all others unknown", () => {
  const prng = new Prng(1);
  const store = { revision: 1, compactRevision: -1 };
  const trail = new RevisionTrail(store, 0);
  expect(trail.at(0)).toBeUndefined();
  const positions = Array.from({ length: 5000 }, (_, place) => {
    store.revision += prng.pick([0, 1, 1, 1000]);
    if (prng.chance(0.1)) store.compactRevision = store.revision;
    trail.applied(place + 1);
    return { index: place + 1, ...store };
  }).slice(-1000);
  expect(positions.map(({ index }) => trail.at(index))).toEqual(positions);
  expect([trail.at(1), trail.at(5001)]).toEqual([undefined, undefined]);
  trail.restart(6000);
  expect([trail.at(5999), trail.at(6000)]).toEqual([undefined, { index: 6000, ...store }]);
});
