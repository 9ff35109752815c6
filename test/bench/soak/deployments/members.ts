/** Three Node members with TLS and a backup, to which the clients connect without an edge. */
import type { Deploy } from "./deployment.ts";
import { deploy as deployCluster } from "./edge.ts";

export const deploy: Deploy = (setting) => deployCluster(setting, true);
