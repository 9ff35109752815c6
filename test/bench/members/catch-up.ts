/**
 * Benchmark of what a joining member costs a serving cluster. One member with many keys (32 bytes,
 * values of 256) takes puts, first alone and then while a learner catches up from a snapshot. It
 * prints the leader's longest event-loop stall (`metered-member.ts`), the p99 of the puts in both
 * phases, and the time to catch up.
 *
 *     npm run bench -- catch-up [--keys 1000000] [--seconds 8] [--clients 20] [--seed N]
 *
 * It exits with 1 if a put failed or a stall exceeded 50 ms.
 */
import { parseArgs } from "node:util";
import { startQuorate, type Member } from "../../support/processes/cluster.ts";
import { EtcdClient } from "../../support/clients/etcd-client.ts";
import { GrpcChannel } from "../../support/clients/rpc-channel.ts";
import { putAll } from "../comparison/big-store.ts";
import { runLoad } from "../load/load.ts";
import { METERED_MEMBER, takeLongestStall } from "./metered-stalls.ts";
import { loadLine, machineLine } from "../report.ts";
import type { LoadResult, WindowResult } from "../load/run.ts";
import { sleep } from "../load/run.ts";

const STALL_MILLISECONDS_MAX = 50;
const WARMUP_MILLISECONDS = 2000;
const SETTLE_MILLISECONDS = 3000;
const CATCH_UP_MILLISECONDS_MAX = 300_000;

const { values } = parseArgs({
  options: {
    keys: { type: "string", default: "1000000" },
    seconds: { type: "string", default: "8" },
    clients: { type: "string", default: "20" },
    seed: { type: "string", default: String(Date.now() % 2 ** 31) },
  },
});
const [keys, seconds] = [Number(values.keys), Number(values.seconds)];
const [clients, seed] = [Number(values.clients), Number(values.seed)];

interface Phase {
  readonly load: LoadResult;
  readonly stallMilliseconds: number;
}

async function measure(leader: Member, round: number): Promise<Phase> {
  await takeLongestStall(leader);
  const load = await runLoad({
    addresses: [leader.address],
    clients,
    connections: Math.ceil(clients / 10),
    workload: "put",
    seed: seed + round,
    windows: [{ waitMilliseconds: WARMUP_MILLISECONDS, measureMilliseconds: seconds * 1000 }],
  });
  return { load, stallMilliseconds: (await takeLongestStall(leader)).cpuMilliseconds };
}

/** Returns the milliseconds until the learner has everything that the leader has now. */
async function caughtUp(leader: Member, learner: Member, since: number): Promise<number> {
  const [source, target] = [leader, learner].map(
    ({ address }) => new EtcdClient(new GrpcChannel(address)),
  ) as [EtcdClient, EtcdClient];
  try {
    const wanted = (await source.status()).raftAppliedIndex;
    for (;;) {
      const status = await target.status().catch(() => undefined);
      if (status !== undefined && status.raftAppliedIndex >= wanted)
        return performance.now() - since;
      if (performance.now() - since > CATCH_UP_MILLISECONDS_MAX) throw new Error("never caught up");
      await sleep(50);
    }
  } finally {
    source.close();
    target.close();
  }
}

const windowOf = ({ windows }: LoadResult) => windows[0] as WindowResult;

function phaseLine(name: string, { load, stallMilliseconds }: Phase): string {
  const { callsPerSecond, p50Milliseconds: p50, p99Milliseconds: p99 } = windowOf(load);
  return (
    `${name}: ${Math.round(callsPerSecond)} puts/s, p50 ${p50.toFixed(1)} ms, p99 ${p99.toFixed(1)} ms, ` +
    `longest stall ${stallMilliseconds.toFixed(1)} ms of work`
  );
}

console.log(`seed ${seed}; ${machineLine()}`);
const cluster = await startQuorate({ members: 1, program: METERED_MEMBER });
try {
  const [leader] = cluster.members as [Member];
  await putAll(leader.address, { keys, seed });
  await sleep(SETTLE_MILLISECONDS);
  const alone = await measure(leader, 1);
  console.log(phaseLine(`with ${keys} keys, alone`, alone));
  const learner = await cluster.prepare([leader]);
  const client = new EtcdClient(new GrpcChannel(leader.address));
  await client.memberAdd({ peerURLs: [learner.peerUrl], isLearner: true });
  const began = performance.now();
  await learner.launch();
  const [joining, took] = await Promise.all([measure(leader, 2), caughtUp(leader, learner, began)]);
  client.close();
  console.log(phaseLine("while a learner joins", joining));
  const ratio = windowOf(joining.load).p99Milliseconds / windowOf(alone.load).p99Milliseconds;
  console.log(
    `p99 ratio ${ratio.toFixed(2)}; caught up ${(took / 1000).toFixed(1)} s after its start`,
  );
  console.log(loadLine());
  const errors = alone.load.errors + joining.load.errors;
  if (errors > 0) console.log(`${errors} puts failed: ${joining.load.firstError}`);
  const tooLong = joining.stallMilliseconds > STALL_MILLISECONDS_MAX;
  if (errors > 0 || tooLong) process.exitCode = 1;
} finally {
  await cluster.stop();
}
