/** What the checks of `quorate check platform` share: a scratch store, and the form of a finding. */
import { setTimeout as sleep } from "node:timers/promises";
import { RpcError } from "../../../../../shared/api/errors.ts";
import { storePath } from "../../../../../shared/api/stores.ts";
import type { StoreInfo } from "../../../../../shared/api/stores.ts";
import { connect } from "../../../../../shared/sdk/client/store/connect.ts";
import type { Store } from "../../../../../shared/sdk/client/store/store.ts";
import { requestJson } from "../../../../network/client/cluster-client.ts";
import type { ClusterClient } from "../../../../network/client/cluster-client.ts";
import { EdgeClient } from "../../../../network/client/edge-client.ts";
import type { EdgeOptions } from "../../../../network/client/edge-client.ts";
import { urlOf } from "../../../../network/client/endpoint.ts";
import { platformWith } from "../../../../network/client/link-platform.ts";
import { readMetrics } from "../../../../network/client/member-metrics.ts";
import type { MemberMetrics } from "../../../../network/client/member-metrics.ts";

export const POLL_MILLISECONDS = 250;

export interface Finding {
  /** `unknown`: the check ran, but proves nothing. `skipped`: the deployment doesn't use the feature. */
  readonly result: "ok" | "failed" | "unknown" | "skipped";
  readonly text: string;
}

/** One check, which has a scratch store to itself. */
export interface Check<Line extends string = string> {
  /** The names of its findings in the report. */
  readonly lines: readonly Line[];
  readonly voters: number;
  /** The time for which it only waits. It gets that besides `--timeout`, and runs beside the others. */
  readonly idleMilliseconds?: number;
  run(scratch: Scratch): Promise<Record<Line, Finding>>;
}

/** A named store that exists for one check. Its clients close when `signal` aborts. */
export class Scratch {
  readonly name: string;
  readonly signal: AbortSignal;
  /** What the check is doing, for the progress line and for the report of a failure. */
  step = "creating a store";
  /** How many WebSockets its clients have opened. */
  sockets = 0;
  readonly #options: EdgeOptions;

  /** `options` name the store's own URL. */
  constructor(name: string, options: EdgeOptions, signal: AbortSignal) {
    this.name = name;
    this.signal = signal;
    this.#options = options;
  }

  /** Returns a client with a WebSocket of its own, as an app has. */
  connect(): Store<string> {
    const { endpoints, token, tls, callMilliseconds } = this.#options;
    const platform = platformWith(tls);
    const openSocket = (url: string) => {
      this.sockets += 1;
      return platform.openSocket(url);
    };
    return connect({
      edge: endpoints.map(urlOf).join(),
      token,
      transport: "socket",
      platform: { ...platform, openSocket },
      timeoutMilliseconds: callMilliseconds,
      signal: this.signal,
    });
  }

  /** Returns a client for etcd's API and the HTTP routes; with `memberId`, of that voter alone. */
  admin(memberId?: bigint): ClusterClient {
    this.signal.throwIfAborted();
    const client = new EdgeClient({
      ...this.#options,
      ...(memberId !== undefined && { memberId }),
    });
    this.signal.addEventListener("abort", () => client.close());
    return client;
  }

  async metrics(): Promise<MemberMetrics> {
    const metrics = await readMetrics(this.admin());
    if (metrics !== undefined) return metrics;
    throw new RpcError("unavailable", "the store doesn't serve /metrics");
  }

  /** Counts the puts that the voter has applied since it started. A restart makes the count drop. */
  async putsSinceStart(): Promise<number> {
    return (await this.metrics()).sum("etcd_mvcc_put_total") ?? 0;
  }

  pause(milliseconds: number): Promise<void> {
    return sleep(milliseconds, undefined, { signal: this.signal });
  }
}

/** Repeats a store's idempotent creation or deletion until it is complete. */
export async function changeStore(
  edge: ClusterClient,
  change: { readonly name: string; readonly voters?: number; readonly signal: AbortSignal },
  method: "PUT" | "DELETE",
): Promise<void> {
  const { name, voters, signal } = change;
  const request = { method, path: storePath(name), ...(method === "PUT" && { body: { voters } }) };
  for (;;) {
    const { state } = (await requestJson(edge, request)) as {
      state: StoreInfo["state"] | "deleted";
    };
    if (state === (method === "PUT" ? "ready" : "deleted")) return;
    await sleep(POLL_MILLISECONDS, undefined, { signal });
  }
}

export function secondsText(milliseconds: number): string {
  return `${(milliseconds / 1000).toFixed(1)} s`;
}
