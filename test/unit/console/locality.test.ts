/** Tests when the console calls a store local. */
import { expect, test } from "vitest";
import { isLocalStore } from "../../../shared/console/page/session/locality.ts";

test.each([
  ["http://localhost:8787", ["durable:quorate/0"], true],
  ["http://[::1]:2379", ["http://127.0.0.1:2380"], true],
  ["https://localhost.example.com", [], false],
  ["https://store.example.com", ["http://localhost:2380"], false],
  ["http://localhost:2379", ["https://member.example.com:2380"], false],
])("a page at %s with the members %j is local: %s", (page, members, isLocal) => {
  expect(isLocalStore(page, members)).toBe(isLocal);
});
