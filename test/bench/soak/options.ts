/** The command line of `npm run bench -- --soak`. */
import { parseArgs } from "node:util";

export const HELP = `npm run bench -- --soak LIST [options]
Runs the packed package under many connected clients. The first half of a run has faults, and the second has none, so
that leaks show. It exits with 1 on a violation, a lost lease, growth that doesn't level off, or a wrong backup.

  --soak LIST       the deployments, one after another: members (three on Node), edge (before those), serverless,
                    and etcd (three members under the same keys, leases and watches, without faults)
  --seconds 3600    the length of each run, after the keys are written and the clients have connected
  --keys 1000000    keys, with values of 100 bytes
  --clients 2000    clients, each with its own socket, token, lease and watch
  --ttl 60          the TTL of their leases, in seconds
  --calls 20        calls a second of all clients together: half are gets, and half are puts
  --churn 1         how many clients, locks, TTL keys and jobs come and go each second, under new names
  --quick           other defaults, for CI: 30 seconds, 5000 keys, 30 clients, 10 calls
  --plant-leak N    makes the Worker keep N bytes for each request, to show that the run then fails
  --etcd PATH       the etcd to run, instead of the one in PATH
  --out DIR         the folder for each run's samples and for the plot (soak-results)
  --replay          runs nothing, and makes the verdicts and the plot again from the samples in that folder
`;

const KINDS = ["members", "edge", "serverless", "etcd"] as const;
export type Kind = (typeof KINDS)[number];

const FULL = { seconds: 3600, keys: 1_000_000, clients: 2000, ttl: 60, calls: 20, churn: 1 };
const QUICK = { ...FULL, seconds: 30, keys: 5000, clients: 30, calls: 10 };
export type Size = Readonly<typeof FULL>;

export interface SoakOptions {
  readonly kinds: readonly Kind[];
  readonly size: Size;
  readonly leakBytes: number | undefined;
  readonly etcd: string | undefined;
  readonly out: string;
  readonly isReplay: boolean;
}

function kindOf(name: string): Kind {
  const kind = KINDS.find((each) => each === name);
  if (kind === undefined) throw new Error(`--soak: ${name} is not one of ${KINDS.join(", ")}`);
  return kind;
}

export function readOptions(args: string[]): SoakOptions {
  const string = { type: "string" } as const;
  const boolean = { type: "boolean" } as const;
  const { values } = parseArgs({
    args,
    options: {
      soak: string,
      seconds: string,
      keys: string,
      clients: string,
      ttl: string,
      calls: string,
      churn: string,
      "plant-leak": string,
      etcd: string,
      out: string,
      quick: boolean,
      replay: boolean,
    },
  });
  const count = (flag: keyof Size | "plant-leak"): number | undefined => {
    const text = values[flag];
    if (text === undefined) return undefined;
    if (!/^[1-9]\d*$/.test(text)) throw new Error(`--${flag}: ${text} is not a positive integer`);
    return Number(text);
  };
  const size = { ...(values.quick === true ? QUICK : FULL) };
  for (const flag of Object.keys(size) as (keyof Size)[]) size[flag] = count(flag) ?? size[flag];
  return {
    kinds: (values.soak ?? "").split(",").map(kindOf),
    size,
    leakBytes: count("plant-leak"),
    etcd: values.etcd,
    out: values.out ?? "soak-results",
    isReplay: values.replay ?? false,
  };
}
