/** An edge has a window for its POST clients, so clients of any release can get a result with a busy time. */
import { join } from "node:path";
import { expect, onTestFinished, test } from "vitest";
import { bundle } from "../../../node-runner/cli/dev/edge.ts";
import { encodeReplyFrame, joinFrames } from "../../../shared/wire/link-codec.ts";
import type { LinkResponse } from "../../../shared/wire/link.ts";
import { removeTempDir } from "../../support/processes/temp-dir.ts";
import { RELEASE_0_5, checkOut, hasLastRelease } from "../../workerd-cluster/scripts.ts";

const header = { revision: 7, raftTerm: 2 };
const RESPONSES: readonly LinkResponse[] = [
  { method: "range", header, kvs: [], count: 0, more: false },
  { method: "put", header, previous: undefined },
  { method: "deleteRange", header, deleted: 3, previous: [] },
  { method: "txn", header, succeeded: true, results: [] },
];

test.runIf(hasLastRelease()).for(["bb54886", RELEASE_0_5])(
  "the release %s ignores a result's busy time",
  async (release) => {
    const folder = checkOut(release);
    onTestFinished(() => removeTempDir(folder));
    const script = await bundle(join(folder, "shared", "wire", "link-codec.ts"));
    const codec = await import(
      `data:text/javascript;base64,${Buffer.from(script).toString("base64")}`
    );
    const decoded = (extra: object): unknown =>
      codec.decodeReplyBatch(
        joinFrames(
          RESPONSES.map((each, id) =>
            encodeReplyFrame({ kind: "result", id, response: { ...each, ...extra } }),
          ),
        ),
      );
    expect(decoded({})).toHaveLength(RESPONSES.length);
    expect(decoded({ busyMilliseconds: 900 })).toEqual(decoded({}));
  },
);
