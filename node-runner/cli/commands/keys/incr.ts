/** `incr` adds to a number atomically, by compare-and-swap. */
import { errorText } from "../../../../shared/api/errors.ts";
import { textOf } from "../../../../shared/base/bytes.ts";
import { sumOf, wholeNumberOf } from "../../../../shared/base/counters.ts";
import { withClient } from "../../target/target.ts";
import { refuseCollectionKeys } from "./collection-guard.ts";
import { CommandFailure, EXIT } from "../../command.ts";
import type { Action } from "../../command.ts";
import { bytesOfArgument } from "../../input/raw-text.ts";
import { show } from "../../output/show.ts";
import { STM_ATTEMPTS_MAX } from "../../../../shared/sdk/client/transactions/stm-retry.ts";

export const incr: Action = async (parsed, output) => {
  const [name, by = "1", ...rest] = parsed.positionals;
  if (name === undefined || rest.length > 0) {
    throw new CommandFailure("incr needs a key, and takes one number to add to it");
  }
  const key = bytesOfArgument(name);
  const added = bytesOfArgument(by);
  if (wholeNumberOf(added) === undefined) {
    throw new CommandFailure(`"${by}" can't be added: it must be a 64-bit integer`);
  }
  const sum = await withClient(parsed, async (client) => {
    await refuseCollectionKeys(client, parsed, [{ key }]);
    let [entry] = (await client.call("range", { key })).kvs;
    for (let run = 0; run < STM_ATTEMPTS_MAX; run += 1) {
      const value = sumOf(entry?.value, added);
      if (typeof value === "string") {
        throw new CommandFailure(`${name}: ${errorText(value)}`, EXIT.failed);
      }
      const { succeeded, responses } = await client.call("txn", {
        compare: [{ key, target: 2, result: 0, mod_revision: entry?.mod_revision ?? 0n }],
        success: [{ request_put: { key, value, ignore_lease: entry !== undefined } }],
        failure: [{ request_range: { key } }],
      });
      if (succeeded) return textOf(value);
      entry = responses[0]?.response_range?.kvs[0];
    }
    throw new CommandFailure(
      `concurrent writes conflicted ${STM_ATTEMPTS_MAX} times: nothing was added to ${name}, try again`,
      EXIT.failed,
    );
  });
  show(parsed, output, { simple: () => `${sum}\n` });
  return EXIT.done;
};
