/**
 * Detects an edge whose runtime serves no WebSockets, such as a Lambda function. The client then
 * sends calls by POST and watches by server-sent events, for the rest of its life.
 *
 * A browser doesn't reveal why a WebSocket failed, so the client asks with an empty POST. Only such
 * an edge responds with 501, so an outage never causes the fallback.
 */
import { EMPTY } from "../base/bytes.ts";
import * as LIMITS from "../base/link-limits.ts";
import { limit, within } from "../base/time/timers.ts";
import { postUrl } from "./endpoints.ts";
import type { ClientPlatform } from "./platform.ts";

export class HttpFallback {
  isOn = false;
  readonly #isEdge: boolean;
  /** Aborts the probe in flight. */
  #aborter: AbortController | undefined;

  /** Unless the app has named an edge, only an endpoint that has refused with 501 is asked. */
  constructor({ isEdge }: { isEdge: boolean }) {
    this.#isEdge = isEdge;
  }

  /** Whether a WebSocket that failed for this reason is worth a probe. */
  suspects(reason: string): boolean {
    return this.#isEdge || /[ (]501\b/.test(reason);
  }

  /** Resolves within two seconds. On a slow network the probe continues, and may call `turnedOn` later. */
  async probe(platform: ClientPlatform, endpoint: string, turnedOn: () => void): Promise<void> {
    if (this.#aborter) return;
    const bounds = { milliseconds: LIMITS.clientConnectMilliseconds };
    const asked = this.#ask(platform, endpoint, turnedOn);
    await within(asked, bounds, () => new Error()).catch(() => undefined);
  }

  cancel(): void {
    this.#aborter?.abort();
  }

  async #ask(platform: ClientPlatform, endpoint: string, turnedOn: () => void): Promise<void> {
    const aborter = (this.#aborter = new AbortController());
    const off = limit({ milliseconds: LIMITS.clientHandshakeMilliseconds }, () => aborter.abort());
    try {
      const response = await platform.fetch(`${postUrl(endpoint)}?sockets`, {
        method: "POST",
        headers: { "content-type": "application/cbor" },
        body: EMPTY,
        signal: aborter.signal,
      });
      this.isOn ||= response.status === 501;
      if (this.isOn) turnedOn();
      await response.arrayBuffer();
    } catch {
      // The edge is unreachable, which the WebSocket's error reports.
    } finally {
      off();
      this.#aborter = undefined;
    }
  }
}
