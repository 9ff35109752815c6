/**
 * Runs the API suite on the first `etcd` in PATH, usually Debian's, to validate the suite itself.
 *
 * @module-tag extended
 * @module-tag long
 */
import { CHEAP_PASSWORDS, startEtcd } from "../support/processes/cluster.ts";
import { describeWithTools, etcdLabel } from "../support/processes/tools.ts";
import { ALL_SUITES, clusterTarget } from "./all-suites.ts";
import { PROGRESS_NOTIFY, runApiSuites } from "./api-suite.ts";

/** The flag was an experimental one up to etcd 3.5. */
const prefix = /^etcd 3\.[45]$/.test(etcdLabel()) ? "experimental-" : "";
const flags = [`--${prefix}watch-progress-notify-interval=${PROGRESS_NOTIFY}`, CHEAP_PASSWORDS];

for (const members of [1, 3]) {
  describeWithTools(["etcd"], `API on etcd, ${members} member(s)`, () => {
    const start = async () => clusterTarget(await startEtcd({ members, flags }));
    runApiSuites({ label: etcdLabel(), members, start }, ALL_SUITES);
  });
}
