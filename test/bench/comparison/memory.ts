/**
 * Benchmark of one member's anonymous memory: its peak during a load, and what remains at rest.
 *
 * A real memory limit needs privileges. So the limited member is only told of one, where Node would report a
 * container's, and gets the heap that Node would choose there. The benchmark fails if a sample exceeds the limit.
 */
import { randomBytes } from "node:crypto";
import { EtcdClient } from "../../support/clients/etcd-client.ts";
import { GrpcChannel } from "../../support/clients/rpc-channel.ts";
import type { Member } from "../../support/processes/cluster.ts";
import { putAll } from "./big-store.ts";
import { usageOfAll } from "../process-usage.ts";
import { sleep } from "../load/run.ts";
import { startMembers, type Side } from "./sides.ts";

const MIB = 1024 * 1024;
const LIMIT_MIB = 256;
const LIMITED = {
  NODE_OPTIONS: `--max-old-space-size=${LIMIT_MIB} --import=data:text/javascript,process.constrainedMemory=()=>${LIMIT_MIB * MIB}`,
};
const SAMPLE_MILLISECONDS = 5;
const REST_MILLISECONDS = 9000;
const WRITERS = 16;
const OBJECTS = 10_000;
const VALUE = randomBytes(64 * 1024);
const PATIENT = { timeoutMilliseconds: 120_000 };

type Step = (client: EtcdClient, member: Member) => Promise<unknown>;

/** Each group of steps runs on a fresh member. */
const GROUPS: readonly Readonly<Record<string, Step>>[] = [
  {
    "5000 puts of 64 KiB on 100 keys, compacted": (client) =>
      inParallel(5000, async (number) => {
        const { header } = await client.put({ key: keyOf(number % 100), value: VALUE }, PATIENT);
        if (number % 500 === 499) await client.compact({ revision: header?.revision ?? 0n });
      }),
    "its restart after kill -9": async (_client, member) => {
      await member.kill();
      await member.launch();
      await member.ready();
    },
  },
  {
    "10 000 values of 2 to 10 KB, each written twice": (client) =>
      inParallel(2 * OBJECTS, (number) => {
        // Small objects are the more common ones, and the mean is 5 KB.
        const bytes = 2000 * 5 ** (((number * 7919) % OBJECTS) / OBJECTS);
        return client.put(
          { key: keyOf(number % OBJECTS), value: VALUE.subarray(0, bytes) },
          PATIENT,
        );
      }),
    "then five clients list them all at once": (_client, { address }) =>
      inParallel(5, async () => {
        const client = new EtcdClient(new GrpcChannel(address));
        const { kvs } = await client.range({ key: keyOf(0), rangeEnd: Uint8Array.of(0) }, PATIENT);
        client.close();
        if (kvs.length !== OBJECTS) throw new Error(`${kvs.length} of ${OBJECTS} keys are listed`);
      }),
  },
  {
    "100 000 keys of 32 + 256 bytes": (_client, { address }) =>
      putAll(address, { keys: 100_000, seed: 1 }),
  },
];

interface Figures {
  readonly load: string;
  readonly restMib: number;
  readonly peakMib: number;
}

function keyOf(number: number): Uint8Array {
  return Buffer.from(`/registry/pods/default/${number}`);
}

async function inParallel(
  count: number,
  call: (number: number) => Promise<unknown>,
): Promise<void> {
  let next = 0;
  const work = async (): Promise<void> => {
    while (next < count) {
      next += 1;
      await call(next - 1);
    }
  };
  await Promise.all(Array.from({ length: WRITERS }, work));
}

function mibOf(member: Member): number {
  return Math.round(usageOfAll([member.child.pid]).anonymousBytes / MIB);
}

async function measureStep(member: Member, load: string, step: Step): Promise<Figures> {
  const client = new EtcdClient(new GrpcChannel(member.address));
  let peakMib = 0;
  const sampler = setInterval(() => {
    try {
      peakMib = Math.max(peakMib, mibOf(member));
    } catch {
      // During a restart there is no process. If the member has died, the figure at rest throws.
    }
  }, SAMPLE_MILLISECONDS);
  try {
    await step(client, member);
    await sleep(REST_MILLISECONDS);
    return { load, peakMib, restMib: mibOf(member) };
  } finally {
    clearInterval(sampler);
    client.close();
  }
}

async function measureColumn(
  side: Side,
  options: Parameters<typeof startMembers>[2],
): Promise<Figures[]> {
  const column: Figures[] = [];
  for (const group of GROUPS) {
    const cluster = await startMembers(side, 1, options);
    try {
      for (const [load, step] of Object.entries(group)) {
        const figures = await measureStep(cluster.members[0] as Member, load, step);
        console.log(`  ${side}, ${load}: ${cellOf(figures)}`);
        column.push(figures);
      }
    } finally {
      await cluster.stop();
    }
  }
  return column;
}

function cellOf({ restMib, peakMib }: Figures): string {
  return `${restMib} (${peakMib})`;
}

/** Returns the lines of a Markdown table, and whether the limited member has stayed within its limit. */
export async function measureMemory(
  sides: readonly Side[],
  etcd: string | undefined,
): Promise<{ readonly lines: readonly string[]; readonly fits: boolean }> {
  const columns = new Map<string, Figures[]>();
  const limited = sides.includes("quorate") ? await measureColumn("quorate", { env: LIMITED }) : [];
  for (const side of sides) columns.set(side, await measureColumn(side, { etcd }));
  if (limited.length > 0) columns.set(`quorate, limit of ${LIMIT_MIB} MiB`, limited);
  const heads = ["anonymous MiB at rest (peak)", ...columns.keys()];
  const all = [...columns.values()].flat();
  const loads = GROUPS.flatMap((group) => Object.keys(group));
  const rows = loads.map((load) => [load, ...all.filter((each) => each.load === load).map(cellOf)]);
  return {
    lines: [heads, heads.map(() => "---"), ...rows].map((cells) => `| ${cells.join(" | ")} |`),
    fits: limited.every(({ peakMib }) => peakMib < LIMIT_MIB),
  };
}
