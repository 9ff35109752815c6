/** Backend conformance: batches and their indexes, and failed or closed stores. */
import { describe, expect, test } from "vitest";
import { BackendError } from "../../../../shared/backend/backend.ts";
import { EMPTY, utf8 } from "../../../../shared/base/bytes.ts";
import { StorageDamage } from "../../../../shared/base/storage-damage.ts";
import { putAll, textsOf } from "./store-under-test.ts";
import type { StoreUnderTest } from "./store-under-test.ts";

export function applies(store: StoreUnderTest): void {
  describe("apply", () => {
    test("fill reads what it wrote, in both directions", async () => {
      const backend = await store.start();
      putAll(backend, "key", ["a", "c"]);
      backend.apply(1, (writer) => {
        writer.put("key", utf8("b"), utf8("new"));
        writer.put("key", utf8("c"), utf8("changed"));
        writer.delete("key", utf8("a"));
        expect(backend.get("key", utf8("b"))).toEqual(utf8("new"));
        expect(backend.get("key", utf8("c"))).toEqual(utf8("changed"));
        expect(backend.get("key", utf8("a"))).toBeUndefined();
        expect(textsOf(backend, "key")).toEqual(["b", "c"]);
        expect(textsOf(backend, "key", { reverse: true })).toEqual(["c", "b"]);
        writer.put("key", utf8("a"), utf8("back"));
        writer.delete("key", utf8("b"));
        expect(textsOf(backend, "key")).toEqual(["a", "c"]);
      });
      expect(textsOf(backend, "key")).toEqual(["a", "c"]);
    });

    test("the index may stay the same, and never decreases", async () => {
      const backend = await store.start();
      backend.apply(5, (writer) => writer.put("key", utf8("a"), EMPTY));
      backend.apply(5, (writer) => writer.delete("key", utf8("a")));
      expect(backend.visibleIndex).toBe(5);
      backend.apply(6, () => {});
      expect(backend.visibleIndex).toBe(6);
      expect(() => backend.apply(5, () => {})).toThrow("5");
      expect(backend.visibleIndex).toBe(6);
    });

    test("the index may be known only when the fill has ended", async () => {
      const backend = await store.start();
      let index = 0;
      const reached = (): number => index;
      backend.apply(reached, (writer) => {
        for (index = 1; index < 4; index += 1) writer.put("key", utf8(`k${index}`), EMPTY);
      });
      expect(backend.visibleIndex).toBe(4);
      backend.apply(5, () => {});
      expect(backend.visibleIndex).toBe(5);
    });

    test("a fill that meets damage is undone, and the store goes on", async ({ skip }) => {
      const backend = await store.start();
      skip("hasOlderLayout" in backend && backend.hasOlderLayout === true, "it has no checksums");
      const large = new Uint8Array(5000).fill(7);
      const content = (): unknown => [
        backend.sizeOf?.("lease"),
        ["kept", "large", "gone", "new"].map((key) => backend.get("lease", utf8(key))),
      ];
      backend.apply(1, (writer) => {
        for (const key of ["kept", "gone"]) writer.put("lease", utf8(key), utf8(key));
        writer.put("lease", utf8("large"), large);
        writer.delete("lease", utf8("gone"));
      });
      const before = content();
      expect(() =>
        backend.apply(2, (writer) => {
          for (const key of ["kept", "gone", "new", "new"]) writer.put("lease", utf8(key), large);
          writer.delete("lease", utf8("large"));
          throw new StorageDamage("a wrong checksum");
        }),
      ).toThrow(StorageDamage);
      expect([backend.visibleIndex, content()]).toEqual([1, before]);
      backend.apply(2, (writer) => writer.put("meta", utf8("later"), EMPTY));
      expect([backend.visibleIndex, content()]).toEqual([2, before]);
    });

    test("a fill that throws makes the store unusable", async () => {
      const backend = await store.start();
      putAll(backend, "key", ["a"]);
      const fault = new Error("a defect");
      expect(() =>
        backend.apply(1, (writer) => {
          writer.put("key", utf8("half"), EMPTY);
          throw fault;
        }),
      ).toThrow(fault);
      expect(() => backend.get("key", utf8("a"))).toThrow();
      expect(() => backend.scan("key", {}, () => true)).toThrow();
      expect(() => backend.apply(2, () => {})).toThrow();
      expect(() => backend.pin()).toThrow();
      store.abandon();
      await backend.close().catch(() => {});
    });

    test("durableIndex follows a flush and never passes visibleIndex", async () => {
      const backend = await store.start();
      for (let index = 1; index <= 50; index += 1) {
        backend.apply(index, (writer) => writer.put("key", utf8(`k${index}`), EMPTY));
        expect(backend.durableIndex).toBeLessThanOrEqual(index);
      }
      backend.flush();
      await expect.poll(() => backend.durableIndex, { interval: 1 }).toBe(50);
    });
  });

  test("a closed store refuses every call", async () => {
    const backend = await store.start();
    putAll(backend, "key", ["a"]);
    await backend.close();
    expect(() => backend.get("key", utf8("a"))).toThrow(BackendError);
    expect(() => backend.apply(2, () => {})).toThrow(BackendError);
    store.abandon();
  });
}
