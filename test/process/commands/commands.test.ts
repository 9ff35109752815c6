/**
 * Tests that the commands shared with etcdctl print the same bytes and exit with the same codes,
 * against a real member. etcdctl 3.7 wrote `test/transcripts/commands`. To regenerate them:
 * `ETCDCTL=/path/to/etcdctl npx vitest run --project process commands.test -u`
 *
 * @module-tag long
 */
import { afterEach, beforeEach, expect, test } from "vitest";
import { startQuorate } from "../../support/processes/cluster.ts";
import type { Cluster } from "../../support/processes/cluster.ts";
import { runQuorate } from "../../support/processes/command.ts";
import { PARTS } from "./commands-steps.ts";

const ETCDCTL = process.env["ETCDCTL"];

/** With these flags and a new member for each part, ids and revisions are the same in every run. */
const IDENTITY = [
  "--initial-cluster-token=commands",
  "--initial-cluster=m1=http://127.0.0.1:2380",
  "--initial-advertise-peer-urls=http://127.0.0.1:2380",
  "--advertise-client-urls=http://127.0.0.1:2379",
];

let cluster: Cluster;
beforeEach(async () => {
  cluster = await startQuorate({ flags: IDENTITY });
});
afterEach(() => cluster.stop());

/** Replaces what differs between runs with stable placeholders: leases, times and sizes. */
class Names {
  readonly #leases: bigint[] = [];

  /** `LEASE1` in an argument is the id of the first lease that was granted. */
  argument(text: string): string {
    return text.replace(/LEASE(\d)$/, (_whole, place: string) =>
      (this.#leases[Number(place) - 1] ?? 0n).toString(16),
    );
  }

  shown(text: string): string {
    const granted = /^lease ([0-9a-f]{16}) granted/.exec(text)?.[1];
    if (granted !== undefined) {
      const id = BigInt(`0x${granted}`);
      if (!this.#leases.includes(id)) this.#leases.push(id);
    }
    let shown = text;
    for (const [place, id] of this.#leases.entries()) {
      shown = shown
        .replaceAll(id.toString(16).padStart(16, "0"), `LEASE${place + 1}`)
        .replaceAll(String(id), `LEASE${place + 1}`);
    }
    shown = shown
      .replaceAll(/(?<=127\.0\.0\.1:)\d{5}\b/g, "PORT1")
      // These ids are random, and have no leading zeros. Members are listed by id.
      .replaceAll(/(?<=^l\/)[0-9a-f]{1,16}$/gm, "LEASE")
      .replaceAll(/ *\b[0-9a-f]{1,16}(?= added|, unstarted)/g, " MEMBER")
      .replace(/^( MEMBER, unstarted.*\n)(.*\n)/, "$2$1")
      .replace(/(?<=^ETCD_INITIAL_CLUSTER=")(m2=[^,"]*),(m1=[^,"]*)/m, "$2,$1")
      .replaceAll(/(?<!\d)59\d\d(?!\d)/g, "6000")
      // The term is masked, also in hex-encoded headers, because a busy machine may need a second
      // election.
      .replaceAll(/(?<=raft_?term": ?|"RaftTerm" : )\d+/gi, "1")
      .replaceAll(/(?<=08fdf6ecdd8e96d8a27e10cab3a7f0d9b39abd03(18..)?20)../g, "01")
      .replaceAll(/\b[\d.]+(µs|ms|s)(?=[\s",]|$)/g, "TIME");
    // The width of a table's column depends on the time in it.
    return /│.*TIME/.test(shown) ? shown.replaceAll(/─+/g, "─").replaceAll(/ +/g, " ") : shown;
  }
}

/** Text as it is, other bytes in hexadecimal. */
function printed(bytes: Buffer): string {
  const text = bytes.toString();
  const isText = Buffer.from(text).equals(bytes) && !/[^\P{C}\n]/u.test(text);
  return isText ? text : `${bytes.toString("hex")} (hexadecimal)\n`;
}

/** Server errors are compared exactly. A command's own errors may differ, but must be present. */
function complaint(err: string): string {
  const last = err.trimEnd().split("\n").at(-1) ?? "";
  if (last === "") return "";
  return /^Error: .*etcdserver: /.test(last) ? `${last}\n` : "(an error)\n";
}

test.each(Object.entries(PARTS))("%s", async (name, steps) => {
  const names = new Names();
  const lines: string[] = [];
  for (const [line, input = ""] of steps) {
    const args = line.split(" ").map((word) => (word === '""' ? "" : names.argument(word)));
    const { code, out, err } = await runQuorate(args, {
      input,
      env: { ETCDCTL_ENDPOINTS: cluster.addresses[0] ?? "" },
      ...(ETCDCTL !== undefined && { program: [ETCDCTL] }),
    });
    const output = names.shown(`${printed(out)}${code === 0 ? "" : complaint(err)}`);
    const ending = output === "" || output.endsWith("\n") ? "" : "(no end of line)\n";
    lines.push(`$ ${line}\n${input}${output}${ending}${code === 0 ? "" : `(exit code ${code})\n`}`);
  }
  const file = `../../transcripts/commands/${name.replaceAll(" ", "-")}.txt`;
  await expect(lines.join("\n")).toMatchFileSnapshot(file);
});
