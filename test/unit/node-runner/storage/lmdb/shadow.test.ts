/** The database that a received snapshot fills, when the disk takes no more. */
import { setImmediate as nextTurn } from "node:timers/promises";
import { expect, test } from "vitest";
import type { Environment } from "../../../../../node-runner/storage/lmdb/environment.ts";
import { LmdbShadow } from "../../../../../node-runner/storage/lmdb/shadow.ts";
import { LIMITS } from "../../../../../shared/base/limits.ts";
import { utf8 } from "../../../../../shared/base/bytes.ts";
import {
  PENDING_ROWS_MAX,
  PENDING_BYTES_MAX,
} from "../../../../../node-runner/storage/lmdb/limits.ts";

test("writes after one that the disk has refused fail at once", async () => {
  const full = {
    refresh: () => undefined,
    commit: () => Promise.reject(new Error("no space left")),
    close: () => Promise.resolve(),
  } as unknown as Environment;
  let discarded = 0;
  const discard = (): Promise<void> => {
    discarded += 1;
    return Promise.resolve();
  };
  const owner = { pendingBytesMax: PENDING_BYTES_MAX, install: () => undefined, discard };
  const shadow = new LmdbShadow(full, owner);
  const value = new Uint8Array(LIMITS.stepBytesMax);
  const fill = async (): Promise<void> => {
    for (let bytes = 0; bytes <= 2 * PENDING_BYTES_MAX; bytes += value.length) {
      shadow.apply((writer) => writer.put("key", utf8(`k${bytes}`), value));
      await nextTurn();
    }
  };
  await expect(fill()).rejects.toThrow("no space left");
  expect(shadow.congested).toBe(false);
  await shadow.discard();
  expect(discarded).toBe(1);
});

test("rows that wait for the disk make it congested, however small they are", async () => {
  const disk = Promise.withResolvers<void>();
  const slow = {
    refresh: () => undefined,
    commit: () => disk.promise,
    close: () => Promise.resolve(),
  } as unknown as Environment;
  const owner = {
    pendingBytesMax: PENDING_BYTES_MAX,
    install: () => undefined,
    discard: () => Promise.resolve(),
  };
  const shadow = new LmdbShadow(slow, owner);
  let rows = 0;
  while (!shadow.congested && rows <= PENDING_ROWS_MAX) {
    shadow.apply((writer) => {
      for (let at = 0; at < 1000; at += 1) writer.put("key", utf8(`k${rows + at}`), utf8("v"));
    });
    rows += 1000;
  }
  expect(shadow.congested).toBe(true);
  disk.resolve();
  await expect.poll(() => shadow.congested).toBe(false);
  await shadow.discard();
});
