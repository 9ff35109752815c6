/** A process of the load. It runs the methods of its `Population` that `load-processes.ts` names. */
import type { Size } from "../options.ts";
import { etcdDriver } from "./etcd-driver.ts";
import { Population } from "./population.ts";
import { quorateDriver } from "./quorate-driver.ts";
import type { Target } from "./session.ts";

const { target, size } = JSON.parse(process.env["SOAK_LOAD"] ?? "") as {
  target: Target;
  size: Size;
};
const driver = target.api === "etcd" ? etcdDriver(target, size) : await quorateDriver(target, size);
const population = new Population(driver, target.addresses, size);

async function respond({ id, method }: { id: number; method: keyof Population }): Promise<void> {
  try {
    process.send?.({ id, result: await population[method]() });
  } catch (error) {
    process.send?.({ id, error: String(error) });
  }
}

process.on("message", (request: Parameters<typeof respond>[0]) => void respond(request));
process.on("disconnect", () => process.exit());
