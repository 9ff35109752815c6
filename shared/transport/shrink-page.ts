/**
 * Page size reduction for large values: a response has a byte limit, whatever number of keys was
 * requested. Pages that set `limitBytes` need it only at members that ignore that.
 */
import type { RpcError } from "../api/errors.ts";

export function isResponseTooLarge(error: unknown): boolean {
  return (error as Partial<RpcError>).code === "responseTooLarge";
}

/** With these options a `list` is one response of any size, so that `fitting` bounds its memory. */
export const ONE_RESPONSE = { limitBytes: 2 ** 32 };

/** Calls `read` with `limit`, and halves the limit until the response fits. */
export async function fitting<Page>(
  limit: number,
  read: (limit: number) => Promise<Page>,
): Promise<Page> {
  try {
    return await read(limit);
  } catch (error) {
    if (!isResponseTooLarge(error) || limit < 2) throw error;
    return fitting(Math.ceil(limit / 2), read);
  }
}
