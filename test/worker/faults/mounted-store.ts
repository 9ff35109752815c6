/** The Worker of `faulty-voters.ts` under the path `/store`, as an app mounts the edge in its own Worker. */
import { Hono } from "hono";
import { mount } from "hono/mount";
import worker from "./faulty-voters.ts";

export { LeaseHub, PeerObject, Replica, StoreEntrypoint } from "./faulty-voters.ts";

export default new Hono().all(
  "/store/*",
  mount((...call: Parameters<typeof worker.fetch>) => worker.fetch(...call)),
);
