/** Requests a member's reports on its load and its space. */
import { ACTIVITY_METHOD, SPACE_METHOD } from "../../../shared/api/activity.ts";
import type { MemberActivity, SpaceReport } from "../../../shared/api/activity.ts";
import { RpcError } from "../../../shared/api/errors.ts";
import { requestJson } from "./cluster-client.ts";
import type { ClusterClient } from "./cluster-client.ts";

/** Says why there is no report. */
export interface NoReport {
  readonly problem: string;
}

export function readActivity(client: ClusterClient): Promise<MemberActivity | NoReport> {
  return readReport(client, { path: `/v3/${ACTIVITY_METHOD}` });
}

export function readSpace(
  client: ClusterClient,
  timeoutMilliseconds: number,
): Promise<SpaceReport | NoReport> {
  return readReport(client, { path: `/v3/${SPACE_METHOD}`, timeoutMilliseconds });
}

async function readReport<Report>(
  client: ClusterClient,
  request: { readonly path: string; readonly timeoutMilliseconds?: number },
): Promise<Report | NoReport> {
  try {
    return (await requestJson(client, { ...request, method: "POST", body: {} })) as Report;
  } catch (error) {
    if (!(error instanceof RpcError)) throw error;
    const needs = "it takes an administrator, and the JSON gateway of a release after 0.4.0";
    return { problem: `${error.message} (${needs})` };
  }
}
