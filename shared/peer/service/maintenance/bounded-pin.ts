/**
 * A pin whose lifetime a client decides, as in the download of a snapshot. While a pin is held, the
 * engine reuses no page, so its file grows with every write, however little data is in use. This pin
 * therefore ends before the file fills a volume that is sized by the quota, and its reads then fail.
 */
import { RpcError } from "../../../api/errors.ts";
import type { Backend, PinnedReader } from "../../../backend/backend.ts";
import type { Host } from "../../host.ts";

const POLL_MILLISECONDS = 250;
/** The file may reach the quota and this share of it, so that a full store can still be saved. */
const MARGIN_SHARE = 0.25;

const OUTGROWN =
  "the snapshot was read so slowly that the database's file outgrew its quota: save it over a faster connection or under fewer writes, or raise --quota-backend-bytes";

export function boundedPin(
  host: Pick<Host, "schedule">,
  backend: Backend,
  quotaBytes: number,
): PinnedReader {
  const pin = backend.pin();
  // An engine that keeps its pins in memory bounds them itself.
  if (backend.pinsAreFull !== undefined || quotaBytes <= 0) return pin;
  const before = backend.sizes();
  const bytesMax = Math.max(
    before.totalBytes,
    (1 + MARGIN_SHARE) * Math.max(quotaBytes, before.inUseBytes),
  );
  let isOutgrown = false;
  const poll = (): void => {
    isOutgrown = backend.sizes().totalBytes > bytesMax;
    if (isOutgrown) pin.release();
    else cancel = host.schedule(POLL_MILLISECONDS, poll);
  };
  let cancel = host.schedule(POLL_MILLISECONDS, poll);
  const held = (): PinnedReader => {
    if (isOutgrown) throw new RpcError("resourceExhausted", OUTGROWN, { code: "limitExceeded" });
    return pin;
  };
  return {
    index: pin.index,
    get: (table, key) => held().get(table, key),
    scan: (table, options, visit) => held().scan(table, options, visit),
    release() {
      cancel();
      pin.release();
    },
  };
}
