/**
 * Lists every flag and setting, so that a new one can't be forgotten. One that must change no result
 * belongs in `support/processes/neutral-options.ts`, with which `test/process/options` runs its suites.
 */
import { expect, test } from "vitest";
import { FLAGS, MEMBER_VARIABLES } from "../../node-runner/config/flags.ts";
import { VARIABLES } from "../../worker/settings/variables.ts";
import {
  NEUTRAL_SERVERLESS_SETTINGS,
  NEUTRAL_VARIABLES,
  neutralFlags,
  type Surroundings,
} from "../support/processes/neutral-options.ts";

const OTHER_FLAGS = {
  "covered: every cluster of the tests sets it": `name data-dir listen-client-urls listen-peer-urls
    advertise-client-urls initial-advertise-peer-urls initial-cluster initial-cluster-state
    initial-cluster-token`,
  "changes results: it is a limit": `quota-backend-bytes max-request-bytes max-txn-ops max-learners
    max-write-response-bytes max-write-scanned-rows max-watches-per-connection
    max-concurrent-streams max-watches-per-caller max-leases-per-caller max-write-bytes-per-caller
    strict-reconfig-check abort-slow-snapshot-downloads QUORATE_STOP_MILLISECONDS`,
  "changes results: it decides who is served, and where": `client-cert-auth trusted-ca-file
    client-crl-file client-cert-allowed-cn client-cert-allowed-hostname auth-token auth-token-ttl
    host-whitelist cors enable-grpc-gateway listen-client-http-urls socket-reuse-port`,
  "changes results: it changes the data, their history or the events": `auto-compaction-mode
    auto-compaction-retention watch-progress-notify-interval feature-gates force-new-cluster
    bump-revision mark-compacted member-set-recover-from member-set-restore-at
    member-set-restore-timeline member-set-restore-bump-revision member-set-start-empty`,
  "not covered: it replaces --initial-cluster": `discovery-srv discovery-srv-name discovery-token
    discovery-endpoints discovery-dial-timeout discovery-request-timeout discovery-user
    discovery-password discovery-cacert discovery-cert discovery-key discovery-insecure-transport
    discovery-insecure-skip-tls-verify member-set-url member-set-size kubernetes-credentials-dir`,
  "not covered: it excludes a covered flag": `auto-tls peer-auto-tls self-signed-cert-validity
    peer-cert-allowed-hostname cipher-suites config-file`,
};

/** The names lack their prefix `QUORATE_`. */
const OTHER_SETTINGS = {
  "covered: the suites derive it from their cluster or key": "PEERS USER PASSWORD JWT_KEYS",
  "changes results: it is a limit": `TIMEOUT_MS QUOTA_BYTES RETENTION STORES_PER_TENANT STALL_MS
    RATE_PER_SECOND MAX_WATCHES_PER_CALLER MAX_LIVE_FUNCTIONS_PER_CALLER MAX_WRITE_BYTES_PER_CALLER
    MAX_LEASES_PER_CALLER MAX_REQUEST_BYTES MAX_TXN_OPS MAX_WRITE_RESPONSE_BYTES
    MAX_WRITE_SCANNED_ROWS MAX_WATCHES`,
  "changes results: it decides who is served, and by which store": `JWKS_URL JWT_ISSUER JWT_AUDIENCE
    JWT_HEADER ORIGINS ANONYMOUS CLUSTER_ID JURISDICTION`,
  "changes results: a gateway's write can fail at a member that is down": "PROBE_EACH_WRITE",
  "not covered: it needs a bucket": "BACKUP_RETENTION BACKUP_KEY BACKUP_KEY_ALSO",
  "not covered: it needs a mixed cluster": "MEMBERS PEER_SECRET PEER_SECRET_ALSO PEER_CERTS",
};

function namesIn(groups: Record<string, string>): string[] {
  return Object.values(groups).flatMap((names) => names.split(/\s+/));
}

test("each flag and variable of a member is listed once", () => {
  const covered = Object.keys({ ...neutralFlags({} as Surroundings), ...NEUTRAL_VARIABLES });
  const all = [...FLAGS.map(({ name }) => name), ...MEMBER_VARIABLES.map(([name]) => name)];
  expect([...covered, ...namesIn(OTHER_FLAGS)].sort()).toEqual(all.sort());
});

test("each setting of a Worker is listed once", () => {
  const others = namesIn(OTHER_SETTINGS).map((name) => `QUORATE_${name}`);
  const all = Object.values(VARIABLES).map(({ name }) => name);
  expect([...Object.keys(NEUTRAL_SERVERLESS_SETTINGS), ...others].sort()).toEqual(all.sort());
});
