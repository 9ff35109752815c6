/** `npm run bench -- --reconnect`: a crowd loses all its sockets at once, at real processes with a share of a core. */
import { parseArgs } from "node:util";
import { WebSocket } from "ws";
import type { SocketLike } from "../../../shared/transport/platform.ts";
import { disconnectCrowd, gatherCrowd } from "../../support/crowd.ts";
import { readOrExit } from "../../support/usage.ts";
import { folderOf, loadCheckout, ROOT, type Checkout } from "../against/checkout.ts";
import { usageOfAll } from "../process-usage.ts";
import { loadLine, machineLine } from "../report.ts";
import { BenchWorker } from "../serverless/serverless-worker.ts";
import { startCheckout } from "../comparison/sides.ts";
import { limitCpu } from "./cpu-limit.ts";

const CASES = ["serverless", "edge", "member"] as const;
const HELP = `npm run bench -- --reconnect [options]
Cuts the sockets of default clients, each of which has a watch and a lease of 60 s. A case takes 90 s.

  --only REGEXP           the cases to run, of: ${CASES.join(", ")}
  --clients 300           the size of the crowd
  --share 0.15            the share of a core that each server process gets from the cut on
  --commit COMMIT         measures that commit's servers and client instead of this checkout's
  --client-commit COMMIT  takes only the client from that commit
  --profile PREFIX        writes the Worker's CPU profile to PREFIX-CASE.cpuprofile
`;
const TABLE_HEAD = `| Deployment | Connected after 60 s | Seconds until all were | Dials per client | Leases lost | CPU ms per client |
|---|--:|--:|--:|--:|--:|`;

function readOptions(args: string[]) {
  const string = { type: "string" } as const;
  const boolean = { type: "boolean" } as const;
  const options = {
    reconnect: boolean,
    only: string,
    clients: string,
    share: string,
    commit: string,
    "client-commit": string,
    profile: string,
    help: boolean,
  };
  const { values } = parseArgs({ args, options });
  const share = Number(values.share ?? 0.15);
  if (!(share > 0 && share <= 1)) throw new Error("--share must be above 0 and at most 1");
  const clients = Number(values.clients ?? 300);
  if (!Number.isInteger(clients) || clients < 1)
    throw new Error("--clients must be a positive integer");
  const cases = CASES.filter((name) => new RegExp(values.only ?? "").test(name));
  if (cases.length === 0) throw new Error("--only matches no case");
  return { ...values, share, clients, cases };
}

/** Opens the clients' sockets, so that it can count and cut them. */
class Network {
  readonly #sockets = new Set<WebSocket>();
  #dials = 0;

  readonly openSocket = (url: string): SocketLike => {
    const socket = new WebSocket(url);
    this.#dials += 1;
    this.#sockets.add(socket);
    socket.on("close", () => this.#sockets.delete(socket));
    return socket;
  };

  dials(): number {
    return this.#dials;
  }

  disconnect(): void {
    for (const socket of this.#sockets) socket.terminate();
  }
}

async function startServers(
  name: (typeof CASES)[number],
  { executable, script }: Checkout,
  { inspected, stack }: { inspected: boolean; stack: AsyncDisposableStack },
) {
  const member =
    name === "serverless"
      ? undefined
      : stack.adopt(await startCheckout(executable, 1), (each) => each.stop());
  const peers = member?.addresses.map((address) => `http://${address}`);
  const pids = member?.pids ?? [];
  if (name === "member") return { pids, target: { endpoints: peers } };
  const worker = stack.use(
    await BenchWorker.start({ voters: 1, peers, metered: false, inspected, script }),
  );
  return { pids: [...pids, worker.pid], target: { edge: worker.url }, worker };
}

export async function reconnect(args: string[]): Promise<number> {
  const options = readOrExit(
    () => readOptions(args),
    "npm run bench -- --reconnect --help lists the options",
  );
  if (options.help === true) {
    console.log(HELP);
    return 0;
  }
  const { clients, share, profile, commit, "client-commit": clientCommit } = options;
  using folders = new DisposableStack();
  const checkout = await loadCheckout(commit ? folderOf(commit, folders) : ROOT);
  const { client } = clientCommit ? await loadCheckout(folderOf(clientCommit, folders)) : checkout;
  const conditions = `${clients} clients, and ${share} of a core for each server process.`;
  console.log(`${machineLine()}. ${conditions} ${loadLine()}\n\n${TABLE_HEAD}`);
  for (const name of options.cases) {
    await using stack = new AsyncDisposableStack();
    const inspected = profile !== undefined;
    const { pids, target, worker } = await startServers(name, checkout, { inspected, stack });
    const network = new Network();
    const platform = { openSocket: network.openSocket };
    const crowd = await gatherCrowd(clients, () =>
      stack.use(client.connect({ ...target, platform })),
    );
    const measure = async (): Promise<void> => {
      const cpuBefore = usageOfAll(pids).cpuSeconds;
      await using _ = limitCpu({ pids, share });
      const { connected, secondsToReturn, dialsPerClient, leasesLost } = await disconnectCrowd(
        crowd,
        network,
      );
      const cpu = (1000 * (usageOfAll(pids).cpuSeconds - cpuBefore)) / clients;
      const seconds = connected === clients ? secondsToReturn.toFixed(0) : "";
      console.log(
        `| ${[name, connected, seconds, dialsPerClient.toFixed(1), leasesLost, cpu.toFixed(1)].join(" | ")} |`,
      );
    };
    await (inspected && worker
      ? worker.profile(`${profile}-${name}.cpuprofile`, measure)
      : measure());
  }
  return 0;
}
