/**
 * The health of an app, for `doctor`, the console and `/metrics/app`: its job queues, and whether the
 * deployed code can read its records. The console refreshes those two parts at different intervals.
 *
 * An examination is an ordinary client. It writes nothing, sees only what its caller may read, and also
 * works on a store of the previous release. Its calls and their sizes are bounded, so in a large store
 * it is a sample, and each part of the result says whether it is complete.
 */
import type { Bytes } from "../base/bytes.ts";
import type { Store } from "../sdk/client/store/store.ts";
import { keyReaderOf } from "./key-reader.ts";
import { QueueMonitor } from "./queue-health.ts";
import type { QueueSurvey } from "./queue-health.ts";
import { surveyRecords } from "./record-health.ts";
import type { RecordSurvey } from "./record-health.ts";

export interface AppHealth {
  readonly jobs: QueueSurvey;
  readonly records: RecordSurvey;
}

export async function examineApp(store: Store<Bytes>): Promise<AppHealth> {
  const jobs = await new QueueMonitor(store).survey(keyReaderOf(store), []);
  return { jobs, records: await surveyRecords(store) };
}
