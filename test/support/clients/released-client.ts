/** Loads the client of release 0.5.0, which has no protection against overload. */
import type { connect } from "../../../shared/sdk/client/index.ts";
import { RELEASE_0_5, importReleased } from "../../workerd-cluster/scripts.ts";

/** Returns the `connect` of 0.5.0. It comes from git's history, so check `hasLastRelease()` first. */
export async function releasedConnect(): Promise<typeof connect> {
  const entry = "shared/sdk/client/index.ts";
  const client = await importReleased<{ connect: typeof connect }>(entry, RELEASE_0_5);
  return client.connect;
}
