/** Renewals by name: they do what the list would do, or answer that the list is wanted. */
import { array, assert, bigInt, constantFrom, oneof, property } from "fast-check";
import { describe, expect, test } from "vitest";
import { LeaseGroups, listOf, nameOf } from "../../../shared/lease/lease-groups.ts";

/** Leases of 60 seconds; negative ids are somebody's own. */
class Leases {
  readonly groups = new LeaseGroups();
  readonly alive = new Set<bigint>();
  renewed: bigint[] = [];
  now = 0;

  constructor(...ids: bigint[]) {
    for (const id of ids) this.alive.add(id);
  }

  renew(...ids: bigint[]): number[] {
    this.renewed = [];
    return this.groups.renew(ids, this.now, {
      isLease: (id) => this.alive.has(id),
      renew: (id) => {
        if (!this.alive.has(id)) return 0;
        this.renewed.push(id);
        return 60;
      },
    });
  }
}

const short = (...ids: bigint[]): [bigint, bigint] => {
  const { head, tail } = nameOf(ids);
  return [head, tail];
};

describe("groups of leases", () => {
  test("a group is unknown until its list arrives, and then renews all its leases", () => {
    const leases = new Leases(1n, 2n, 3n);
    expect(leases.renew(...short(1n, 2n, 3n))).toEqual([0, 0]);
    expect(leases.renew(...listOf([1n, 2n, 3n]))).toEqual([60, 60, 60, 60, 60]);
    expect(leases.renew(...short(1n, 2n, 3n))).toEqual([60, 60]);
    expect(leases.renewed).toEqual([1n, 2n, 3n]);
    expect(leases.renew(...short(1n, 2n))).toEqual([0, 0]);
  });

  test("a name that one call repeats renews its leases once", () => {
    const leases = new Leases(1n, 2n, 3n);
    leases.renew(...listOf([1n, 2n, 3n]));
    const name = short(1n, 2n, 3n);
    expect(leases.renew(...name, ...name, ...name)).toEqual([60, 60, 60, 60, 60, 60]);
    expect(leases.renewed).toEqual([1n, 2n, 3n]);
  });

  test("an ended lease invalidates its group, and the list identifies it", () => {
    const leases = new Leases(1n, 2n, 3n);
    leases.renew(...listOf([1n, 2n, 3n]));
    leases.alive.delete(2n);
    expect(leases.renew(...short(1n, 2n, 3n))).toEqual([0, 0]);
    expect(leases.renew(...listOf([1n, 2n, 3n]))).toEqual([0, 0, 60, 0, 60]);
    expect(leases.renew(...listOf([1n, 3n]))).toEqual([60, 60, 60, 60]);
  });

  test("what a list lacks isn't taken from the caller behind it", () => {
    const leases = new Leases(1n, 2n, 3n);
    const cut = listOf([1n, 2n]).slice(0, 3);
    expect(leases.renew(...cut, 3n)).toEqual([0, 0, 60, 60]);
    expect(leases.renew(...short(1n, 3n))).toEqual([0, 0]);
    expect(leases.renew(...short(1n, 2n))).toEqual([0, 0]);
  });

  test("a lease whose id looks like a group's name is renewed as a lease", () => {
    const [head, tail] = short(1n, 2n);
    const leases = new Leases(1n, 2n, head);
    expect(leases.renew(...listOf([1n, 2n]))).toEqual([60, 60, 60, 60]);
    expect(leases.renew(head, tail)).toEqual([60, 0]);
    expect(leases.renewed).toEqual([head]);
  });

  test("every id gets a result, and no lease is renewed that wasn't named", async () => {
    const lists = [[1n, 2n, 3n], [4n], [2n, 5n]];
    const parts = oneof(
      bigInt({ min: -(2n ** 63n), max: 2n ** 63n - 1n }).map((id) => [id]),
      constantFrom(...lists, ...lists.map(listOf), ...lists.map((list) => short(...list))),
      constantFrom(...lists).map((list) => listOf(list).slice(0, -1)),
    );
    await assert(
      property(array(array(parts, { maxLength: 6 }), { maxLength: 6 }), (calls) => {
        const leases = new Leases(1n, 2n, 3n, 4n, 5n);
        for (const each of calls) {
          const ids = each.flat();
          expect(leases.renew(...ids)).toHaveLength(ids.length);
          const named = lists.filter((list) => ids.includes(short(...list)[1]));
          for (const id of leases.renewed) {
            expect(ids.includes(id) || named.some((list) => list.includes(id))).toBe(true);
          }
        }
      }),
    );
  });

  test("groups that nobody renews are forgotten", () => {
    const leases = new Leases(1n, 2n, 3n, 4n);
    leases.renew(...listOf([1n, 2n]));
    leases.now = 60_001;
    leases.renew(...listOf([3n, 4n]));
    expect(leases.groups.idCount).toBe(2);
    leases.now = 120_001;
    leases.renew(...listOf([1n]));
    expect(leases.groups.idCount).toBe(1);
  });
});
