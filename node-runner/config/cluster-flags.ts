/** The flags of the bootstrap and the membership of a cluster. */
import { LIMITS } from "../../shared/base/limits.ts";
import { flag, type Flag } from "./flag.ts";

export const CLUSTER_FLAGS: readonly Flag[] = [
  flag("initial-cluster", "urls", "", "All members of a new cluster: name=url,..."),
  flag("initial-cluster-state", "choice", "new", "new, or existing to join a running cluster.", [
    "new",
    "existing",
  ]),
  flag(
    "initial-cluster-token",
    "text",
    "etcd-cluster",
    "Distinguishes new clusters from each other.",
  ),
  flag(
    "strict-reconfig-check",
    "boolean",
    "true",
    "Rejects membership changes that would lose quorum.",
  ),
  flag("max-learners", "integer", String(LIMITS.learnersMax), "Maximum number of learners."),
  flag(
    "force-new-cluster",
    "boolean",
    "false",
    "Forms a one-member cluster from this member's data, after quorum is lost for good.",
  ),
  flag(
    "bump-revision",
    "integer",
    "0",
    "Added to the revision by --force-new-cluster or --member-set-recover-from, so that none is given out twice.",
  ),
  flag(
    "mark-compacted",
    "boolean",
    "false",
    "Makes watchers reload after such a recovery; goes with --bump-revision.",
  ),
];
