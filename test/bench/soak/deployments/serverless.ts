/**
 * A serverless store with the default of one voter, and a backup to R2. A sole voter has nobody to refill
 * from, so its disk is not damaged.
 */
import { localBucket, r2Variables } from "../../../support/backup/commands.ts";
import type { Gauges } from "../record.ts";
import { JWT_KEYS, retentionOf, SECRETS, type Deployment, type Setting } from "./deployment.ts";
import { fetchText, metricOf, storeGauges } from "./gauges.ts";
import { SoakedWorker } from "./soaked-worker.ts";

async function gaugesOf(worker: SoakedWorker): Promise<Gauges> {
  const authorization = `Bearer ${SECRETS.QUORATE_SECRET}`;
  const metrics = await fetchText(`${worker.url}/metrics`, { authorization });
  return {
    ...(await worker.gauges()),
    ...storeGauges(metrics),
    rowsWritten: metricOf(metrics, "quorate_sql_rows_written_total"),
    rowsRead: metricOf(metrics, "quorate_sql_rows_read_total"),
  };
}

export async function deploy(setting: Setting): Promise<Deployment> {
  const worker = await SoakedWorker.start(
    setting,
    { QUORATE_RETENTION: retentionOf(setting.size) },
    { QUORATE_BACKUP: localBucket("backups") },
  );
  const env = {
    ...SECRETS,
    ETCDCTL_TOKEN: SECRETS.QUORATE_SECRET,
    ...r2Variables(worker.miniflareUrl),
  };
  return {
    target: {
      api: "quorate",
      addresses: [worker.url],
      project: setting.project,
      jwtKeys: JWT_KEYS,
    },
    probes: { workerd: () => gaugesOf(worker) },
    faults: [
      { name: "deploy", inject: () => worker.deploy() },
      { name: "restart the voter", inject: () => worker.restartVoter() },
    ],
    backup: { url: "s3://backups/quorate", access: { flags: [`--edge=${worker.url}`], env } },
  };
}
