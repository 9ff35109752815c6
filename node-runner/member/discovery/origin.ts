/**
 * Determines a member's identity and its initial members. They come from the data directory if it
 * has data. Otherwise they come from --initial-cluster, DNS, a discovery service, or the running
 * cluster that the member joins.
 */
import type { ConnectionOptions } from "node:tls";
import type { PeerConfig } from "../../../shared/peer/peer.ts";
import type { Config } from "../../config/config.ts";
import { ConfigError } from "../../config/values.ts";
import { DataDirectoryError, type DirectoryIdentity } from "../../storage/data-dir/identity.ts";
import { identityOf } from "../../storage/data-dir/storage.ts";
import type { Logger } from "../../system/logging/logger.ts";
import {
  bootstrapIdentity,
  type ClusterIdentity,
} from "../../storage/data-dir/cluster-identity.ts";
import { placeProblem } from "./same-host.ts";

/** Maps member names to peer URLs. */
type InitialMembers = Config["initialCluster"];

export class Origin {
  readonly #config: Config;
  readonly #logger: Logger;
  readonly #tls: () => ConnectionOptions;
  #found: Promise<InitialMembers> | undefined;

  /** `tls` returns the options for dialling members. */
  constructor(config: Config, options: { logger: Logger; tls: () => ConnectionOptions }) {
    this.#config = config;
    this.#logger = options.logger;
    this.#tls = options.tls;
  }

  async identity(): Promise<DirectoryIdentity> {
    const { name, dataDir, initialClusterToken: token } = this.#config;
    const stored = identityOf(dataDir);
    if (stored !== undefined) return stored;
    if (this.#config.initialClusterState === "new") {
      const initialCluster = await this.#initialMembers();
      // Discovery has already matched this member by its advertised URLs.
      if (this.#config.discovery === undefined) await this.#checkPeerUrls();
      return { ...bootstrapIdentity({ name, token, initialCluster }), token };
    }
    const { clusterId, memberId } = await this.#joined();
    return { clusterId, memberId, token };
  }

  /** For a member without data, returns the members to bootstrap with or to join through. */
  async firstMembers(
    identity: DirectoryIdentity,
  ): Promise<Partial<Pick<PeerConfig, "bootstrapMembers" | "joinThrough">>> {
    const { name, dataDir, initialClusterToken: token } = this.#config;
    // A joining member has no member list until its first snapshot, and may restart before that.
    if (this.#config.initialClusterState === "existing") {
      return { joinThrough: (await this.#joined()).members };
    }
    const initialCluster = await this.#initialMembers();
    const bootstrap = initialCluster.has(name)
      ? bootstrapIdentity({ name, token, initialCluster })
      : undefined;
    if (bootstrap?.clusterId === identity.clusterId && bootstrap.memberId === identity.memberId) {
      return { bootstrapMembers: bootstrap.members };
    }
    throw new DataDirectoryError(
      `${dataDir} was initialized with other flags, and holds no data yet: remove it, and start again, or give ` +
        "--initial-cluster, --initial-cluster-token and --initial-cluster-state as they were",
    );
  }

  /** Discovery runs at most once, and only when needed. */
  #initialMembers(): Promise<InitialMembers> {
    return (this.#found ??= this.#findInitialMembers());
  }

  async #findInitialMembers(): Promise<InitialMembers> {
    const { discovery, initialCluster } = this.#config;
    if (discovery === undefined) return initialCluster;
    if ("token" in discovery) {
      const { registeredCluster } = await import("./discovery-service.ts");
      return registeredCluster(this.#config, discovery, this.#logger);
    }
    const { clusterFromDns } = await import("./dns-discovery.ts");
    return clusterFromDns(this.#config, discovery, this.#logger);
  }

  /** Fetches the member list from the running cluster. */
  async #joined(): Promise<ClusterIdentity> {
    const { joinedCluster } = await import("./joined-cluster.ts");
    const { name, peerSecret } = this.#config;
    const config = { name, peerSecret, initialCluster: await this.#initialMembers() };
    return joinedCluster({ config, tls: this.#tls });
  }

  /** Checks that --initial-cluster and --initial-advertise-peer-urls agree about this member. */
  async #checkPeerUrls(): Promise<void> {
    const { name, initialCluster, initialAdvertisePeerUrls: advertised } = this.#config;
    const problem = await placeProblem(name, { own: initialCluster.get(name) ?? [], advertised });
    if (problem !== undefined) throw new ConfigError(problem);
  }
}
