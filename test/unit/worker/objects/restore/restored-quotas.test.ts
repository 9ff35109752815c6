/** A restore stores its quotas together with their keys, so that no damage between the two can hide them. */
import { expect, test } from "vitest";
import { type Bytes, eightBytes, textOf, utf8 } from "../../../../../shared/base/bytes.ts";
import { createStore } from "../../../../../shared/mvcc/mvcc-store.ts";
import { PieceWriter } from "../../../../../shared/peer/backup/restore-protocol.ts";
import { MemberTable, TERM_KEY } from "../../../../../shared/peer/state/member-table.ts";
import { PrefixQuotas } from "../../../../../shared/peer/state/prefix-quotas.ts";
import { QUOTAS } from "../../../../../shared/wire/quota-keys.ts";
import { Participant } from "../../../../../worker/objects/restore/participant.ts";
import { newSession } from "../../../../../worker/objects/restore/restore-calls.ts";
import { SqlBackend } from "../../../../../worker/sql/sql-backend.ts";
import { NodeSql } from "../../../../support/disks/node-sql.ts";
import { TestStore } from "../../../mvcc/support.ts";
import { startDriven } from "../../../peer/driven-cluster.ts";

const PREFIXES = Array.from({ length: 70 }, (_, number) => `tenant${100 + number}/`);

function snapshotPieces() {
  const backend = new SqlBackend(new NodeSql());
  const source = new TestStore(backend);
  const set = (prefix: string, value: string) =>
    source.write((txn) => txn.put(utf8(QUOTAS + prefix), utf8(value), 0n));
  for (const prefix of [...PREFIXES, "invalid/"]) set(prefix, '{"keysMax":1}');
  for (const prefix of PREFIXES) set(prefix, '{"keysMax":2}');
  set("invalid/", "no limits");
  const writer = new PieceWriter();
  for (const table of ["key", "revision"] as const) {
    backend.scan(table, {}, (key, value) => {
      writer.put(table, key, value);
      return true;
    });
  }
  return writer.finish();
}

test("a restored voter counts every quota without a scan of their keys", async () => {
  const { leader, settled } = await startDriven({ members: 1 });
  const { peer, backend: former } = await leader();
  const members = new MemberTable(former);
  const sql = new NodeSql();
  const backend = new SqlBackend(sql);
  backend.apply(1, (writer) => new MemberTable(backend).setVersion(members.version, writer));
  const participant = new Participant({
    sql,
    number: 0,
    serving: async () => ({ peer, backend }),
    isVoter: () => true,
    report: () => {},
    call: async () => true,
    after: () => () => {},
    restart: () => {},
  });
  const session = newSession(0);
  const pieces = snapshotPieces();
  await participant.open(session);
  for (const [number, piece] of pieces.entries()) await participant.stage(session, number, piece);
  const membership = JSON.stringify(new MemberTable(backend).membership);
  const point = { pieces: pieces.length, index: 10_000, term: 100, membership };
  const clusterRows = new PieceWriter();
  clusterRows.put("meta", TERM_KEY, eightBytes(point.term));
  await settled(participant.install(session, point, clusterRows.finish()[0] as Bytes));

  const quotas = new PrefixQuotas(backend, createStore(backend), members);
  const counted = PREFIXES.map(() => {
    const quota = quotas.uncounted;
    if (quota !== undefined) quotas.counted({ ...quota, kind: "quotaCount" });
    return quota && [textOf(quota.prefix), quota.limits.keysMax];
  });
  expect(counted).toEqual(PREFIXES.map((prefix) => [prefix, 2]));
  expect(quotas.size).toBe(PREFIXES.length);
});
