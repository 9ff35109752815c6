/** Tests that a link's idempotency keys reach the members with the tenant that the edge knows. */
import { expect, test } from "vitest";
import { EMPTY, utf8 } from "../../../../shared/base/bytes.ts";
import { WriteLanes } from "../../../../shared/transport/write-lanes.ts";
import { callerTag } from "../../../../shared/wire/caller-tag.ts";
import {
  decodeCallBatch,
  encodeCallFrame,
  joinFrames,
} from "../../../../shared/wire/link-codec.ts";
import { CallerCounts } from "../../../../worker/auth/caller-limits.ts";
import { Gate } from "../../../../worker/auth/gate.ts";
import { lanesFor } from "../../../../worker/auth/scoped-identity.ts";
import { grantOfProps } from "../../../../worker/api/binding/props.ts";
import { RestrictedLink } from "../../../../worker/auth/restricted-link.ts";

test("a caller can't name another tenant, or the edge's pool", () => {
  const grant = grantOfProps({ write: ["a/"], tenant: "acme" });
  const gate = new Gate({ limits: new CallerCounts(0, {}) }, grant);
  const op = { kind: "deleteRange", key: utf8("a/k"), rangeEnd: EMPTY, previousKv: false } as const;
  const admitted = new RestrictedLink(gate).admit({
    kind: "call",
    id: 1,
    timeoutMilliseconds: 0,
    requireLeader: false,
    request: { method: "deleteRange", op },
    identity: { client: utf8("c"), sequence: 1, floor: 2, tenant: 5, isPooled: true },
  });
  expect(decodeCallBatch(joinFrames([encodeCallFrame(admitted)]))).toMatchObject([
    { identity: { sequence: 1, floor: 2, tenant: callerTag("tenant", "acme"), isPooled: false } },
  ]);
});

test("a tenant's request tells the edge's lanes that the members belong to another cluster", () => {
  const shared = new WriteLanes((count) => new Uint8Array(count));
  const lanes = lanesFor(grantOfProps({ write: ["a/"], tenant: "acme" }), shared);
  lanes.heard(5000, 1n);
  lanes.heard(2, 2n);
  expect(lanes.begin()).toMatchObject({ floor: 2, isPooled: true });
});
