/**
 * Discovers a new cluster's members through DNS (--discovery-srv). SRV records hold no member
 * names: this member recognizes itself by its address, and names the others by theirs until they
 * publish their names.
 */
import type { Config } from "../../config/config.ts";
import type { Logger } from "../../system/logging/logger.ts";
import { resolvedUrls } from "./same-host.ts";
import { findPlaces, type SrvDiscovery } from "../../network/srv-records.ts";

/** Returns peer URLs by member name. Throws an error that says what is missing in DNS. */
export async function clusterFromDns(
  config: Pick<Config, "name" | "initialAdvertisePeerUrls">,
  discovery: SrvDiscovery,
  logger: Pick<Logger, "report">,
): Promise<ReadonlyMap<string, readonly string[]>> {
  const { urls, missing } = await findPlaces("etcd-server", discovery);
  const problems = missing.map(({ problem }) => problem).join("; ");
  // A member with a partial list would bootstrap a separate cluster.
  if (urls.length === 0 || missing.some(({ isCertain }) => !isCertain)) {
    throw new Error(`--discovery-srv: can't discover the members through DNS (${problems})`);
  }
  const advertised = config.initialAdvertisePeerUrls;
  const own = new Set((await Promise.all(advertised.map(resolvedUrls))).flat());
  const cluster = new Map<string, string[]>();
  for (const url of urls) {
    const isOwn = (await resolvedUrls(url)).some((place) => own.has(place));
    const name = isOwn ? config.name : new URL(url).host;
    cluster.set(name, [...(cluster.get(name) ?? []), url]);
  }
  if (!cluster.has(config.name)) {
    throw new Error(
      `cannot find local etcd member "${config.name}" in SRV records: they have ${urls.join(", ")}, and ` +
        `--initial-advertise-peer-urls is ${advertised.join(",")}`,
    );
  }
  const found = [...cluster].flatMap(([name, places]) => places.map((url) => `${name}=${url}`));
  logger.report("info", "discovered the members through DNS", {
    "initial-cluster": found.join(","),
  });
  return cluster;
}
