/**
 * Today's tools at a store of the last release. It runs in real time, because it bundles that release.
 *
 * @module-tag slow
 */
import { expect, test } from "vitest";
import { examineApp } from "../../../shared/app-health/app-health.ts";
import * as client from "../../../shared/sdk/client/index.ts";
import { rootStore } from "../../../shared/sdk/client/store/connect.ts";
import { labeledCaller } from "../../../shared/transport/labeled-caller.ts";
import type * as Code from "../../support/clients/app-store-code.ts";
import { connectBeside } from "../../support/clients/connect-beside.ts";
import { hasLastRelease, importReleased } from "../../workerd-cluster/scripts.ts";

test.runIf(hasLastRelease())(
  "it accepts calls with a label, and its app is examined",
  async () => {
    const old = await importReleased<typeof Code>("test/support/clients/app-store-code.ts");
    const links = old.collection("links/", { codec: old.json(), indexes: {} });
    await using cluster = await old.startTestCluster({ functions: old.defineFunctions({ links }) });
    const { core } = connectBeside(cluster.connect(), client).scope;
    await using store = rootStore({ ...core, caller: labeledCaller(core.caller, "commands") }, {});
    await store.put("links/records/a", "no JSON");
    await store.put("mails/dead/1000000000000000-a-1", "");
    expect(await examineApp(store.as(client.bytes))).toMatchObject({
      records: { collections: [{ unreadable: 1 }] },
      jobs: { queues: [{ dead: 1 }] },
    });
  },
  120_000,
);
