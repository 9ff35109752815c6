/** Tests the backup's URL, flags and moments. No endpoint is called. */
import { pathToFileURL } from "node:url";
import { describe, expect, test } from "vitest";
import { parseLocation } from "../../../../../node-runner/storage/backup/location.ts";
import { parseTime } from "../../../../../node-runner/cli/commands/backup/point-in-time.ts";
import { chooseTimeline } from "../../../../../shared/peer/backup/catalog.ts";
import { configOf } from "../../../../support/config-of.ts";

const BACKUP_FLAG = `--backup-url=${pathToFileURL("/backups").href}`;
const KEYS = { AWS_ACCESS_KEY_ID: "id", AWS_SECRET_ACCESS_KEY: "secret\n" };

test.each([
  ["s3://data/a//b/", {}, "https://data.s3.us-east-1.amazonaws.com", "a/b/"],
  ["s3://data", { AWS_REGION: "eu-west-1" }, "https://data.s3.eu-west-1.amazonaws.com", ""],
  [
    "s3://a.b/c",
    { AWS_DEFAULT_REGION: "eu-west-1" },
    "https://s3.eu-west-1.amazonaws.com/a.b",
    "c/",
  ],
  ["s3://data/c", { AWS_ENDPOINT_URL: "http://127.0.0.1:9/" }, "http://127.0.0.1:9/data", "c/"],
])("%s with %j is at %s", async (url, variables, bucketUrl, prefix) => {
  const location = parseLocation(url, { ...KEYS, ...variables });
  expect(location).toMatchObject({ bucketUrl, prefix });
  const credentials = location.kind === "s3" && (await location.credentials());
  expect(credentials).toMatchObject({ secretAccessKey: "secret" });
});

test.each([
  [["--backup-url=/backups"], KEYS, "must be s3://BUCKET/PREFIX or file:///PATH"],
  [["--backup-url=file://backups"], KEYS, "three slashes"],
  [["--backup-url=s3://data/x"], {}, "set AWS_ACCESS_KEY_ID"],
  [["--backup-url=s3://data/x"], { AWS_ROLE_ARN: "arn" }, "not only one of them"],
  [["--backup-url=s3://data/x"], { AWS_EC2_METADATA_DISABLED: "true" }, "needs credentials"],
  [["--backup-url=s3://id:hidden@data/x"], KEYS, "must not hold credentials"],
  [["--backup-url=s3://data/x?region=a"], KEYS, "set AWS_ENDPOINT_URL"],
  [["--backup-url=s3://data/../x"], KEYS, "prefix must not have"],
  [["--backup-url=s3://data"], { ...KEYS, AWS_ENDPOINT_URL: "127.0.0.1:9" }, "must be a URL"],
  [[BACKUP_FLAG], { QUORATE_BACKUP_KEY: "a password" }, "32 random bytes"],
  [[BACKUP_FLAG, "--backup-retention=7"], {}, "such as 12h or 30d"],
])("%j is refused", (flags, variables, message) => {
  expect(() => configOf(flags, variables)).toThrow(message);
});

test("retention is a week by default, and has days", () => {
  const days = (...flags: string[]) =>
    (configOf([BACKUP_FLAG, ...flags]).backup?.retentionMilliseconds ?? 0) / 86_400_000;
  expect([days(), days("--backup-retention=1d12h")]).toEqual([7, 1.5]);
});

describe("--at", () => {
  const now = Date.parse("2026-03-14T14:00:00Z");

  test.each([
    "2026-03-14T13:30:00Z",
    "2026-03-14 14:30+01:00",
    "2026-03-14 14:30:00 +0100",
    "2026-03-14 14:30:00.000999+01",
    "2026-03-14 19:00:00+05:30",
    "2026-03-14T08:30:00,000000001-05:00",
    "2026-03-14 13:30:00 UTC",
    "2026-03-14 14:30:00 +0100 CET",
    "Sat Mar 14 13:30:00 UTC 2026\n",
    "Sat Mar 14 01:30:00 PM UTC 2026",
    "Sat Mar 14 10:30:00 -03 2026",
    "Sat Mar 14 14:30:00 2026 +0100",
    "Sat, 14 Mar 2026 13:30:00 GMT",
    "Sat 14 Mar 2026 12:30:00 PM -0100",
    "1773495000",
    "@1773495000.000400000",
    "30m",
    "30m ago",
    "30 minutes ago",
    "29 min 60 seconds ago",
    "0.5 hours ago",
  ])("reads %j", (text) => {
    expect(parseTime(text, now)).toBe(now - 1_800_000);
  });

  test("reads fractions, one-digit days and weeks", () => {
    expect(parseTime("2026-03-14T13:59:59.123456789Z", now)).toBe(now - 877);
    expect(parseTime("Wed Mar  4 14:00:00 UTC 2026", now)).toBe(now - 10 * 86_400_000);
    expect(parseTime("1 week, 3 days ago", now)).toBe(now - 10 * 86_400_000);
  });

  test.each([
    "2026-03-14T09:30:00",
    "2026-02-30T00:00Z",
    "2026-03-13T25:00Z",
    "Sat Mar 14 09:30:00 CST 2026",
    "Sat Mai 14 09:30:00 UTC 2026",
    "Fri Mar 13 13:30:00 PM UTC 2026",
    "20260314",
    "1773495000000",
    "2 months ago",
    "1 5m",
    "yesterday",
    "",
    "2027-01-01T00:00Z",
  ])("refuses %j", (text) => expect(() => parseTime(text, now)).toThrow("--at is"));
});

describe("the choice of a timeline", () => {
  /** Entry, revision and time are the same number. */
  const point = (at: number) => ({ index: at, revision: at, time: at });
  const timeline = (name: string, from: number, to: number, parent?: [string, number]) => ({
    timeline: name,
    origin: {
      cluster: `${name}-id`,
      parent: parent && { timeline: parent[0], ...point(parent[1]) },
    },
    spans: [{ from: point(from), to: point(to) }],
    objects: 3,
    bytes: 100,
  });
  const first = timeline("first", 10, 20);

  test("one that began with another's last state continues it", () => {
    const all = [
      first,
      timeline("second", 20, 30, ["first", 20]),
      timeline("third", 30, 40, ["second", 30]),
    ];
    const moments = [{}, { time: 15 }, { time: 25 }, { revision: 15 }, { revision: 35 }];
    expect(moments.map((moment) => chooseTimeline(all, moment)).join()).toBe(
      "third,first,second,first,third",
    );
  });

  test("an empty cluster doesn't hide the one before it", () => {
    const empty = {
      ...timeline("empty", 1, 1),
      spans: [{ from: { ...point(1), time: 50 }, to: { ...point(1), time: 50 } }],
    };
    expect(chooseTimeline([first, empty], {})).toBe("first");
  });

  test("a test restore beside production is never taken for the backup", () => {
    const all = [first, timeline("test", 15, 25, ["first", 15])];
    for (const moment of [{}, { time: 22 }, { revision: 17 }]) {
      expect(() => chooseTimeline(all, moment)).toThrow(
        /--timeline\n {2}first: cluster first-id, origin: a new cluster.*\n {2}test: cluster test-id, origin: revision 15 of first/,
      );
    }
    expect(chooseTimeline(all, { time: 12 })).toBe("first");
  });

  test("timelines that don't record their origin are rivals", () => {
    const all = [first, timeline("second", 30, 40)].map((each) => ({ ...each, origin: undefined }));
    expect(() => chooseTimeline(all, {})).toThrow("origin: not recorded");
  });
});
