/** The entry point of `npm run bench -- --soak`. `options.ts` has its help, and `soak-run.ts` the course of a run. */
import { mkdirSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { CertificateAuthority } from "../../support/processes/certificates.ts";
import { readOrExit } from "../../support/usage.ts";
import { machineLine } from "../report.ts";
import type { Deploy } from "./deployments/deployment.ts";
import { HELP, readOptions, type Kind, type SoakOptions } from "./options.ts";
import { installPacked } from "./packed.ts";
import { plotOf } from "./plot.ts";
import { readRecord, RunRecord, verdictLine } from "./record.ts";
import { SoakRun } from "./soak-run.ts";
import { verdictsOf } from "./verdicts.ts";

const fileOf = ({ out }: SoakOptions, kind: Kind): string => join(out, `${kind}.jsonl`);

async function runAll(options: SoakOptions): Promise<void> {
  mkdirSync(options.out, { recursive: true });
  const project = installPacked();
  const ca = await CertificateAuthority.create(project);
  // Miniflare passes this variable's certificates on to workerd, and reads it when it is imported.
  process.env["NODE_EXTRA_CA_CERTS"] = ca.caFile;
  for (const kind of options.kinds) {
    console.log(`\n${kind}: ${JSON.stringify(options.size)}`);
    const record = new RunRecord(fileOf(options, kind));
    record.add({ type: "start", kind, size: options.size, machine: machineLine() });
    await record.check("run", async () => {
      await using stack = new AsyncDisposableStack();
      const { deploy } = (await import(`./deployments/${kind}.ts`)) as { deploy: Deploy };
      const setting = { ...options, project, ca, stack };
      await new SoakRun(setting, await deploy(setting), record).run();
      return "it has reached its end";
    });
  }
}

/** Returns the exit code. */
export async function soak(args: string[]): Promise<number> {
  if (args.includes("--help")) {
    console.log(HELP);
    return 0;
  }
  const options = readOrExit(
    () => readOptions(args),
    "npm run bench -- --soak --help lists the options",
  );
  if (!options.isReplay) await runAll(options);
  const records = options.kinds.map((kind) => readRecord(fileOf(options, kind)));
  let failed = 0;
  for (const [position, record] of records.entries()) {
    const verdicts = verdictsOf(record);
    console.log(`\n${options.kinds[position]}\n${verdicts.map(verdictLine).join("\n")}`);
    if (verdicts.some(({ isOk }) => !isOk)) failed += 1;
  }
  const plot = join(options.out, "soak.svg");
  writeFileSync(plot, plotOf(records));
  console.log(
    `\nThe plot is ${plot}.\n${records.length - failed} passed, ${failed} failed, 0 skipped`,
  );
  return failed > 0 ? 1 : 0;
}
