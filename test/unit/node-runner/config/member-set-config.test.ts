/** The flags of a member set: what they mean, and which mistakes they refuse. */
import { pathToFileURL } from "node:url";
import { expect, test } from "vitest";
import { configOf } from "../../../support/config-of.ts";

const SET = ["--name=db-1", "--member-set-url=http://db-{n}:2380", "--member-set-size=3"];
const BACKUP_FLAG = `--backup-url=${pathToFileURL("/backups").href}`;
const POD = { KUBERNETES_SERVICE_HOST: "127.0.0.1", KUBERNETES_SERVICE_PORT: "443" };

test("a pod's name gives its ordinal and its StatefulSet", () => {
  const flags = [...SET, "--name=app-2-db-4", "--member-set-size=statefulset"];
  expect(configOf(flags, POD).memberSet).toMatchObject({ ordinal: 4, size: { name: "app-2-db" } });
});

test("an empty member never forces a new cluster", () => {
  expect(configOf([...SET, "--member-set-recover-from=1f"]).forceNewCluster).toBe(false);
});

test("a restore takes a fixed moment, and contradicts an empty start", () => {
  const restoreOf = (...flags: string[]) =>
    configOf([...SET, BACKUP_FLAG, ...flags]).memberSet?.restore;
  const at = (text: string) => restoreOf(`--member-set-restore-at=${text}`)?.moment;
  expect(at("2026-03-14T10:30:00+01:00")).toEqual({ time: Date.UTC(2026, 2, 14, 9, 30) });
  expect(at("revision:12")).toEqual({ revision: 12 });
  for (const text of ["15m", "2026-03-14T09:30:00", "2026-02-30T09:30:00Z", "12"]) {
    expect(() => at(text)).toThrow("a time with its zone");
  }
  const both = ["--member-set-restore-timeline=a", "--member-set-start-empty=b"];
  expect(() => restoreOf(...both)).toThrow("keep only one");
});

test.each([
  ["--member-set-url=", "needs --member-set-url"],
  ["--member-set-url=http://db:2380", "needs {n}"],
  ["--member-set-url=http://db-{n}", "names no port"],
  ["--name=db", "must end with a number from 0 to 8"],
  ["--name=db-9", "must end with a number from 0 to 8"],
  ["--member-set-size=0", "a number from 1 to 9"],
  ["--member-set-size=statefulset", "works only in a pod"],
  ["--member-set-recover-from=db-1", "a member's id in hexadecimal"],
  ["--member-set-restore-at=2026-03-14T09:30:00Z", "needs --backup-url"],
  ["--initial-cluster-state=existing", "can't be combined"],
  ["--force-new-cluster", "use --member-set-recover-from"],
  ["--strict-reconfig-check=false", "needs --strict-reconfig-check"],
])("%s is refused", (flag, message) => {
  expect(() => configOf([...SET, flag])).toThrow(message);
});
