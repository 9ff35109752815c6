/**
 * Runs the interop suites on Quorate, with unmodified etcd clients and with Quorate's own commands.
 *
 * @module-tag long
 */
import { describe } from "vitest";
import { CHEAP_PASSWORDS, startQuorate } from "../support/processes/cluster.ts";
import { describeWithTools } from "../support/processes/tools.ts";
import { etcd3Suite } from "./etcd3-suite.ts";
import { etcdctlSuite, QUORATE } from "./etcdctl-suite.ts";

for (const members of [1, 3]) {
  const start = () => startQuorate({ members, flags: [CHEAP_PASSWORDS] });

  describeWithTools(["etcdctl"], `etcdctl on quorate, ${members} member(s)`, () => {
    etcdctlSuite(members, start);
  });

  describe(`quorate's commands on quorate, ${members} member(s)`, () => {
    etcdctlSuite(members, start, QUORATE);
  });

  describe(`npm etcd3 on quorate, ${members} member(s)`, () => {
    etcd3Suite(start);
  });
}
