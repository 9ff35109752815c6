/** Names what takes the space, for `doctor`. That reads the whole store, so it is done only if the store fills. */
import type { SpaceUse } from "../../../../shared/api/activity.ts";
import { readSpace } from "../../../network/client/reports.ts";
import { sizeText } from "../../output/show.ts";
import { withClientAt } from "../../target/target.ts";
import type { Target } from "../../target/target.ts";
import { isFilling } from "./doctor-checks.ts";
import type { ClusterReport, Finding } from "./doctor-checks.ts";

const SPACE_MILLISECONDS = 20_000;
const ADVICE = "`quorate top --space` lists the largest keys and prefixes.";

export async function spaceFindings(target: Target, cluster: ClusterReport): Promise<Finding[]> {
  if (!isFilling(cluster)) return [];
  const space = await withClientAt(target, (client) => readSpace(client, SPACE_MILLISECONDS));
  const texts =
    "problem" in space
      ? [`what takes the space is unknown: ${space.problem}`]
      : [...largest("key", space.keys), ...largest("prefix", space.prefixes)];
  return texts.length === 0 ? [] : [{ level: "warning", text: texts.join("; "), advice: ADVICE }];
}

function largest(noun: string, [use]: readonly SpaceUse[]): string[] {
  if (use === undefined) return [];
  const size = `${sizeText(use.bytes)}, of which ${sizeText(use.historyBytes)} is history`;
  return [`the largest ${noun} is "${use.name}" with ${size}`];
}
