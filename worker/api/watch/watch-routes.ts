/**
 * The routes at /watch. GET streams the messages of `watch-feed.ts` as server-sent events, or as
 * JSON over a WebSocket. Both resume from the last event's id (`Last-Event-ID`, `lastEventId=`).
 *
 * A slow reader gets backpressure: its watch pauses at the member. One that reads nothing for a
 * minute, or that exceeds the isolate's budget (`http/slow-readers.ts`), gets a final `error` event, and
 * resumes as after any disconnect.
 *
 * Server-sent events: comments keep an idle stream open. A browser's EventSource reconnects after
 * every disconnect, but never after a status other than 200. So a transient error, such as an
 * election or a rate limit, is sent to it as an `error` event, and the stream ends. Where tokens
 * are required, it watches with a ticket (`auth/watch-ticket.ts`).
 *
 * WebSocket: each message is { "event", "id", "data" }, and a reader that is too slow is closed
 * with 1013. The runtime doesn't report what was delivered, so the reader must: it answers each {
 * "event": "sync", "id": "<id>" } with the id as text, or the feed pauses. An idle socket gets {
 * "event": "keepalive" }. A page can't read why an upgrade was rejected, so it gets an open socket
 * whose only message is the `error`.
 */
import { rpcError } from "../../../shared/api/errors.ts";
import { storePath } from "../../../shared/api/stores.ts";
import { KeySpace } from "../../../shared/sdk/client/data/keys.ts";
import { demandSockets, openSocket, upgradedBy, wantsSocket } from "../../http/upgrade.ts";
import { authorizeWatch } from "../../auth/grant.ts";
import type { Exchange } from "../exchange.ts";
import { getBasePath } from "../../http/base-path.ts";
import { HttpError } from "../../http/problem.ts";
import { carry } from "./watch-carrier.ts";
import type { AskedWatch, CarrierParts } from "./watch-carrier.ts";
import { EventStream, eventsResponse, returnTime } from "./watch-events.ts";
import { formatPosition, positionOf } from "./watch-feed.ts";
import { SocketFeed } from "./watch-socket.ts";

export async function watchKeys(exchange: Exchange): Promise<Response> {
  const { request, config } = exchange;
  const asked = askedWatch(exchange);
  if (wantsSocket(request)) return overSocket(asked, request);
  const idSuffix = (await config.tickets?.idSuffixOf(request)) ?? "";
  const returnMilliseconds = returnTime(config.platform.random());
  const stream = await carry(
    asked,
    (parts) => new EventStream(parts, { idSuffix, returnMilliseconds }),
  );
  return eventsResponse(stream.body);
}

/** POST /watch: returns a URL at which an EventSource, which can't send a token, may watch the same. */
export async function offerWatch(exchange: Exchange): Promise<Response> {
  const { request, config, grant } = exchange;
  const { selector } = askedWatch(exchange);
  if (grant === undefined) throw rpcError("permissionDenied");
  authorizeWatch(grant, new KeySpace().range(selector));
  const query = new URL(request.url).search.slice(1) + resumedAt(request);
  const ticketed = (await config.tickets?.issue(query, grant, Date.now())) ?? query;
  const url = `${getBasePath(request)}${storePath(config.store?.name)}/watch?${ticketed}`;
  const headers = { location: url, "cache-control": "no-store" };
  return Response.json({ url }, { status: 201, headers });
}

/**
 * A returning reader names its last event in the header that EventSource would send, and resumes
 * after it. The new URL gets only the position, because the rest of the id is a ticket's
 * credential.
 */
function resumedAt({ headers, url }: Request): string {
  const id = headers.get("last-event-id") ?? "";
  if (id === "") return "";
  if (new URL(url).searchParams.has("lastEventId")) {
    throw new HttpError(400, "send Last-Event-ID or lastEventId=, not both");
  }
  return `&lastEventId=${formatPosition(positionOf(id))}`;
}

/** Parses what a request wants to watch, and from which position. */
function askedWatch(exchange: Exchange): AskedWatch {
  const { request, upstream, config, grant, params } = exchange;
  const selector = params.selector();
  const inAddress = params.text("lastEventId");
  if (inAddress !== undefined && inAddress.split(".").length > 2) {
    throw new HttpError(400, "this id is a ticket's: send it in the header Last-Event-ID");
  }
  const lastEventId = request.headers.get("last-event-id") ?? inAddress;
  const resumed =
    lastEventId === undefined || lastEventId === "" ? undefined : positionOf(lastEventId);
  const revision = params.count("revision");
  if (revision === 0) throw new HttpError(400, "revision is 1 or more, or left out");
  const start = resumed ?? (revision === undefined ? undefined : { revision, delivered: 0 });
  return {
    config,
    upstream,
    selector,
    watch: { previous: params.flag("previous"), only: params.oneOf("only", ["put", "delete"]) },
    timeoutMilliseconds: params.timeoutMilliseconds,
    encoding: params.encoding,
    start,
    grant,
  };
}

async function overSocket(asked: AskedWatch, request: Request): Promise<Response> {
  let client: unknown;
  const make = (parts: CarrierParts): SocketFeed => {
    demandSockets(request, "read events instead");
    const opened = openSocket();
    client = opened.client;
    return new SocketFeed(parts, opened.server);
  };
  const socket = await carry(asked, make);
  void socket.run();
  return upgradedBy(request, client);
}
