/**
 * Counts the uses of one member, with its log, LMDB and sockets, and writes `costs.json`. The clients
 * run in the same thread, so that the scheduler can't change what a socket's read returns.
 */
import { step } from "./stepped-time.ts";
import { writeFileSync } from "node:fs";
import { connect, type Store } from "../../../node-runner/client.ts";
import { startQuorate } from "../../../node-runner/index.ts";
import type { Costs } from "./counts.ts";
import { grpcUses } from "./grpc-uses.ts";
import { countSystemCalls, countWork } from "./meter.ts";
import { clientUses, fill, type Use, type UseCall, WARM_UP_CALLS } from "./uses.ts";

/** The member's ID is a hash of this URL, so it must not vary. It names a file in the working directory. */
const PEER_URL = "unix://peer:1";
/** LMDB commits a batch a second after its first write. */
const COMMIT_MILLISECONDS = 1000;
const TICK_MILLISECONDS = 100;
const EMPTY_STEPS = 500;

const costs: Costs = {};

async function awaitCommit(): Promise<void> {
  for (let waited = 0; waited < COMMIT_MILLISECONDS; waited += TICK_MILLISECONDS) {
    await step(TICK_MILLISECONDS);
  }
}

/** It ends with LMDB's commit, so that puts pay for it, and later reads find their rows in LMDB. */
async function repeat(call: UseCall, count: number): Promise<void> {
  for (let made = 0; made < count; made += 1) {
    await call();
    await step();
  }
  await awaitCommit();
}

async function countUses(protocol: string, uses: readonly Use[]): Promise<void> {
  for (const use of uses) {
    const call = await use.prepare();
    await step();
    const systemCalls = await countSystemCalls(() => call().then(() => step()));
    await repeat(call, WARM_UP_CALLS);
    const cost = await countWork(use.calls, () => repeat(call, use.calls));
    costs[`${protocol} ${use.name}`] = { systemCalls, ...cost, bytes: cost.bytes - stepBytes };
  }
}

// The steps allocate too, which would make a rise of the product's bytes seem smaller.
const emptySteps = (): Promise<void> => repeat(() => Promise.resolve(), EMPTY_STEPS);
await emptySteps();
const { bytes: stepBytes } = await countWork(EMPTY_STEPS, emptySteps);

// The search for a free port draws random numbers, so the parent process does it.
const port = process.argv[2];
const address = `127.0.0.1:${port}`;
await startQuorate([
  "--data-dir=data",
  "--log-level=error",
  `--listen-client-urls=http://${address}`,
  `--advertise-client-urls=http://${address}`,
  `--listen-peer-urls=${PEER_URL}`,
  `--initial-advertise-peer-urls=${PEER_URL}`,
  `--initial-cluster=default=${PEER_URL}`,
]);
await awaitCommit();
const open = (): Store<string> => connect({ endpoints: [`http://${address}`] });
const store = open();
await fill(store);
await awaitCommit();
await countUses("link", clientUses(store, open));
store.close();
await countUses("gRPC", await grpcUses(address));
writeFileSync("costs.json", JSON.stringify(costs));
process.exit();
