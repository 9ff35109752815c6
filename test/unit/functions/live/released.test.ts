/**
 * Live functions with a page, an edge or a store of the last release, bundled from git's history.
 *
 * @module-tag slow
 */
import { beforeAll, describe, expect, onTestFinished, test } from "vitest";
import type { Bytes } from "../../../../shared/base/bytes.ts";
import type { LinkPort, LinkSession } from "../../../../shared/peer/link/link-service.ts";
import type { FunctionTx, SharedTx } from "../../../../shared/sdk/client/index.ts";
import type { TestMember } from "../../../../shared/sdk/testing/index.ts";
import { decodeCbor, encodeCbor } from "../../../../shared/wire/cbor.ts";
import * as current from "../../../support/clients/live-code.ts";
import { hasLastRelease, importReleased } from "../../../workerd-cluster/scripts.ts";
import { useVirtualTime } from "../../../support/virtual-time.ts";

const WAIT = { timeout: 10_000, interval: 5 };
/** An edge numbers its own calls and streams from here. */
const EDGE_NUMBERS = 2 ** 50;
const MOVED_NUMBERS = 2 ** 40;

function renumbered(batch: Bytes, from: number, to: number): Bytes {
  const frames = decodeCbor(batch) as unknown[][];
  for (const frame of frames) {
    if (Number(frame[1]) >= from) frame[1] = Number(frame[1]) - from + to;
  }
  return encodeCbor(frames);
}

/** A test member has an edge of its own, which refuses the numbers of another. */
function linkTo(member: TestMember, subject: string, port: LinkPort): LinkSession {
  const socket = member.openSocket({ subject, tenant: subject, isAdmin: false });
  socket.addEventListener("message", ({ data }) => {
    port.send(renumbered(new Uint8Array(data as ArrayBuffer), MOVED_NUMBERS, EDGE_NUMBERS));
  });
  const receive = (batch: Bytes) => socket.send(renumbered(batch, EDGE_NUMBERS, MOVED_NUMBERS));
  return { receive, closed: () => socket.close() } as LinkSession;
}

const note = (tx: SharedTx) => tx.get("note");

let released: typeof current;
// Bundling does real I/O, so it must end before virtual time begins.
beforeAll(async () => {
  if (hasLastRelease()) released = await importReleased("test/support/clients/live-code.ts");
}, 120_000);

describe.skipIf(!hasLastRelease())("viewers get changes and lose access", () => {
  useVirtualTime();

  test.for(["page", "edge", "store"])("with the last release's %s", async (old) => {
    const codeOf = (part: string) => (part === old ? released : current);
    const [page, edge, voter] = [codeOf("page"), codeOf("edge"), codeOf("store")];
    const view = voter.defineFunction({
      readOnly: true,
      async run(tx: FunctionTx) {
        if (!(await tx.get(`members/${tx.caller?.subject}`))) throw new Error("not a member");
        return voter === current ? tx.share(note) : note(tx);
      },
    });
    const functions = voter.defineFunctions({ view });
    const cluster = await voter.startTestCluster({ functions, members: 1 });
    onTestFinished(() => cluster.stop());
    const member = cluster.member(0);
    const store = cluster.connect();
    const seen = new Map<string, unknown[]>();
    for (const subject of ["ada", "bob", "eve"]) {
      await store.put(`members/${subject}`, "yes");
      const accept = (port: LinkPort) =>
        edge.withLiveFunctions(port, (inner) => linkTo(member, subject, inner));
      const openSocket = () => new edge.MemorySocket(accept, () => undefined);
      const client = page.connect({
        endpoints: member.url,
        platform: { openSocket },
        ordered: true,
      });
      onTestFinished(() => client.close());
      const live = new page.LiveFunction(page.functionsOf<typeof functions>(client).view);
      const values: unknown[] = [];
      seen.set(subject, values);
      live.subscribe(({ value, error }) => values.push(error?.message ?? value));
      await live.ready;
    }
    const shown = () => [...seen.values()].map((values) => values.at(-1));
    for (const text of ["one", "two"]) {
      await store.put("note", text);
      await expect.poll(shown, WAIT).toEqual([text, text, text]);
    }
    await store.txn({ do: [store.op.put("note", "secret"), store.op.remove("members/eve")] });
    await expect.poll(shown, WAIT).toEqual(["secret", "secret", "not a member"]);
    expect(seen.get("eve")).not.toContain("secret");
  });
});
