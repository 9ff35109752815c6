/** File URLs as Windows and the other systems read them. Every case runs on every system. */
import { expect, test } from "vitest";
import { literalPathOf, pathOfFileUrl } from "../../../../../node-runner/system/files/file-url.ts";

test.each([
  ["file:///C:/x.log", "C:\\x.log"],
  ["file:///d:/My%20Files/%C3%A9", "d:\\My Files\\é"],
  ["file://C:\\My Files\\x", "C:\\My Files\\x"],
  ["file://C:/x", "C:\\x"],
])("%s names a drive on Windows", (url, path) => {
  expect(pathOfFileUrl(url, { isWindows: true })).toBe(path);
  expect(literalPathOf(url, { isWindows: true })).toBe(path);
});

test("other systems have no drives", () => {
  expect(pathOfFileUrl("file:///C:/a%20b", { isWindows: false })).toBe("/C:/a b");
  expect(literalPathOf("file:///C:/%20", { isWindows: false })).toBe("/C:/%20");
});

test.each([
  ["file:///logs/a%20b#1%", "/logs/a%20b#1%"],
  ["file:////server/share/a", "//server/share/a"],
  ["file:a.log", "file:a.log"],
  ["../a.log", "../a.log"],
  ["C:\\a%20b", "C:\\a%20b"],
])("a literal %s keeps its characters", (url, path) => {
  for (const isWindows of [false, true]) {
    expect(literalPathOf(url, { isWindows })).toBe(path);
  }
});

test.each([
  ["file:///c/backups", true, "needs a drive"],
  ["file://backups", true, "three slashes and an absolute path: file:///C:/PATH"],
  ["file://C:/backups", false, "three slashes and an absolute path: file:///PATH"],
  ["file:///C:/100%", true, "write % as %25"],
  ["file:///100%", false, "write % as %25"],
  ["file:///C:/a#b", true, "# as %23"],
])("%s is refused with advice (Windows: %s)", (url, isWindows, advice) => {
  expect(() => pathOfFileUrl(url, { isWindows })).toThrow(advice);
});
