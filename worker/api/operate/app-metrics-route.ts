/**
 * `GET /metrics/app`: the app's health in Prometheus' format. It is no part of `/metrics`, because it
 * reads data, and describes the store and not one member. So a scrape of the members costs no more.
 */
import { examineApp } from "../../../shared/app-health/app-health.ts";
import type { AppHealth } from "../../../shared/app-health/app-health.ts";
import type { QueueHealth } from "../../../shared/app-health/queue-health.ts";
import type { CollectionHealth } from "../../../shared/app-health/record-health.ts";
import { shown } from "../../../shared/base/key-name.ts";
import { bytes } from "../../../shared/sdk/client/data/values.ts";
import { rootStore } from "../../../shared/sdk/client/store/connect.ts";
import { OWN_LABELS, labeledCaller } from "../../../shared/transport/labeled-caller.ts";
import { METRICS_TYPE, gaugeText } from "../../http/metrics-text.ts";
import type { Exchange } from "../exchange.ts";
import { checkReader } from "../gateway/member-routes.ts";

export const APP_METRICS_PATH = "/metrics/app";

export async function serveAppMetrics(exchange: Exchange): Promise<Response> {
  // The names of queues are keys, which can be secrets.
  checkReader(exchange, APP_METRICS_PATH, "admin");
  const { upstream } = exchange;
  const core = upstream.route.client.core(labeledCaller(upstream, OWN_LABELS.metrics));
  const health = await examineApp(rootStore(core, {}).as(bytes));
  return new Response(appMetricsText(health), { headers: { "content-type": METRICS_TYPE } });
}

export function appMetricsText({ jobs, records }: AppHealth): string {
  const byQueue = (read: (queue: QueueHealth) => number) =>
    jobs.queues.map((each) => ({ labels: { queue: shown(each.name) }, value: read(each) }));
  const byCollection = (read: (collection: CollectionHealth) => number) =>
    records.collections.map((each) => ({ labels: { collection: each.name }, value: read(each) }));
  return [
    gaugeText(
      "quorate_app_dead_letters",
      "Jobs that have used up their attempts.",
      byQueue(({ dead }) => dead),
    ),
    gaugeText(
      "quorate_app_queue_unattended",
      "Whether the queue has no worker, although a job is overdue or its worker has died.",
      byQueue((each) => Number(each.isOrphaned || each.unattendedSeconds !== undefined)),
    ),
    gaugeText(
      "quorate_app_records_checked",
      "Records in the collection's sample.",
      byCollection(({ checked }) => checked),
    ),
    gaugeText(
      "quorate_app_records_unreadable",
      "Records in the sample that the deployed code can't read.",
      byCollection(({ unreadable }) => unreadable),
    ),
    gaugeText("quorate_app_check_complete", "Whether the check has covered the whole store.", [
      { labels: { part: "queues" }, value: Number(jobs.isComplete) },
      { labels: { part: "records" }, value: Number(records.isComplete) },
    ]),
  ].join("");
}
