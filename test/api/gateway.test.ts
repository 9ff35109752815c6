/**
 * The API suite through etcd's JSON gateway: Debian's etcd's own, and Quorate's.
 *
 * @module-tag long
 */
import { describe } from "vitest";
import { CHEAP_PASSWORDS, startEtcd, startQuorate } from "../support/processes/cluster.ts";
import { describeWithTools, etcdLabel } from "../support/processes/tools.ts";
import { GATEWAY_SUITES, gatewayTarget } from "./all-suites.ts";
import { PROGRESS_NOTIFY, runApiSuites } from "./api-suite.ts";

const protocol = "gateway";
const members = 1;

describeWithTools(["etcd"], "API on etcd by its gateway", () => {
  const flags = [
    `--experimental-watch-progress-notify-interval=${PROGRESS_NOTIFY}`,
    CHEAP_PASSWORDS,
  ];
  const start = async () => gatewayTarget(await startEtcd({ flags }));
  runApiSuites({ label: etcdLabel(), protocol, members, start }, GATEWAY_SUITES);
});

describe("API on quorate by its gateway", () => {
  const flags = [`--watch-progress-notify-interval=${PROGRESS_NOTIFY}`, CHEAP_PASSWORDS];
  const start = async () => gatewayTarget(await startQuorate({ flags }));
  runApiSuites({ label: "quorate", protocol, members, start }, GATEWAY_SUITES);
});
