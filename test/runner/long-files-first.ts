/** A vitest sequencer that starts the files with the tag `long` first. Vitest's own order goes project by project. */
import { relative } from "node:path";
import { BaseSequencer } from "vitest/node";
import type { TestSpecification } from "vitest/node";
import { ROOT, hasTag } from "./plan.ts";

export class LongFilesFirst extends BaseSequencer {
  override async sort(files: TestSpecification[]): Promise<TestSpecification[]> {
    const sorted = await super.sort(files);
    const long = sorted.filter(({ moduleId }) => hasTag(relative(ROOT, moduleId), "long"));
    return [...new Set([...long, ...sorted])];
  }
}
